// Dunlin's side of `dunlin-bench series`: a real broker and gateway, which answers over HTTP.
#include <atomic>
#include <cmath>
#include <ctime>
#include <fstream>
#include <future>

#include "common/base/time/wall_clock.h"
#include "common/series/follow/follower.h"
#include "tests/bench/byte_counter.h"
#include "tests/bench/fleet.h"
#include "tests/bench/replicate.h"
#include "tests/bench/series_systems.h"
#include "tests/support/peer.h"
#include "tests/support/publisher.h"

namespace dunlin::bench {

namespace {

// A gateway packs the rest of a log some ten seconds after its last segment.
constexpr Duration kPackedAfter = std::chrono::seconds(12);
constexpr Duration kIngestStallsAfter = std::chrono::minutes(2);
// Without any keys, a test::Member would shorten the flush interval.
constexpr char kDefaultTrack[] = "# defaults\n";

double thread_cpu_seconds() {
  timespec time{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_nsec) / 1e9;
}

// Plays the agent of one truck: it hashes, encodes and signs, but has no input and no disk.
struct TruckOrigin {
  test::Peer peer;
  Seq last = 0;
  Hash hash = chain_start(peer.log());

  std::vector<Bytes> introduce(const std::string& name) {
    peer.name = name;
    return {peer.hello(),
            peer.segments({peer.open(name), peer.control({Define{1, 1, truck_streams()[0]},
                                                          Define{2, 1, truck_streams()[1]}})})};
  }

  Result<std::vector<SegmentRecord>> flush(const std::vector<TruckRow>& rows) {
    constexpr std::size_t kRowsPerEntry = 360;  // of both streams, which is about 40 KiB
    const Hash before = hash;
    Chain chain;
    for (std::size_t begin = 0; begin < rows.size(); begin += kRowsPerEntry) {
      std::vector<Op> ops;
      for (std::size_t stream = 0; stream < 2; ++stream) {
        Samples samples{.stream = stream + 1, .rows = Rows(truck_streams()[stream].fields.size())};
        for (std::size_t i = begin; i < std::min(begin + kRowsPerEntry, rows.size()); ++i) {
          if (rows[i].stream == stream) rows[i].add_to(samples.rows);
        }
        if (samples.rows.empty()) continue;
        samples.base = samples.rows.time(0);
        ops.push_back(std::move(samples));
      }
      last += 1;
      const Hlc hlc = Hlc::of(test::SegmentMaker::kStart / 1000 + last, 0);
      DUNLIN_ASSIGN(const auto added, chain.add({last, hlc, std::move(ops)}, hash));
      hash = added.after;
    }
    return build_segments(peer.log(), before, 2, chain, peer.key());
  }
};

class SeriesRun {
 public:
  SeriesRun(const TruckOptions& trucks, const TruckAnswers& answers)
      : trucks_(trucks), answers_(answers) {}

  Result<Measured> run(bool one_agent) {
    DUNLIN_ASSIGN(fleet_, start_fleet(false));
    DUNLIN_ASSIGN(link_, ByteCounter::start(fleet_->broker().port()));
    fleet_->add_gateway({.track_keys = kDefaultTrack});
    DUNLIN_TRY(fleet_->start());
    if (!test::eventually([&] { return gateway().get("/readyz").status == 200; }))
      return {Errc::timeout, "the gateway does not reach its broker"};
    DUNLIN_TRY(one_agent ? feed_agent() : play_fleet());
    DUNLIN_TRY(ask_questions());
    DUNLIN_TRY(draw_charts());
    set_bounded("gateway_peak_memory", static_cast<double>(gateway().peak_rss()), "B", 256e6);
    DUNLIN_TRY(export_csv());
    gateway().stop();
    out_.set("disk_bytes_per_value", per_value(disk_bytes_of(gateway().data_dir())), "B",
             "the whole data directory");
    return out_;
  }

 private:
  test::Member& gateway() { return fleet_->gateway(); }
  std::string link_url() const { return "mqtt://127.0.0.1:" + std::to_string(link_->port()); }
  double per_value(double total) const { return total / static_cast<double>(answers_.values); }
  void set_bounded(const std::string& name, double value, const char* unit, double bound,
                   const char* note = "") {
    out_.set(name, value, unit, note);
    out_.figures[name].bound = bound;
  }

  // Waits until the gateway has all readings, and has packed them.
  Result<void> settle() {
    const auto wanted = static_cast<double>(answers_.rows[0] + answers_.rows[1]);
    double received = 0;
    Instant progress_at = steady_now(), busy_at = progress_at;
    while (steady_now() < busy_at + kPackedAfter) {
      std::this_thread::sleep_for(std::chrono::seconds(1));
      DUNLIN_ASSIGN(const std::string page, request_of(gateway().http_port(), "/metrics"));
      const auto metric = [&](const std::string& name) {
        const std::size_t at = page.find("\n" + name + " ");
        return at == page.npos ? 0 : std::atof(page.c_str() + at + name.size() + 2);
      };
      const double now_received = metric("dunlin_readings_total{direction=\"received\"}");
      if (std::exchange(received, now_received) != now_received) progress_at = steady_now();
      if (received < wanted || metric("dunlin_compaction_pending") > 0) busy_at = steady_now();
      if (received < wanted && steady_now() > progress_at + kIngestStallsAfter)
        return {Errc::timeout, "not all readings arrived:\n" + gateway().log()};
    }
    return {};
  }

  void note_ingestion(double origins_cpu, const char* cpu_note, const char* wire_note) {
    const double gateway_cpu = cpu_seconds_of(gateway().process().pid());
    out_.set("ingest_cpu", origins_cpu + gateway_cpu, "s", cpu_note);
    out_.set("ingest_cpu_of_gateway", gateway_cpu, "s");
    set_bounded("wire_bytes_per_value", per_value(static_cast<double>(link_->bytes())), "B", 2,
                wire_note);
  }

  Result<void> feed_agent() {
    test::Member& agent = fleet_->add_agent("depot", {.broker_url = link_url(),

                                                      .track_keys = kDefaultTrack,
                                                      .environment = {"DUNLIN_HTTP__LISTEN="}});
    DUNLIN_TRY(agent.start());
    DUNLIN_TRY(for_each_batch(trucks_, [&](const std::vector<TruckRow>& rows) -> Result<void> {
      std::string lines;
      for (const TruckRow& row : rows) row.add_to(lines);
      if (agent.say(lines)) return {};
      return {Errc::io, "the agent takes no readings:\n" + agent.log()};
    }));
    DUNLIN_TRY(settle());
    note_ingestion(cpu_seconds_of(agent.process().pid()),
                   "agent and gateway, with compaction, without the broker",
                   "both directions of the agent's connection");
    set_bounded("agent_peak_memory", static_cast<double>(agent.peak_anonymous()), "B", 8e6);
    agent.stop();
    return {};
  }

  // The played agents answer no Fetch, so they send only as fast as the gateway stores.
  Result<void> play_fleet() {
    constexpr std::int64_t kTicksPerFlush = 540;  // about a thousand readings
    constexpr std::size_t kInFlight = 32;
    test::Publisher publisher(link_url(), "trucks");
    DUNLIN_ASSIGN(series::Follower follower, series::Follower::open(gateway().database()));
    std::map<LogId, Seq> awaited;
    const auto await_at_most = [&](std::size_t logs) {
      const auto few = [&] {
        const auto changed = follower.poll();
        for (const auto& log : changed.ok() ? *changed : std::vector<series::FollowedLog>()) {
          const auto last = awaited.find(log.log);
          if (last != awaited.end() && log.held.contains(last->second)) awaited.erase(last);
        }
        return awaited.size() <= logs;
      };
      return awaited.size() <= logs || test::eventually(few, std::chrono::minutes(2));
    };
    const auto say = [&](const std::string& kind, const TruckOrigin& origin, const Bytes& payload) {
      publisher.say("dunlin/v1/default/default/" + kind + "/" + origin.peer.node().to_string(),
                    payload);
    };
    std::vector<Truck> trucks = make_trucks(trucks_);
    std::vector<TruckOrigin> origins(trucks.size());
    double cpu = 0;
    for (std::int64_t tick = 0; tick < trucks_.ticks(); tick += kTicksPerFlush) {
      for (std::size_t i = 0; i < trucks.size(); ++i) {
        std::vector<TruckRow> rows;
        for (auto n = std::min(kTicksPerFlush, trucks_.ticks() - tick); n > 0; --n)
          trucks[i].drive(rows);
        delay_rows(rows);
        TruckOrigin& origin = origins[i];
        const double began = thread_cpu_seconds();
        if (tick == 0) {
          const std::vector<Bytes> first = origin.introduce(trucks[i].name());
          say("hello", origin, first[0]);
          say("live", origin, first[1]);
        }
        if (rows.empty()) continue;
        DUNLIN_ASSIGN(const std::vector<SegmentRecord> segments, origin.flush(rows));
        for (const SegmentRecord& segment : segments)
          say("live", origin, origin.peer.segments({segment}));
        cpu += thread_cpu_seconds() - began;
        awaited[origin.peer.log()] = origin.last;
        if (!await_at_most(i + 1 == trucks.size() ? 0 : kInFlight))
          return {Errc::timeout, "the gateway has not stored a segment:\n" + gateway().log()};
      }
    }
    DUNLIN_TRY(settle());
    note_ingestion(cpu,
                   "the gateway with compaction, and hashing, encoding and signing for the agents; "
                   "without their inputs and disks, and without the broker",
                   "what the agents publish, without the gateway's acknowledgements");
    return {};
  }

  Result<std::string> ask_sql(const std::string& sql) {
    return request_of(gateway().http_port(), "/v1/sql", nlohmann::json{{"sql", sql}}.dump());
  }

  Result<void> ask_questions() {
    const TruckAnswers::Grouped& right = answers_.by_series;
    std::vector<SqlQuestion> questions{
        {"newest_of_each", "SELECT truck, latitude FROM readings('latest')", 0, 1, right.newest},
        {"hourly_means", "SELECT time, truck, velocity FROM readings('1h')", 1, 2, right.hourly},
        {"one_series",
         "SELECT time, velocity FROM readings WHERE truck = '" + trucks_.name_of_one() + "'", -1, 1,
         right.one},
        {"mean_by_tag", "SELECT fleet, avg(current_load) FROM diagnostics('all') GROUP BY fleet", 0,
         1, right.by_fleet}};
    for (const SqlQuestion& plain : plain_questions(trucks_, answers_)) questions.push_back(plain);
    for (const SqlQuestion& question : questions) {
      std::string answer;
      const Result<double> took = shortest_ms([&]() -> Result<void> {
        DUNLIN_ASSIGN(answer, ask_sql(question.sql));
        return {};
      });
      out_.set(question.figure, took.ok() ? *took : std::nan(""), "ms",
               took.ok() ? "" : "failed: " + took.error().context);
      if (took.ok()) DUNLIN_TRY(check_answer(question, answer));
    }
    return {};
  }

  static Result<void> check_answer(const SqlQuestion& question, const std::string& answer) {
    Checksum sum;
    const nlohmann::json parsed = nlohmann::json::parse(answer);
    for (const nlohmann::json& row : parsed.at("rows")) {
      const nlohmann::json key =
          question.key < 0 ? nlohmann::json() : row.at(static_cast<std::size_t>(question.key));
      const nlohmann::json& value = row.at(static_cast<std::size_t>(question.value));
      if (!value.is_null())
        sum.add(key.is_null() ? "" : key.get<std::string>(), value.get<double>());
    }
    if (question.right.matches(sum)) return {};
    return {Errc::corrupt, question.sql + " gives " + std::to_string(sum.rows) +
                               " values with the checksum " + std::to_string(sum.sum) + ", not " +
                               std::to_string(question.right.rows) + " with " +
                               std::to_string(question.right.sum)};
  }

  // Returns the median time until twelve charts of one truck each are complete.
  Result<double> twelve_charts_ms() {
    std::vector<double> times;
    for (int round = 0; round < 15; ++round) {
      const Instant began = steady_now();
      std::vector<std::future<Result<std::string>>> charts;
      for (std::size_t i = 0; i < 12; ++i) {
        const std::string path = "/v1/series?stream=readings&fields=velocity&points=500&from=" +
                                 std::to_string(trucks_.start) +
                                 "&to=" + std::to_string(trucks_.end()) + "&tag.truck=truck_" +
                                 std::to_string(i * 83 % trucks_.trucks);
        charts.push_back(std::async(std::launch::async, [port = gateway().http_port(), path] {
          return request_of(port, path);
        }));
      }
      for (auto& chart : charts) DUNLIN_TRY(chart.get());
      times.push_back(milliseconds_of(steady_now() - began));
    }
    return percentile(times, 50);
  }

  Result<void> draw_charts() {
    DUNLIN_ASSIGN(const double alone, twelve_charts_ms());
    // No summary answers this question. It may run out of time, and then begins again.
    const std::jthread scan([this](const std::stop_token& stop) {
      while (!stop.stop_requested()) (void)ask_sql("SELECT sum(latitude * velocity) FROM readings");
    });
    std::this_thread::sleep_for(std::chrono::milliseconds(300));
    DUNLIN_ASSIGN(const double beside, twelve_charts_ms());
    out_.set("twelve_charts", alone, "ms");
    out_.set("twelve_charts_beside_a_scan", beside, "ms");
    set_bounded("charts_beside_a_scan_times_alone", beside / alone, "1", 2);
    return {};
  }

  Result<void> export_csv() {
    // This resets the process's peak memory to its present memory.
    std::ofstream("/proc/" + std::to_string(gateway().process().pid()) + "/clear_refs") << "5";
    const auto before = static_cast<double>(gateway().peak_rss());
    std::uint64_t lines = 0;
    const Instant began = steady_now();
    DUNLIN_TRY(request_of(gateway().http_port(), "/v1/sql?format=csv",
                          R"({"sql": "SELECT * FROM readings"})", [&](std::string_view part) {
                            lines += static_cast<std::uint64_t>(std::ranges::count(part, '\n'));
                          }));
    const double rate =
        1000 * static_cast<double>(lines - 1) / milliseconds_of(steady_now() - began);
    if (lines - 1 != answers_.rows[0])
      return {Errc::corrupt, "the export has " + std::to_string(lines - 1) + " rows, not " +
                                 std::to_string(answers_.rows[0])};
    out_.set("csv_rows_per_second", rate, "1/s", "rows of 17 columns");
    out_.figures["csv_rows_per_second"].higher_is_better = true;
    out_.set("csv_memory_growth", static_cast<double>(gateway().peak_rss()) - before, "B");
    return {};
  }

  const TruckOptions& trucks_;
  const TruckAnswers& answers_;
  std::unique_ptr<test::Fleet> fleet_;
  std::unique_ptr<ByteCounter> link_;
  Measured out_;
};

}  // namespace

Result<Measured> measure_gateway(const TruckOptions& trucks, const TruckAnswers& answers,
                                 bool one_agent) {
  return SeriesRun(trucks, answers).run(one_agent);
}

}  // namespace dunlin::bench
