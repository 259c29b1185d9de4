#include "tests/bench/query.h"

#include <sys/wait.h>

#include <algorithm>
#include <cmath>
#include <filesystem>
#include <functional>
#include <map>

#include "common/base/random.h"
#include "common/node/log_database.h"
#include "common/query/query.h"
#include "common/security/keys.h"
#include "common/storage/logs/log_store.h"
#include "tests/support/compaction.h"
#include "tests/support/process.h"
#include "tests/support/segment_maker.h"
#include "tests/support/temp_dir.h"

namespace dunlin::bench {

namespace {

constexpr std::int64_t kFirstTime = 1'700'000'000'000'000;
constexpr std::int64_t kBetweenReadings = 1'000'000;
constexpr std::int64_t kHourMicros = 3'600'000'000;
constexpr int kRunsPerQuestion = 5;

// The three values of a reading: hundredths of a degree, tenths of a percent, and pascals.
struct Weather {
  std::int64_t temperature = 2'000, humidity = 500, pressure = 101'300;
  void advance(Random& random) {
    const auto step = [&](std::int64_t& value, std::uint64_t size) {
      value +=
          static_cast<std::int64_t>(random.below(2 * size + 1)) - static_cast<std::int64_t>(size);
    };
    step(temperature, 2);
    step(humidity, 1);
    step(pressure, 3);
  }
};

// Calls `take(time, weather)` for each reading. Every system gets the same readings.
template <typename Take>
Result<void> each_reading(std::uint64_t readings, Take take) {
  Random random(7);
  Weather weather;
  for (std::uint64_t i = 0; i < readings; ++i) {
    weather.advance(random);
    DUNLIN_TRY(take(kFirstTime + static_cast<std::int64_t>(i) * kBetweenReadings, weather));
  }
  return {};
}

// Returns the shortest run time of a query in milliseconds.
Result<double> best_time(const std::function<Result<void>()>& ask) {
  double best = 0;
  for (int run = 0; run < kRunsPerQuestion; ++run) {
    const auto began = std::chrono::steady_clock::now();
    DUNLIN_TRY(ask());
    const double took =
        std::chrono::duration<double, std::milli>(std::chrono::steady_clock::now() - began).count();
    best = run == 0 ? took : std::min(best, took);
  }
  return best;
}

struct Question {
  std::string figure, sql;
  std::optional<double> bound_ms = {};
};

Result<void> time_questions(const std::vector<Question>& questions, const std::string& system,
                            const std::function<Result<void>(const std::string&)>& ask,
                            Figures& out) {
  for (const Question& question : questions) {
    DUNLIN_ASSIGN(const double took, best_time([&] { return ask(question.sql); }));
    out.push_back({.figure = question.figure,
                   .value = took,
                   .unit = "ms",
                   .system = system,
                   .bound = question.bound_ms});
  }
  return {};
}

// Measures `dunlin sql` from the start of its process to its end.
Result<void> time_command(const Question& question, const test::TempDir& data_dir, Figures& out) {
  const auto ask = [&](const std::string& sql) -> Result<void> {
    DUNLIN_ASSIGN(
        test::ChildProcess child,
        test::ChildProcess::start({.program = test::built_program("dunlin"),
                                   .args = {"sql", "--data-dir", data_dir.path().string(), sql}}));
    siginfo_t end{};  // ChildProcess::wait() polls, which would add to the time
    ::waitid(P_PID, static_cast<id_t>(child.pid()), &end, WEXITED | WNOWAIT);
    if (end.si_status == 0) return {};
    return {Errc::io, "dunlin sql failed: " + sql};
  };
  return time_questions({Question{question.figure, question.sql}}, "dunlin sql", ask, out);
}

std::uint64_t bytes_in(const std::filesystem::path& folder) {
  std::uint64_t bytes = 0;
  for (const auto& file : std::filesystem::recursive_directory_iterator(folder))
    if (file.is_regular_file()) bytes += file.file_size();
  return bytes;
}

Figure size_of(std::uint64_t bytes, const QueryOptions& options, const std::string& system) {
  return {.figure = "bytes_a_reading",
          .value = static_cast<double>(bytes) / static_cast<double>(options.readings),
          .unit = "B",
          .system = system};
}

std::string hour_in_the_middle(const QueryOptions& options) {
  const std::int64_t from =
      kFirstTime + static_cast<std::int64_t>(options.readings / 2) * kBetweenReadings;
  return "time >= " + std::to_string(from) + " AND time < " + std::to_string(from + kHourMicros);
}

// Returns the smallest bucket width, in whole hours, that limits a chart to 1000 points.
std::string bucket_of_chart(const QueryOptions& options) {
  return std::to_string(options.readings * kBetweenReadings / kHourMicros / 1000 + 1) + "h";
}

// Queries for a table that has one row for each reading.
std::vector<Question> questions_to(const std::string& table, const QueryOptions& options) {
  const std::string hour = std::to_string(kHourMicros);
  return {
      {"newest_reading", "SELECT time, temperature FROM " + table + " ORDER BY time DESC LIMIT 1"},
      {"mean_of_all", "SELECT avg(temperature) FROM " + table},
      {"group_by_hour",
       "SELECT time / " + hour + ", avg(temperature) FROM " + table + " GROUP BY 1"},
      {"one_hour", "SELECT count(*), avg(temperature) FROM " + table + " WHERE " +
                       hour_in_the_middle(options)}};
}

// Runs a gateway's background maintenance: merges small segments and packs them. Returns the
// resulting size of the readings in bytes.
Result<std::uint64_t> finish_background_work(const std::string& path, const NodeId& node) {
  const std::unique_ptr<Verifier> verifier = security::make_mbedtls_verifier();
  storage::LogStore::Options options{.path = path, .fresh_epoch = Epoch{1}, .history = true};
  DUNLIN_ASSIGN(storage::LogStore store,
                storage::LogStore::open(options, node, *verifier, nullptr));
  DUNLIN_TRY(store.load());
  while (store.merges_due() > 0) DUNLIN_TRY(store.merge_step());
  DUNLIN_TRY(test::compact_all(store));
  return store.used_bytes();
}

Result<void> measure_dunlin(const QueryOptions& options, Figures& out) {
  test::TempDir folder;
  DUNLIN_ASSIGN(auto database,
                LogDatabase::open({{.name = "bench",
                                    .data_dir = folder.path().string(),
                                    .bytes_max = 0,
                                    .tracks = {{.flush_interval = std::chrono::hours(1)}}}}));
  const StreamSchema schema{"weather",
                            {{"temperature", FieldType::decimal, "Cel", 2},
                             {"humidity", FieldType::decimal, "%", 1},
                             {"pressure", FieldType::int64, "Pa", 0}}};
  Rows rows(3);
  DUNLIN_TRY(each_reading(options.readings, [&](std::int64_t time, const Weather& weather) {
    rows.begin_row(time);
    rows.add_integer(weather.temperature);
    rows.add_integer(weather.humidity);
    rows.add_integer(weather.pressure);
    if (rows.size() < 1'000) return Result<void>{};
    return database->append(schema, std::exchange(rows, Rows(3)));
  }));
  if (!rows.empty()) DUNLIN_TRY(database->append(schema, std::move(rows)));
  DUNLIN_TRY(database->flush(std::chrono::minutes(1)));
  const std::string path = database->path();
  const Result<NodeId> node = NodeId::from_string(database->node_id());
  database->close();
  if (!node.ok()) return node.error();
  DUNLIN_ASSIGN(const std::uint64_t log_bytes, finish_background_work(path, *node));
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(path));
  std::vector<Question> questions = questions_to("stream_weather", options);
  questions.front().bound_ms = 2.0;
  const std::string means = "SELECT time, mean, min, max FROM series('weather', 'temperature', '";
  questions.push_back({"mean_by_hour", means + "1h')"});
  questions.push_back({"thousand_points", means + bucket_of_chart(options) + "')", 20.0});
  questions.push_back({"mean_by_minute", means + "1m')"});
  // Skip full scans of large data sets. Scanning a year's 31 million readings takes minutes.
  std::erase_if(questions, [&](const Question& question) {
    return options.readings > 5'000'000 &&
           (question.figure == "mean_of_all" || question.figure == "group_by_hour" ||
            question.figure == "mean_by_minute");
  });
  DUNLIN_TRY(time_questions(
      questions, "dunlin",
      [&](const std::string& sql) -> Result<void> {
        const auto table = reader.query(sql, {}, {.time_max = std::chrono::minutes(1)});
        return table.ok() ? Result<void>{} : table.error();
      },
      out));
  DUNLIN_TRY(time_command(questions.front(), folder, out));
  out.push_back(size_of(log_bytes, options, "dunlin"));
  return {};
}

// Asks a gateway's database for the newest values of 100 devices, which sent many small segments.
Result<void> measure_fleet(Figures& out) {
  constexpr std::size_t kDevices = 100, kSegmentsPerDevice = 100;
  test::TempDir folder;
  const std::string path = folder.file("log.db");
  DUNLIN_ASSIGN(const auto key, security::NodeKey::generate());
  const auto verifier = security::make_mbedtls_verifier();
  DUNLIN_ASSIGN(storage::LogStore store,
                storage::LogStore::open({.path = path, .fresh_epoch = Epoch{1}, .history = true},
                                        key->node(), *verifier, nullptr));
  std::vector<test::SegmentMaker> devices(kDevices);
  for (std::size_t i = 0; i <= kSegmentsPerDevice; ++i) {
    std::vector<SegmentRecord> segments;
    for (test::SegmentMaker& device : devices) {
      if (i == 0) segments.push_back(device.open());
      segments.push_back(i == 0 ? device.define(1) : device.samples(10));
    }
    DUNLIN_TRY(store.commit({.segments = std::move(segments)}));
  }
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(path));
  const Question latest{"latest_of_100_devices", "SELECT * FROM latest('stream1')"};
  DUNLIN_TRY(time_command(latest, folder, out));
  return time_questions(
      {latest}, "dunlin",
      [&](const std::string& sql) -> Result<void> {
        DUNLIN_ASSIGN(const query::Table table, reader.query(sql));
        if (table.rows.size() == kDevices) return {};
        return {Errc::corrupt, std::to_string(table.rows.size()) + " devices have values"};
      },
      out);
}

Result<void> measure_sqlite(const QueryOptions& options, Figures& out) {
  test::TempDir folder;
  DUNLIN_ASSIGN(storage::Connection db,
                storage::Connection::open(folder.file("plain.db"),
                                          SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  DUNLIN_TRY(
      db.execute("CREATE TABLE weather(time INTEGER PRIMARY KEY, temperature REAL,"
                 " humidity REAL, pressure INTEGER); BEGIN"));
  DUNLIN_ASSIGN(storage::Statement insert,
                db.prepare("INSERT INTO weather VALUES(?1, ?2 / 100.0, ?3 / 10.0, ?4)"));
  DUNLIN_TRY(each_reading(options.readings, [&](std::int64_t time, const Weather& weather) {
    insert.bind(1, time).bind(2, weather.temperature).bind(3, weather.humidity);
    return insert.bind(4, weather.pressure).run();
  }));
  DUNLIN_TRY(db.execute("COMMIT"));
  DUNLIN_TRY(time_questions(
      questions_to("weather", options), "sqlite",
      [&](const std::string& sql) -> Result<void> {
        DUNLIN_ASSIGN(storage::Statement statement, db.prepare(sql));
        while (true) {
          DUNLIN_ASSIGN(const bool more, statement.step());
          if (!more) return {};
        }
      },
      out));
  for (const std::string scan : {"mean_of_all", "group_by_hour"}) {
    std::map<std::string, double> took;  // by system
    for (const Figure& each : out) {
      if (each.figure == scan) took[each.system] = each.value;
    }
    if (!took.contains("dunlin")) continue;  // too many readings for a full scan
    out.push_back({.figure = scan,
                   .value = took["dunlin"] / took["sqlite"],
                   .unit = "1",
                   .system = "dunlin/sqlite"});
  }
  out.push_back(size_of(bytes_in(folder.path()), options, "sqlite"));
  return {};
}

}  // namespace

Result<Figures> run_meters(const QueryOptions& options) {
  test::TempDir folder;
  DUNLIN_ASSIGN(auto database,
                LogDatabase::open({{.name = "bench",
                                    .data_dir = folder.path().string(),
                                    .bytes_max = 0,
                                    .tracks = {{.flush_interval = std::chrono::hours(1)}}}}));
  const StreamSchema schema{
      "power", {{"meter", FieldType::tag, "", 0}, {"energy", FieldType::decimal, "kWh", 3}}};
  Random random(7);
  std::vector<std::int64_t> counters(static_cast<std::size_t>(options.meters), 5'000'000);
  Rows rows(2);
  for (std::int64_t step = 0; step < options.days * 8640; ++step) {
    for (std::size_t meter = 0; meter < counters.size(); ++meter) {
      counters[meter] += static_cast<std::int64_t>(random.below(8));
      rows.begin_row(kFirstTime + step * 10'000'000);
      rows.add_text(std::to_string(meter));
      rows.add_integer(counters[meter]);
      if (rows.size() == 1'000) DUNLIN_TRY(database->append(schema, std::exchange(rows, Rows(2))));
    }
  }
  if (!rows.empty()) DUNLIN_TRY(database->append(schema, std::move(rows)));
  DUNLIN_TRY(database->flush(std::chrono::minutes(1)));
  const std::string path = database->path();
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(database->node_id()));
  database->close();
  DUNLIN_TRY(finish_background_work(path, node));
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(path));
  DUNLIN_ASSIGN(const double took, best_time([&]() -> Result<void> {
                  DUNLIN_ASSIGN(const query::Table table,
                                reader.query("SELECT time, meter, energy FROM"
                                             " power('1d', 'increase', 'Europe/Berlin')",
                                             {}, {.rows_max = 1'000'000, .bytes_max = 1 << 28}));
                  if (std::ssize(table.rows) >= options.meters * options.days) return {};
                  return {Errc::corrupt, "some days have no energy"};
                }));
  const double share = static_cast<double>(options.meters * options.days) / (100 * 365);
  Figure year{.figure = "daily_energy_of_100_meters_and_a_year",
              .value = took / share,
              .unit = "ms",
              .system = "dunlin"};
  return Figures{{.figure = "daily_energy", .value = took, .unit = "ms", .system = "dunlin"}, year};
}

Result<Figures> run_queries(const QueryOptions& options) {
  Figures out;
  DUNLIN_TRY(measure_dunlin(options, out));
  DUNLIN_TRY(measure_fleet(out));
  if (options.against.contains("sqlite")) DUNLIN_TRY(measure_sqlite(options, out));
  return out;
}

}  // namespace dunlin::bench
