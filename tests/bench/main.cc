#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cstdio>
#include <filesystem>
#include <map>

#include "tests/bench/agreed.h"
#include "tests/bench/beside.h"
#include "tests/bench/firmware.h"
#include "tests/bench/fleet_run.h"
#include "tests/bench/flood.h"
#include "tests/bench/flush.h"
#include "tests/bench/manage.h"
#include "tests/bench/pipe/sink.h"
#include "tests/bench/pipe/source.h"
#include "tests/bench/query.h"
#include "tests/bench/replicate.h"
#include "tests/bench/security.h"
#include "tests/bench/series.h"
#include "tests/bench/sinks.h"
#include "tests/bench/tables.h"

namespace {

using namespace dunlin;
using namespace dunlin::bench;

int fail(const Error& error) {
  std::fprintf(stderr, "dunlin-bench: %s\n", error.message().c_str());
  return 1;
}

double value_of(const Figures& figures, const std::string& name) {
  for (const Figure& figure : figures) {
    if (figure.figure == name) return figure.value;
  }
  return 0;
}

int replicate(const ReplicateOptions& options) {
  const Result<Figures> dunlin = run_dunlin(options);
  if (!dunlin.ok()) return fail(dunlin.error());
  for (const Figure& figure : *dunlin) print(figure);
  if (!options.against_pipe) return 0;
  const Result<Figures> pipe = run_pipe(options);
  if (!pipe.ok()) return fail(pipe.error());
  for (const Figure& figure : *pipe) print(figure);
  Figure versus{.figure = {}, .unit = {}, .system = "dunlin/pipe", .mode = to_string(options.mode)};
  if (options.mode == Mode::trickle) {
    versus.figure = "latency_p50_above_pipe";
    versus.value = value_of(*dunlin, "latency_p50") - value_of(*pipe, "latency_p50");
    versus.unit = "ms";
  } else {
    versus.figure = "times_the_pipe";
    versus.value =
        value_of(*dunlin, "readings_per_second") / value_of(*pipe, "readings_per_second");
    versus.unit = "1";
    versus.bound = options.mode == Mode::online ? std::optional(5.0) : std::nullopt;
    versus.higher_is_better = true;
  }
  print(versus);
  return 0;
}

int print_all(const Result<Figures>& figures) {
  if (!figures.ok()) return fail(figures.error());
  for (const Figure& figure : *figures) print(figure);
  return 0;
}

int run_command(int argc, char** argv) {
  CLI::App app("dunlin-bench measures Dunlin and its rivals, and prints JSON lines");
  app.require_subcommand(1);
  const std::map<std::string, Mode> modes{{"online", Mode::online},
                                          {"backlog", Mode::backlog},
                                          {"trickle", Mode::trickle},
                                          {"hostile", Mode::hostile}};

  ReplicateOptions options;
  options.self = std::filesystem::read_symlink("/proc/self/exe").string();
  std::string against;
  CLI::App* run = app.add_subcommand(
      "replicate", "measure replication from an agent through mosquitto to a gateway");
  run->add_option("--readings", options.readings, "number of readings (trickle: 10 a second)");
  run->add_option("--mode", options.mode)->transform(CLI::CheckedTransformer(modes));
  run->add_option("--batch", options.batch, "readings per entry")->check(CLI::Range(1, 1000));
  run->add_option("--live", options.live_seconds,
                  "backlog, hostile: seconds of live readings, 200 a second");
  run->add_option("--data", options.data,
                  "read this CSV file with a header, not the seeded series");
  run->add_option("--time", options.time, "time column of the file, or two: \"date time\"");
  run->add_option("--columns", options.columns,
                  "columns of the file, comma-separated (default: all)")
      ->delimiter(',');
  run->add_option("--against", against, "also measure this rival")->check(CLI::IsMember({"pipe"}));

  run->add_flag("--tls", options.tls, "use a fleet with certificates and access rights");

  const std::map<std::string, Shape> shapes{
      {"steady", Shape::steady}, {"idle", Shape::idle}, {"burst", Shape::burst}};
  FlushOptions flush;
  std::uint64_t quiet_seconds = 0;
  CLI::App* run_flushes =
      app.add_subcommand("flush", "measure wire and disk bytes at several flush intervals");
  run_flushes->add_option("--shape", flush.shape)->transform(CLI::CheckedTransformer(shapes));
  run_flushes
      ->add_option("--intervals", flush.intervals,
                   "seconds of readings in a flush, comma-separated")
      ->delimiter(',')
      ->check(CLI::PositiveNumber);
  run_flushes->add_option("--flushes", flush.flushes, "number of flushes for each interval")
      ->check(CLI::PositiveNumber);
  run_flushes->add_option("--quiet", quiet_seconds,
                          "measure an agent without readings for this many seconds");
  run_flushes->add_flag("--tls", flush.tls);

  const std::map<std::string, BrokerKind> brokers{{"mosquitto", BrokerKind::mosquitto},
                                                  {"bridge", BrokerKind::bridge},
                                                  {"nats", BrokerKind::nats}};
  FleetOptions fleet;
  CLI::App* run_real_fleet = app.add_subcommand(
      "fleet", "measure a fleet of several cells that loses a gateway under load");
  run_real_fleet->add_option("--broker", fleet.broker)->transform(CLI::CheckedTransformer(brokers));
  run_real_fleet->add_option("--agents", fleet.agents)->check(CLI::PositiveNumber);
  run_real_fleet->add_option("--gateways", fleet.gateways, "number of gateways")
      ->check(CLI::Range(2, 16));
  run_real_fleet->add_option("--cells", fleet.cells)->check(CLI::PositiveNumber);
  run_real_fleet
      ->add_option("--seconds", fleet.seconds,
                   "length of each phase: before, during and after a loss")
      ->check(CLI::Range(2, 3600));
  run_real_fleet->add_flag("--kill-broker", fleet.kill_broker, "also kill a node of the broker");
  run_real_fleet->add_flag("--tls", fleet.tls, "mosquitto: use certificates and access rights");

  QueryOptions query;
  CLI::App* run_query = app.add_subcommand("query", "measure queries about readings");
  run_query->add_option("--readings", query.readings, "number of readings, each with three values")
      ->check(CLI::PositiveNumber);
  run_query->add_option("--against", query.against, "rivals to compare, comma-separated")
      ->delimiter(',')
      ->check(CLI::IsMember({"sqlite"}));
  run_query->add_option("--meters", query.meters, "instead, measure the daily energy of meters")
      ->check(CLI::PositiveNumber);
  run_query->add_option("--days", query.days, "meters: days of readings")
      ->check(CLI::PositiveNumber);
  std::uint64_t beside_seconds = 0;
  run_query->add_option("--live", beside_seconds,
                        "instead, measure live replication beside queries for this many seconds");

  SeriesOptions series;
  CLI::App* run_tagged = app.add_subcommand("series", "measure the tagged readings of many trucks");
  run_tagged->add_option("--series", series.series, "numbers of trucks, comma-separated")
      ->delimiter(',')
      ->check(CLI::PositiveNumber);
  run_tagged->add_option("--hours", series.hours, "hours of readings, comma-separated")
      ->delimiter(',')
      ->check(CLI::PositiveNumber);
  run_tagged->add_option("--interval", series.interval_seconds, "seconds between two readings")
      ->check(CLI::Range(1, 3600));
  run_tagged->add_flag("--disorder", series.disorder,
                       "lose and delay rows; leave out fields and tags");
  run_tagged
      ->add_option("--shapes", series.shapes,
                   "one agent for all trucks, or a fleet (default: both)")
      ->delimiter(',')
      ->check(CLI::IsMember({"agent", "fleet"}));
  run_tagged->add_option("--against", series.against, "rivals, comma-separated (default: both)")
      ->delimiter(',')
      ->check(CLI::IsMember({"sqlite", "victoria-metrics", "none"}));

  const CLI::App* security = app.add_subcommand(
      "security", "measure signature checks, TLS handshakes and the overhead of TLS");

  TablesOptions tables;
  CLI::App* run_tables_command = app.add_subcommand("tables", "measure the replicated tables");
  run_tables_command
      ->add_option("--parts", tables.parts, "parts to measure, comma-separated (default: all)")
      ->delimiter(',')
      ->check(CLI::IsMember({"writes", "reads", "cell", "backlog", "newcomer", "growth"}));
  run_tables_command->add_option("--sync-delay", tables.sync_delay_us,
                                 "imitate a slower disk: microseconds to add to each fdatasync");
  run_tables_command->add_option("--updates", tables.updates, "growth: number of changed rows")
      ->check(CLI::Range(10'000, 100'000'000));

  CLI::App* agreed =
      app.add_subcommand("agreed", "measure a write to an agreed table against etcd");
  CLI::App* manage = app.add_subcommand("manage", "measure how fast settings reach a device");

  SinksOptions sinks;
  CLI::App* feed = app.add_subcommand("sinks", "measure how fast a gateway feeds an engine");
  feed->add_option("--output", sinks.output)->check(CLI::IsMember({"postgresql", "clickhouse"}));
  feed->add_option("--parts", sinks.parts, "parts to measure, comma-separated (default: all)")
      ->delimiter(',')
      ->check(CLI::IsMember({"rate", "latency", "fleet"}));
  feed->add_option("--devices", sinks.devices, "fleet: number of devices")
      ->check(CLI::PositiveNumber);
  feed->add_option("--readings", sinks.readings, "rate: readings in each round")
      ->check(CLI::PositiveNumber);
  feed->add_option("--replay", sinks.replay, "latency: readings to replay")
      ->check(CLI::PositiveNumber);

  FirmwareOptions firmware;
  std::uint64_t live = 120, window = 3600;
  CLI::App* run_images =
      app.add_subcommand("firmware", "measure the images of a device class in QEMU");
  run_images->add_option("profile", firmware.profile, "device class; build it before")->required();
  run_images
      ->add_option("--parts", firmware.parts, "parts to measure, comma-separated (default: all)")
      ->delimiter(',')
      ->check(CLI::IsMember({"sizes", "boot", "live", "writes"}));
  run_images->add_option("--boots", firmware.boots, "boots of each kind of image")
      ->check(CLI::PositiveNumber);
  run_images->add_option("--live", live, "seconds for counting CPU time and wake-ups")
      ->check(CLI::PositiveNumber);
  run_images->add_option("--window", window, "seconds of device time for counting writes")
      ->check(CLI::PositiveNumber);

  FloodOptions flood;
  int flood_seconds = 10;
  CLI::App* run_flood =
      app.add_subcommand("flood", "run a hostile member (started by `replicate`)");
  run_flood->add_option("--port", flood.broker_port)->required();
  run_flood->add_option("--gateway", flood.gateway);
  run_flood->add_option("--seconds", flood_seconds);
  run_flood->add_option("--bundle", flood.bundle);

  PipeSourceOptions source;
  std::string source_mode = "online";
  CLI::App* pipe_source =
      app.add_subcommand("pipe-source", "run the rival's sending process (started by `replicate`)");
  pipe_source->add_option("--database", source.database)->required();
  pipe_source->add_option("--port", source.broker_port)->required();
  pipe_source->add_option("--readings", source.readings)->required();
  pipe_source->add_option("--mode", source_mode)
      ->check(CLI::IsMember({"online", "backlog", "trickle"}));

  PipeSinkOptions sink;
  CLI::App* pipe_sink =
      app.add_subcommand("pipe-sink", "run the rival's receiving process (started by `replicate`)");
  pipe_sink->add_option("--database", sink.database)->required();
  pipe_sink->add_option("--port", sink.broker_port)->required();
  pipe_sink->add_option("--readings", sink.readings)->required();

  CLI11_PARSE(app, argc, argv);
  if (pipe_source->parsed()) {
    source.mode = source_mode == "online"    ? PipeSourceOptions::Mode::online
                  : source_mode == "backlog" ? PipeSourceOptions::Mode::backlog
                                             : PipeSourceOptions::Mode::trickle;
    return pipe_source_main(source);
  }
  if (run_flood->parsed()) {
    flood.duration = std::chrono::seconds(flood_seconds);
    return flood_main(flood);
  }
  if (feed->parsed()) return print_all(run_sinks(sinks));
  if (run_tables_command->parsed()) return print_all(run_tables(tables));
  if (run_real_fleet->parsed()) return print_all(run_fleet(fleet));
  if (run_images->parsed()) {
    firmware.live = std::chrono::seconds(live);
    firmware.window = std::chrono::seconds(window);
    const Result<void> done = run_firmware(firmware);
    return done.ok() ? 0 : fail(done.error());
  }
  if (run_query->parsed()) {
    if (query.meters > 0) return print_all(run_meters(query));
    return print_all(beside_seconds > 0 ? run_beside_queries(beside_seconds) : run_queries(query));
  }
  if (run_tagged->parsed()) {
    series.against.erase("none");
    const Result<void> done = run_series(series);
    return done.ok() ? 0 : fail(done.error());
  }
  if (agreed->parsed()) return print_all(run_agreed());
  if (manage->parsed()) return print_all(run_manage());
  if (security->parsed()) return print_all(run_security());
  if (pipe_sink->parsed()) return pipe_sink_main(sink);
  if (run_flushes->parsed()) {
    return print_all(quiet_seconds > 0 ? run_quiet(std::chrono::seconds(quiet_seconds), flush.tls)
                                       : run_flush(flush));
  }
  options.against_pipe = against == "pipe";
  return replicate(options);
}

}  // namespace

int main(int argc, char** argv) {
  const int status = run_command(argc, argv);
  return status == 0 && missed_a_bound() ? 1 : status;
}
