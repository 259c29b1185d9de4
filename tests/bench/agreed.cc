#include "tests/bench/agreed.h"

#include <httplib.h>

#include <algorithm>

#include "common/base/time/wall_clock.h"
#include "tests/bench/fleet.h"
#include "tests/support/etcd_cluster.h"

namespace dunlin::bench {

namespace {

constexpr int kAgreedRounds = 200;

// One way to make a compare-and-swap. `write` gets the number of its earlier writes, and returns
// whether the swap succeeded.
struct SwapWay {
  std::string system;
  std::function<bool(int done)> write;
  std::vector<double> milliseconds = {};

  double median() {
    std::ranges::sort(milliseconds);
    return milliseconds[milliseconds.size() / 2];
  }
};

// Runs a command to its end, and returns its output. Does not poll, which would distort the time.
std::string output_of_command(const std::string& command) {
  const std::unique_ptr<FILE, int (*)(FILE*)> pipe(::popen(command.c_str(), "r"), ::pclose);
  std::string text(4096, '\0');
  text.resize(pipe ? std::fread(text.data(), 1, text.size(), pipe.get()) : 0);
  return text;
}

// Returns a function that posts over one connection, and returns the body of the answer.
auto poster_to(std::uint16_t port, const std::string& path) {
  const auto client = std::make_shared<httplib::Client>("127.0.0.1", port);
  client->set_keep_alive(true);
  client->set_tcp_nodelay(true);
  return [client, path](const std::string& body) {
    const httplib::Result answer = client->Post(path, body, "application/json");
    return answer ? answer->body : "";
  };
}

std::vector<SwapWay> ways_to_swap(test::Member& gateway, std::uint16_t etcd_port) {
  // The definition and the insert are the revisions 1 and 2. Two of the ways then write in turn.
  const auto update = [](int revision) {
    return "UPDATE spares SET n = n + 1 WHERE id = 1 IF REVISION " + std::to_string(revision);
  };
  const auto has = [](const std::string& text, const char* part) {
    return text.find(part) != text.npos;
  };
  const std::string dunlin = "exec " + test::built_program("dunlin") + " sql --format json" +
                             " --data-dir " + gateway.data_dir();
  const auto command = [=](int done) {
    return has(output_of_command(dunlin + " '" + update(2 + 2 * done) + "'"), "changed");
  };
  const auto request = [=, post = poster_to(gateway.http_port(), "/v1/sql")](int done) {
    return has(post(R"({"sql": ")" + update(3 + 2 * done) + "\"}"), "\"changed\":1");
  };
  const auto etcdctl = [=](int done) {
    return has(output_of_command("ETCDCTL_API=3 exec etcdctl txn --endpoints 127.0.0.1:" +
                                 std::to_string(etcd_port) + " <<END\nversion(\"a\") = \"" +
                                 std::to_string(done) + "\"\n\nput a 1\n\n\nEND\n"),
               "SUCCESS");
  };
  const auto bare = [=, post = poster_to(etcd_port, "/v3/kv/txn")](int done) {
    return has(post(R"({"compare": [{"key": "Yg==", "target": "VERSION", "version": )" +
                    std::to_string(done) +
                    R"(}], "success": [{"request_put": {"key": "Yg==", "value": "MQ=="}}]})"),
               "\"succeeded\":true");
  };
  return {{"dunlin sql", command},
          {"etcdctl txn", etcdctl},
          {"POST /v1/sql", request},
          {"POST /v3/kv/txn", bare}};
}

}  // namespace

Result<Figures> run_agreed() {
  DUNLIN_ASSIGN(const auto etcd, test::EtcdCluster::start(3));
  DUNLIN_ASSIGN(const std::size_t leader, etcd->leader());
  DUNLIN_ASSIGN(const auto fleet, start_fleet(true));
  test::Member& gateway = fleet->add_gateway({.more = etcd->section(leader)});
  DUNLIN_TRY(fleet->start());
  for (const char* sql :
       {"CREATE TABLE spares(id INTEGER PRIMARY KEY, n CHECK(n >= 0)) MERGE agreed",
        "INSERT INTO spares(id, n) VALUES(1, 0)"}) {
    const test::Member::Printed printed = gateway.dunlin({"sql", sql});
    if (printed.code != 0) return {Errc::io, printed.text};
  }
  std::vector<SwapWay> ways = ways_to_swap(gateway, etcd->port(leader));
  for (int round = 0; round < kAgreedRounds; ++round) {
    for (SwapWay& way : ways) {
      const Instant begin = steady_now();
      if (!way.write(round)) return {Errc::io, way.system + " failed"};
      way.milliseconds.push_back(
          std::chrono::duration<double, std::milli>(steady_now() - begin).count());
    }
  }
  Figures out;
  for (SwapWay& way : ways) out.push_back({"swap_p50", way.median(), "ms", way.system});
  const auto ratio = [&](const char* name, std::size_t own, std::size_t rival,
                         std::optional<double> bound) {
    out.push_back({.figure = name,
                   .value = ways[own].median() / ways[rival].median(),
                   .unit = "1",
                   .system = ways[own].system,
                   .bound = bound});
  };
  ratio("times_etcdctl_txn", 0, 1, 1.5);
  ratio("times_etcdctl_txn", 2, 1, 1.5);
  ratio("times_a_bare_txn", 2, 3, std::nullopt);
  return out;
}

}  // namespace dunlin::bench
