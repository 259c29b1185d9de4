#include "tests/support/clickhouse.h"

#include <sstream>

#include "tests/support/eventually.h"
#include "tests/support/http_client.h"
#include "tests/support/snapshot.h"

namespace dunlin::test {

namespace {

constexpr char kZooKeeperJar[] = "/usr/share/java/zookeeper.jar";
// In the order in which a restore without a restart must replace them.
constexpr const char* kShardTables[] = {"stream_air__local", "dunlin_cursors__local",
                                        "dunlin_feeders__local"};

const char* chdb_script() {
  return std::getenv("DUNLIN_CHDB");
}

std::string xml(const std::string& tag, const std::string& content) {
  return "<" + tag + ">" + content + "</" + tag + ">";
}

std::string xml_address(std::uint16_t port) {
  return xml("host", "127.0.0.1") + xml("port", std::to_string(port));
}

std::string xml_user(const std::string& name, const std::string& password) {
  return xml(name, xml("password", password) + xml("networks", xml("ip", "127.0.0.1")) +
                       xml("profile", "default") + xml("quota", "default"));
}

// Returns the end of a log without its stack traces.
std::string last_messages(const std::string& path) {
  std::ifstream log(path);
  std::string text;
  for (std::string line; std::getline(log, line);) {
    if (!line.empty() && line.find(". /") > 2) text += line + "\n";
  }
  return text.substr(text.size() - std::min<std::size_t>(text.size(), 5000));
}

}  // namespace

ClickHouseServers::ClickHouseServers(Shape shape, std::string more_keys)
    : shape_(chdb_script() ? Shape::single : shape),
      more_keys_(std::move(more_keys)),
      servers_(shape_ == Shape::single ? 1 : 2) {
  folder_.write("password", kPassword);
}

std::string ClickHouseServers::sink_keys() const {
  std::string urls;
  for (const Server& server : servers_)
    urls += "\"http://127.0.0.1:" + std::to_string(server.http) + "\", ";
  return "type = \"clickhouse\"\nurl = [" + urls + "]\nusername = \"dunlin\"\npassword_file = \"" +
         folder_.file("password") + "\"\n" +
         (shape_ == Shape::single ? "" : "cluster = \"fleet\"\n") + more_keys_;
}

std::string ClickHouseServers::data(std::size_t server) const {
  return folder_.file("data/server-" + std::to_string(server) + "/");
}

std::string ClickHouseServers::configuration(std::size_t server) const {
  const Server& own = servers_[server];
  const std::string name = std::to_string(server);
  std::string text = xml("logger", xml("level", "warning") + xml("console", "1")) +
                     xml("listen_host", "127.0.0.1") + xml("http_port", std::to_string(own.http)) +
                     xml("tcp_port", std::to_string(own.native)) + xml("path", data(server)) +
                     xml("mark_cache_size", "100000000") +
                     xml("users_config", "server-" + name + ".xml") +
                     xml("profiles", "<default/>") + xml("quotas", "<default/>") +
                     xml("users", xml_user("default", "") + xml_user("dunlin", kPassword));
  if (shape_ == Shape::single) return xml("yandex", text);
  const auto shard = [](const std::string& replicas) {
    return xml("shard", xml("internal_replication", "true") + replicas);
  };
  const std::string first = xml("replica", xml_address(servers_[0].native)),
                    second = xml("replica", xml_address(servers_[1].native));
  const bool sharded = shape_ == Shape::two_shards;
  // By default, tables may stay read-only for a minute or more after ZooKeeper is back.
  text += xml("merge_tree", xml("zookeeper_session_expiration_check_period", "2"));
  text += xml("interserver_http_host", "127.0.0.1") +
          xml("interserver_http_port", std::to_string(own.replication)) +
          xml("zookeeper",
              xml("node", xml_address(zookeeper_port_)) + xml("session_timeout_ms", "5000")) +
          xml("remote_servers",
              xml("fleet", sharded ? shard(first) + shard(second) : shard(first + second))) +
          xml("macros", xml("shard", sharded ? name : "0") + xml("replica", name));
  return xml("yandex", text);
}

Result<void> ClickHouseServers::start_zookeeper() {
  if (shape_ == Shape::single || zookeeper_.running()) return {};
  if (!find_program("java") || !std::filesystem::exists(kZooKeeperJar))
    return {Errc::not_found, "zookeeper is not installed"};
  const std::string file = folder_.write(
      "zoo.cfg", "dataDir=" + folder_.file("data/zookeeper") +
                     "\nclientPort=" + std::to_string(zookeeper_port_) +
                     "\nclientPortAddress=127.0.0.1\ntickTime=500\nadmin.enableServer=false\n");
  DUNLIN_ASSIGN(zookeeper_, ChildProcess::start(
                                {.program = "java",
                                 .args = {"-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
                                          "-Dzookeeper.preAllocSize=1024", "-cp", kZooKeeperJar,
                                          "org.apache.zookeeper.server.ZooKeeperServerMain", file},
                                 .output_file = folder_.file("log")}));
  // ZooKeeper listens before it serves, and ClickHouse would not start in that time.
  const std::string ask = "exec 3<>/dev/tcp/127.0.0.1/" + std::to_string(zookeeper_port_) +
                          " && echo srvr >&3 && grep -q Mode: <&3";
  const auto serves = [&] {
    return accepts_connections(zookeeper_port_) &&
           run_program({.program = "bash", .args = {"-c", ask}}, std::chrono::seconds(2)) == 0;
  };
  if (eventually(serves, std::chrono::seconds(60))) return {};
  return {Errc::io, "ZooKeeper did not start"};
}

Result<void> ClickHouseServers::start() {
  if (!chdb_script() && !find_program("clickhouse-server"))
    return {Errc::not_found, "clickhouse-server is not installed"};
  DUNLIN_TRY(start_zookeeper());
  for (std::size_t i = 0; i < servers_.size(); ++i) {
    if (servers_[i].process.running()) continue;
    std::filesystem::create_directories(data(i));
    const std::string file =
        folder_.write("server-" + std::to_string(i) + ".xml", configuration(i));
    std::vector<std::string> args{"--config-file=" + file};
    if (chdb_script()) args = {chdb_script(), std::to_string(servers_[i].http), data(i)};
    DUNLIN_ASSIGN(servers_[i].process,
                  ChildProcess::start({.program = chdb_script() ? "node" : "clickhouse-server",
                                       .args = args,
                                       .output_file = folder_.file("log")}));
  }
  for (std::size_t i = 0; i < servers_.size(); ++i) {
    const auto answers = [&] { return sql("SELECT 1", i) == "1"; };
    eventually([&] { return !servers_[i].process.running() || answers(); },
               std::chrono::seconds(60));
    if (answers()) continue;
    return {Errc::io, "ClickHouse did not start:\n" + last_messages(folder_.file("log"))};
  }
  return {};
}

void ClickHouseServers::kill(std::uint64_t choice) {
  choice %= shape_ == Shape::single ? 1U : 3U;
  ChildProcess& process = choice == 2 ? zookeeper_ : servers_[choice == 0 ? 0 : 1].process;
  process.kill(SIGKILL);
  process.wait(std::chrono::seconds(30));
}

Result<void> ClickHouseServers::backup() {
  std::vector<ChildProcess*> all;
  for (Server& server : servers_) all.push_back(&server.process);
  all.push_back(&zookeeper_);
  return copy_snapshot(folder_.file("data"), folder_.file("backup"), all);
}

Result<void> ClickHouseServers::restore() {
  for (const std::uint64_t choice : {0U, 1U, 2U}) kill(choice);
  DUNLIN_TRY(copy_snapshot(folder_.file("backup"), folder_.file("data")));
  return start();
}

Result<void> ClickHouseServers::backup_shard(std::size_t server) {
  for (const std::string table : kShardTables)
    DUNLIN_TRY(run("ALTER TABLE dunlin." + table + " FREEZE WITH NAME 'backup'", server));
  return {};
}

Result<void> ClickHouseServers::restore_shard(std::size_t server) {
  for (const std::string table : kShardTables) {
    // In ClickHouse 18.16, TRUNCATE of a busy replicated table can hang.
    std::istringstream partitions(sql(
        "SELECT DISTINCT partition_id FROM system.parts WHERE active AND table = '" + table + "'",
        server));
    for (std::string id; partitions >> id;)
      DUNLIN_TRY(run("ALTER TABLE dunlin." + table + " DROP PARTITION ID '" + id + "'", server));
    const std::string place = "data/dunlin/" + table + "/";
    for (const auto& part :
         std::filesystem::directory_iterator(data(server) + "shadow/backup/" + place)) {
      const std::string name = part.path().filename();
      DUNLIN_TRY(copy_snapshot(part.path(), data(server) + place + "detached/" + name));
      DUNLIN_TRY(run("ALTER TABLE dunlin." + table + " ATTACH PART '" + name + "'", server));
    }
  }
  return {};
}

Result<std::vector<std::int64_t>> ClickHouseServers::numbers() {
  const std::string answer = sql("SELECT toInt64(n) FROM dunlin.stream_air");
  std::istringstream lines(answer);
  std::vector<std::int64_t> numbers;
  for (std::int64_t n = 0; lines >> n;) numbers.push_back(n);
  if (!lines.eof()) return {Errc::io, answer};
  return numbers;
}

std::string ClickHouseServers::sql(const std::string& query, std::size_t server) const {
  const Result<HttpReply> reply = http_post(servers_[is_cluster() ? server : 0].http, "/", query);
  if (!reply.ok()) return reply.error().message();
  return reply->body.substr(0, reply->body.find_last_not_of('\n') + 1);
}

Result<void> ClickHouseServers::run(const std::string& statement, std::size_t server) const {
  const std::string answer = sql(statement, server);
  if (!answer.empty()) return {Errc::io, statement + ": " + answer};
  return {};
}

}  // namespace dunlin::test
