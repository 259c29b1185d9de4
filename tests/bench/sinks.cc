#include "tests/bench/sinks.h"

#include <libpq-fe.h>
#include <poll.h>

#include <algorithm>
#include <random>
#include <thread>

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "dunlin/database.h"
#include "tests/support/clickhouse.h"
#include "tests/support/eventually.h"
#include "tests/support/peer.h"
#include "tests/support/postgres.h"
#include "tests/support/publisher.h"

namespace dunlin::bench {

namespace {

constexpr int kFillingDevices = 10, kRateRounds = 3;

double seconds_since_instant(Instant began) {
  return std::chrono::duration<double>(steady_now() - began).count();
}

double quantile_of(std::vector<double> values, double share) {
  std::ranges::sort(values);
  return values.at(static_cast<std::size_t>(share * static_cast<double>(values.size() - 1)));
}

Result<Database> open_device(test::Fleet& fleet, const std::string& name) {
  return Database::open({.name = name,
                         .data_dir = fleet.folder().file(name),
                         .broker_url = fleet.broker().url(),
                         .bytes_max = 0});
}

// Appends readings with three decimals, one for each second.
Result<void> fill_device(Database& device, std::int64_t readings, std::mt19937& random) {
  const StreamSchema air{"air",
                         {{"temperature", FieldType::decimal, "Cel", 2},
                          {"humidity", FieldType::decimal, "%", 1},
                          {"battery", FieldType::decimal, "V", 3}}};
  std::int64_t values[] = {2150, 480, 3300};
  const UtcMicros first = utc_now() - readings * 1'000'000;
  for (std::int64_t n = 0; n < readings;) {
    Rows rows(3);
    for (; n < readings && rows.size() < 1000; ++n) {
      rows.begin_row(first + n * 1'000'000);
      for (std::int64_t& value : values)
        rows.add_integer(value += static_cast<int>(random() % 3) - 1);
    }
    DUNLIN_TRY(device.append(air, std::move(rows)));
  }
  return device.sync(1, std::chrono::minutes(5));
}

// The rival reads the same rows from a file on the server, into the emptied table of the sink.
Result<Figures> postgres_rate(std::int64_t readings) {
  test::PostgresServer server;
  DUNLIN_TRY(server.start());
  DUNLIN_ASSIGN(const auto gateway, FilledGateway::make(readings));
  const auto run = [&](const std::string& sql) { return server.run("psql", {"-Xq", "-c", sql}); };
  const std::string file = " '" + server.file("rows") + "'";
  std::vector<std::pair<double, double>> rounds;
  for (int round = 0; round < kRateRounds; ++round) {
    DUNLIN_TRY(run("DROP SCHEMA IF EXISTS dunlin CASCADE; CHECKPOINT"));
    DUNLIN_TRY(gateway->add_sink(server.sink_keys()));
    DUNLIN_ASSIGN(const double ours, gateway->replay_rate());
    DUNLIN_TRY(
        run("COPY (SELECT * FROM dunlin.stream_air) TO" + file + "; TRUNCATE dunlin.stream_air"));
    DUNLIN_TRY(run("CHECKPOINT"));
    const Instant began = steady_now();
    DUNLIN_TRY(run("COPY dunlin.stream_air FROM" + file));
    rounds.emplace_back(ours, static_cast<double>(readings) / seconds_since_instant(began));
  }
  Figures figures = rate_figures("postgresql", "COPY", rounds);
  const std::string bytes = server.sql(
      "SELECT sum(pg_total_relation_size(relid)) FROM pg_partition_tree('dunlin.stream_air')");
  figures.push_back({.figure = "disk_bytes_per_reading",
                     .value = std::atof(bytes.c_str()) / static_cast<double>(readings),
                     .unit = "B",
                     .system = "postgresql"});
  return figures;
}

// Two shards take the readings. The rival sends the same rows in the same format, order and size of
// blocks from a file to the emptied Distributed table of the sink, with the same settings.
Result<Figures> clickhouse_rate(std::int64_t readings) {
  DUNLIN_ASSIGN(const auto gateway, FilledGateway::make(readings));
  std::vector<std::pair<double, double>> rounds;
  double bytes = 0;
  for (int round = 0; round < kRateRounds; ++round) {
    test::ClickHouseServers servers(test::ClickHouseServers::Shape::two_shards);
    DUNLIN_TRY(servers.start());
    // The sink counts a failure while a server has only just started.
    test::eventually([&] {
      return servers.sql("SELECT min(uptime()) > 1 FROM cluster(fleet, system.one)") == "1";
    });
    const test::TempDir folder;
    const auto client = [&](const std::string& arguments) -> Result<void> {
      const std::string command = "clickhouse-client --host 127.0.0.1 --port " +
                                  std::to_string(servers.native_port()) + " " + arguments;
      if (test::run_program({.program = "sh", .args = {"-c", command}}, std::chrono::minutes(10)) ==
          0)
        return {};
      return {Errc::io, command + " failed"};
    };
    DUNLIN_TRY(gateway->add_sink(servers.sink_keys()));
    DUNLIN_ASSIGN(const double ours, gateway->replay_rate());
    DUNLIN_TRY(
        client("--max_block_size 250000 --query 'SELECT * FROM dunlin.stream_air__all "
               "ORDER BY node, seq, row FORMAT Native' >" +
               folder.file("rows")));
    for (const std::size_t server : {0U, 1U})
      servers.sql("TRUNCATE TABLE dunlin.stream_air__local", server);
    const Instant began = steady_now();
    DUNLIN_TRY(
        client("--insert_distributed_sync 1 --insert_deduplicate 0 "
               "--min_insert_block_size_rows 250000 --min_insert_block_size_bytes 0 "
               "--query 'INSERT INTO dunlin.stream_air__all FORMAT Native' <" +
               folder.file("rows")));
    rounds.emplace_back(ours, static_cast<double>(readings) / seconds_since_instant(began));
    if (servers.sql("SELECT count(battery) FROM dunlin.stream_air") != std::to_string(readings))
      return {Errc::io, "ClickHouse does not have each reading once"};
    bytes = std::atof(servers
                          .sql("SELECT sum(bytes_on_disk) FROM cluster(fleet, system.parts) WHERE "
                               "active AND table = 'stream_air__local'")
                          .c_str());
  }
  Figures figures = rate_figures("clickhouse", "clickhouse-client", rounds);
  figures.push_back({.figure = "disk_bytes_per_reading",
                     .value = bytes / static_cast<double>(readings),
                     .unit = "B",
                     .system = "clickhouse"});
  return figures;
}

// Measures the time from an append on a device until PostgreSQL has committed the row.
class LiveProbe {
 public:
  Result<void> start(test::Fleet& fleet, test::PostgresServer& server) {
    DUNLIN_ASSIGN(device_, open_device(fleet, "live"));
    DUNLIN_TRY(append());
    if (!test::eventually(
            [&] { return server.sql("SELECT count(*) FROM dunlin.stream_live") == "1"; }))
      return {Errc::timeout, "the first live reading did not arrive"};
    const std::string url = "postgresql://dunlin:" + std::string(test::PostgresServer::kPassword) +
                            "@127.0.0.1:" + std::to_string(server.port()) + "/fleet";
    listener_.reset(PQconnectdb(url.c_str()));
    PQclear(PQexec(listener_.get(),
                   "CREATE FUNCTION dunlin.tell() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN "
                   "NOTIFY live; RETURN NULL; END';"
                   " CREATE TRIGGER tell AFTER INSERT ON dunlin.stream_live EXECUTE FUNCTION "
                   "dunlin.tell(); LISTEN live"));
    return {};
  }

  // Takes about ten readings a second, at random moments, and returns their latencies in ms.
  Result<std::vector<double>> measure(const std::function<bool()>& done) {
    std::vector<double> latencies;
    while (latencies.empty() || latencies.size() % 20 != 0 || !done()) {
      std::this_thread::sleep_for(std::chrono::microseconds(20'000 + random_() % 160'000));
      const Instant began = steady_now();
      DUNLIN_TRY(append());
      pollfd socket{PQsocket(listener_.get()), POLLIN, 0};
      PGnotify* told = nullptr;
      while ((told = PQnotifies(listener_.get())) == nullptr) {
        if (::poll(&socket, 1, 30'000) != 1 || PQconsumeInput(listener_.get()) == 0)
          return {Errc::timeout, "a live reading did not arrive"};
      }
      PQfreemem(told);
      latencies.push_back(1e3 * seconds_since_instant(began));
    }
    return latencies;
  }

 private:
  Result<void> append() {
    Rows rows(1);
    rows.begin_row(utc_now());
    rows.add_integer(1);
    DUNLIN_TRY(device_->append({"live", {{"n", FieldType::int64, ""}}}, std::move(rows)));
    return device_->flush();
  }

  std::optional<Database> device_;
  std::unique_ptr<PGconn, decltype(&PQfinish)> listener_{nullptr, PQfinish};
  std::mt19937 random_{1};
};

Result<Figures> postgres_latency(std::int64_t replay) {
  test::PostgresServer server;
  DUNLIN_TRY(server.start());
  DUNLIN_ASSIGN(const auto gateway, FilledGateway::make(replay));
  DUNLIN_TRY(gateway->add_sink(server.sink_keys()));
  LiveProbe probe;
  DUNLIN_TRY(probe.start(gateway->fleet(), server));
  const auto for_a_while = [] {
    return [began = steady_now()] { return seconds_since_instant(began) > 20; };
  };
  DUNLIN_ASSIGN(std::vector<double> usual, probe.measure(for_a_while()));
  DUNLIN_TRY(gateway->begin_replay());
  const Instant began = steady_now();
  DUNLIN_ASSIGN(const std::vector<double> busy, probe.measure([&] { return gateway->replayed(); }));
  const double rate = static_cast<double>(replay) / seconds_since_instant(began);
  DUNLIN_ASSIGN(const std::vector<double> after, probe.measure(for_a_while()));
  usual.insert(usual.end(), after.begin(), after.end());
  const auto figure = [](const char* name, double value, const char* unit,
                         std::optional<double> bound = {}) {
    return Figure{
        .figure = name, .value = value, .unit = unit, .system = "postgresql", .bound = bound};
  };
  return Figures{figure("flush_to_row_p50", quantile_of(usual, 0.5), "ms", 100),
                 figure("flush_to_row_p99", quantile_of(usual, 0.99), "ms"),
                 figure("flush_to_row_during_replay_p50", quantile_of(busy, 0.5), "ms"),
                 figure("flush_to_row_during_replay_p99", quantile_of(busy, 0.99), "ms"),
                 figure("replay_times_the_usual_p50",
                        quantile_of(busy, 0.5) / quantile_of(usual, 0.5), "1", 1.2),
                 figure("replayed_beside_live_readings", rate, "1/s")};
}

// Many devices each flush one reading at a time, through a real broker, as slow sensors do.
Result<Figures> postgres_fleet(std::size_t devices) {
  constexpr std::size_t kRounds = 5, kWindow = 2000;
  test::PostgresServer server;
  DUNLIN_TRY(server.start());
  DUNLIN_ASSIGN(auto broker, test::Mosquitto::start());
  test::Fleet fleet(std::move(broker));
  test::Member& gateway =
      fleet.add_gateway({.more = "[[sink]]\nname = 'a'\n" + server.sink_keys()});
  DUNLIN_TRY(fleet.start());
  test::Publisher publisher(fleet.broker().url(), "devices");
  const auto say = [&](const char* kind, const test::Peer& peer, const Bytes& payload) {
    publisher.say("dunlin/v1/default/default/" + (kind + ("/" + peer.node().to_string())), payload);
  };
  std::vector<test::Peer> peers(devices);
  std::vector<Bytes> flushes;
  for (test::Peer& peer : peers) {
    say("hello", peer, peer.hello());
    say("live", peer, peer.segments({peer.open(), peer.define(1)}));
  }
  for (std::size_t i = 0; i < kRounds * devices; ++i)
    flushes.push_back(peers[i % devices].segments({peers[i % devices].samples()}));
  const auto delivered = [&] {
    return std::strtoull(
        server.sql("SELECT sum(upper(dunlin_entries) - 1) FROM dunlin.dunlin_cursors").c_str(),
        nullptr, 10);
  };
  const auto has_rows = [&](std::size_t rows) {
    return test::eventually([&] { return delivered() >= rows; });
  };
  const Instant began = steady_now();
  for (std::size_t i = 0; i < flushes.size(); ++i) {
    say("live", peers[i % devices], flushes[i]);
    if (i % kWindow == 0 && i > kWindow && !has_rows(i - kWindow)) break;
  }
  if (!has_rows(flushes.size())) return {Errc::timeout, "not all readings arrived"};
  const double rate = static_cast<double>(flushes.size()) / seconds_since_instant(began);
  const double cpu = gateway.metric("process_cpu_seconds_total");
  std::this_thread::sleep_for(std::chrono::seconds(20));  // the time in which idle CPU is measured
  return Figures{{.figure = "single_flushes_per_second",
                  .value = rate,
                  .unit = "1/s",
                  .system = "postgresql",
                  .higher_is_better = true},
                 {.figure = "idle_cpu",
                  .value = (gateway.metric("process_cpu_seconds_total") - cpu) / 20,
                  .unit = "cores",
                  .system = "gateway"},
                 {.figure = "peak_memory",
                  .value = static_cast<double>(gateway.peak_rss()),
                  .unit = "B",
                  .system = "gateway"}};
}

}  // namespace

Result<std::unique_ptr<FilledGateway>> FilledGateway::make(std::int64_t readings) {
  DUNLIN_ASSIGN(auto broker, test::Mosquitto::start());
  std::unique_ptr<FilledGateway> made(new FilledGateway(std::move(broker), readings));
  DUNLIN_TRY(made->fleet_.start());
  std::mt19937 random(1);
  for (int i = 0; i < kFillingDevices; ++i) {
    DUNLIN_ASSIGN(auto device, open_device(made->fleet_, "device-" + std::to_string(i)));
    DUNLIN_TRY(fill_device(device, (readings + i) / kFillingDevices, random));
  }
  return made;
}

double FilledGateway::metric(const std::string& name) const {
  return gateway_.metric("dunlin_sink_" + name + "{sink=\"" + sink_ + "\"}");
}

Result<void> FilledGateway::add_sink(const std::string& keys) {
  gateway_.stop();
  sink_ = "sink-" + std::to_string(++sinks_);
  gateway_.configure(
      [&](auto& options) { options.more = "[[sink]]\nname = \"" + sink_ + "\"\n" + keys; });
  DUNLIN_TRY(gateway_.start());
  if (test::eventually([&] { return metric("up") == 1; })) return {};
  return {Errc::timeout, "the sink did not connect: " + gateway_.log()};
}

Result<void> FilledGateway::begin_replay() {
  const test::Member::Printed printed = gateway_.dunlin({"sink", "replay", "--from", "2000-01-01"});
  return printed.code == 0 ? Result<void>() : Error{Errc::io, printed.text};
}

bool FilledGateway::replayed() const {
  return metric("readings_total") >= static_cast<double>(readings_) &&
         metric("replay_entries") == 0;
}

Result<double> FilledGateway::replay_rate() {
  const Instant began = steady_now();
  DUNLIN_TRY(begin_replay());
  while (metric("readings_total") < static_cast<double>(readings_)) {
    if (metric("failures_total") > 0) return {Errc::io, "the sink failed: " + gateway_.log()};
    std::this_thread::sleep_for(std::chrono::milliseconds(25));
  }
  const double rate = static_cast<double>(readings_) / seconds_since_instant(began);
  gateway_.stop();
  return rate;
}

Figures rate_figures(const std::string& engine, const std::string& rival,
                     const std::vector<std::pair<double, double>>& rounds) {
  std::vector<double> ours, theirs, ratios;
  for (const auto& [sink, other] : rounds) {
    ours.push_back(sink);
    theirs.push_back(other);
    ratios.push_back(sink / other);
  }
  return {{.figure = "readings_per_second",
           .value = quantile_of(ours, 0.5),
           .unit = "1/s",
           .system = engine},
          {.figure = "readings_per_second",
           .value = quantile_of(theirs, 0.5),
           .unit = "1/s",
           .system = rival},
          {.figure = "times_the_rival",
           .value = quantile_of(ratios, 0.5),
           .unit = "1",
           .system = engine + "/" + rival,
           .bound = engine == "clickhouse" ? std::nullopt : std::optional(0.7),
           .higher_is_better = true}};
}

Result<Figures> run_sinks(const SinksOptions& options) {
  telemetry::set_level(telemetry::Level::warn);
  if (options.output == "clickhouse") return clickhouse_rate(options.readings);
  Figures all;
  for (const std::string& part : options.parts) {
    DUNLIN_ASSIGN(const Figures figures, part == "rate"    ? postgres_rate(options.readings)
                                         : part == "fleet" ? postgres_fleet(options.devices)
                                                           : postgres_latency(options.replay));
    all.insert(all.end(), figures.begin(), figures.end());
  }
  return all;
}

}  // namespace dunlin::bench
