// The rivals of `dunlin-bench series`: VictoriaMetrics, and a plain table of SQLite.
#include <signal.h>

#include <nlohmann/json.hpp>

#include "common/client/node_client.h"
#include "common/storage/sqlite.h"
#include "tests/bench/series_systems.h"
#include "tests/support/eventually.h"
#include "tests/support/mosquitto.h"

namespace dunlin::bench {

namespace {

constexpr char kRivalDiffers[] = "the answer differs from the generator's";

struct PromQuestion {
  std::string figure, promql, parameters, key;
  Checksum right;
};

std::vector<PromQuestion> prom_questions(const TruckOptions& trucks, const TruckAnswers& answers) {
  // A range leaves out its beginning and includes its end, so each ends a second before the hour.
  const std::string end = std::to_string(trucks.end() / 1'000'000 - 1);
  const std::string all = "[" + std::to_string(trucks.hours) + "h]", at_end = "query?time=" + end;
  const std::string each_hour =
      "query_range?step=1h&start=" + std::to_string(trucks.start / 1'000'000 + 3599) +
      "&end=" + end;
  const TruckAnswers::Grouped& right = answers.by_series;
  return {
      {"newest_of_each", "last_over_time(readings_latitude[1h])", at_end, "truck", right.newest},
      {"hourly_means", "avg_over_time(readings_velocity[1h])", each_hour, "truck", right.hourly},
      {"one_series", "readings_velocity{truck=\"" + trucks.name_of_one() + "\"}" + all, at_end, "",
       right.one},
      {"mean_by_tag", "avg(avg_over_time(diagnostics_current_load" + all + ")) by (fleet)", at_end,
       "fleet", right.by_fleet}};
}

Checksum checksum_of_prom(const std::string& answer, const std::string& key) {
  Checksum sum;
  const nlohmann::json parsed = nlohmann::json::parse(answer);
  for (const nlohmann::json& series : parsed.at("data").at("result")) {
    const std::string name = series.at("metric").value(key, "");
    const auto add = [&](const nlohmann::json& point) {
      sum.add(name, std::stod(point.at(1).get<std::string>()));
    };
    if (series.contains("value")) add(series.at("value"));
    for (const nlohmann::json& point : series.value("values", nlohmann::json::array())) add(point);
  }
  return sum;
}

Result<void> fill_victoria(std::uint16_t port, const TruckOptions& trucks) {
  if (!test::eventually([&] { return request_of(port, "/health").ok(); }))
    return {Errc::timeout, "victoria-metrics does not answer"};
  const auto store_batch = [&](const std::vector<TruckRow>& rows) -> Result<void> {
    std::string lines;
    for (const TruckRow& row : rows) row.add_to(lines);
    DUNLIN_TRY(request_of(port, "/write?precision=us", lines));
    return {};
  };
  DUNLIN_TRY(for_each_batch(trucks, store_batch));
  for (int round = 0; round < 2; ++round) {  // new rows reach the files a moment after a flush
    DUNLIN_TRY(request_of(port, "/internal/force_flush"));
    std::this_thread::sleep_for(std::chrono::seconds(1));
  }
  DUNLIN_TRY(request_of(port, "/internal/force_merge"));
  while (true) {
    std::this_thread::sleep_for(std::chrono::seconds(1));
    DUNLIN_ASSIGN(const std::string page, request_of(port, "/metrics"));
    if (page.find("vm_active_force_merges 1") == page.npos) return {};
  }
}

Result<void> fill_sqlite(storage::Connection& db, const TruckOptions& trucks) {
  DUNLIN_TRY(db.execute("BEGIN"));
  std::vector<storage::Statement> inserts;
  for (const StreamSchema& stream : truck_streams()) {
    std::string columns = "time INTEGER", places = "?";
    for (const Field& field : stream.fields) {
      columns += ", " + field.name + (field.type == FieldType::tag ? " TEXT" : " REAL");
      places += ", ?";
    }
    DUNLIN_TRY(db.run("CREATE TABLE " + stream.name + "(" + columns + ")"));
    DUNLIN_ASSIGN(storage::Statement insert,
                  db.prepare("INSERT INTO " + stream.name + " VALUES(" + places + ")"));
    inserts.push_back(std::move(insert));
  }
  const auto store_batch = [&](const std::vector<TruckRow>& rows) -> Result<void> {
    for (const TruckRow& row : rows) {
      sqlite3_stmt* const insert = inserts[row.stream].raw();
      sqlite3_clear_bindings(insert);
      int place = 1;
      sqlite3_bind_int64(insert, place++, row.time);
      for (std::size_t i = 0; i < kTruckTags; ++i, ++place) {
        if (i != row.tag_left_out)
          sqlite3_bind_text(insert, place, (*row.tags)[i].c_str(), -1, nullptr);
      }
      for (std::size_t i = 0; i < row.fields(); ++i, ++place) {
        if (i != row.field_left_out) sqlite3_bind_double(insert, place, row.value(i));
      }
      DUNLIN_TRY(inserts[row.stream].run());
    }
    return {};
  };
  DUNLIN_TRY(for_each_batch(trucks, store_batch));
  return db.execute(
      "CREATE INDEX by_truck ON readings(truck, time);"
      " CREATE INDEX by_fleet ON diagnostics(fleet, time); ANALYZE; COMMIT");
}

}  // namespace

Result<Measured> measure_victoria(const TruckOptions& trucks, const TruckAnswers& answers) {
  test::TempDir folder;
  const std::uint16_t port = test::free_port();
  const std::int64_t months = 1 + trucks.hours / (30 * 24);  // the default is 1
  DUNLIN_ASSIGN(
      test::ChildProcess server,
      test::ChildProcess::start({.program = "victoria-metrics",
                                 .args = {"-storageDataPath=" + folder.file("vm"),
                                          "-httpListenAddr=127.0.0.1:" + std::to_string(port),
                                          "-retentionPeriod=" + std::to_string(months)},
                                 .output_file = folder.file("log")}));
  DUNLIN_TRY(fill_victoria(port, trucks));
  Measured out;
  out.set("ingest_cpu", cpu_seconds_of(server.pid()), "s", "includes a forced merge");
  for (const PromQuestion& question : prom_questions(trucks, answers)) {
    const std::string path =
        "/api/v1/" + question.parameters + "&nocache=1&query=" + client::escaped(question.promql);
    std::string answer;
    DUNLIN_ASSIGN(const double took, shortest_ms([&]() -> Result<void> {
                    DUNLIN_ASSIGN(answer, request_of(port, path));
                    return {};
                  }));
    const bool right = question.right.matches(checksum_of_prom(answer, question.key));
    out.set(question.figure, took, "ms", right ? "" : kRivalDiffers);
  }
  server.kill(SIGTERM);
  server.wait(std::chrono::minutes(1));
  const double bytes =
      disk_bytes_of(folder.file("vm/data")) + disk_bytes_of(folder.file("vm/indexdb"));
  out.set("disk_bytes_per_value", bytes / static_cast<double>(answers.values), "B",
          "data and index, without caches");
  return out;
}

Result<Measured> measure_plain_sqlite(const TruckOptions& trucks, const TruckAnswers& answers) {
  test::TempDir folder;
  DUNLIN_ASSIGN(storage::Connection db,
                storage::Connection::open(folder.file("plain.db"),
                                          SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  DUNLIN_TRY(fill_sqlite(db, trucks));
  Measured out;
  for (const SqlQuestion& question : plain_questions(trucks, answers)) {
    Checksum sum;
    const auto ask = [&]() -> Result<void> {
      sum = {};
      DUNLIN_ASSIGN(storage::Statement select, db.prepare(question.sql));
      DUNLIN_FOR_EACH_ROW(select) {
        if (sqlite3_column_type(select.raw(), question.value) == SQLITE_NULL) continue;
        sum.add(question.key < 0 ? "" : select.text(question.key),
                sqlite3_column_double(select.raw(), question.value));
      }
      return {};
    };
    DUNLIN_ASSIGN(const double took, shortest_ms(ask));
    out.set(question.figure, took, "ms",
            question.right.matches(sum) ? "inside this process, without HTTP" : kRivalDiffers);
  }
  out.set("disk_bytes_per_value",
          disk_bytes_of(folder.path().string()) / static_cast<double>(answers.values), "B");
  return out;
}

}  // namespace dunlin::bench
