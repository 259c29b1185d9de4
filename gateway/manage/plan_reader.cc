#include "gateway/manage/plan_reader.h"

#include <algorithm>

#include "common/storage/sqlite.h"

namespace dunlin::gateway {

namespace {

// One row of a query. Users may write these tables with SQL, so any cell may be NULL or absurd.
struct PlanRow {
  storage::Statement& select;
  std::string text(int column) const { return std::string(select.text(column)); }
  bool is_null(int column) const {
    return sqlite3_column_type(select.raw(), column) == SQLITE_NULL;
  }
  UtcMicros time(int column) const {
    return std::clamp<UtcMicros>(select.integer(column), 0, kLatestUtc);
  }
  double percent(int column) const {
    return std::clamp(sqlite3_column_double(select.raw(), column), 0.0, 100.0);
  }
};

Result<void> for_each_row(storage::Connection& db, const std::string& sql,
                          const std::function<void(const PlanRow&)>& take) {
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql));
  while (true) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) return {};
    take({select});
  }
}

}  // namespace

Result<manage::Plan> read_plan(const std::string& data_dir, UtcMicros expired_before) {
  const Error building{Errc::backpressure, "the gateway is still building its tables"};
  if (!storage::database_exists(data_dir + "/tables.db")) return building;
  DUNLIN_ASSIGN(auto db, storage::Connection::open(data_dir + "/tables.db", SQLITE_OPEN_READONLY));
  DUNLIN_TRY(db.execute("BEGIN"));
  const Result<std::int64_t> unfinished = db.query_integer(
      "SELECT count(*) FROM dunlin_building, (SELECT count(*) FROM fleet_rollouts)");
  if (!unfinished.ok() || *unfinished > 0) return building;
  manage::Plan plan;
  DUNLIN_TRY(for_each_row(
      db, "SELECT scope, key, value, time FROM fleet_settings", [&](const PlanRow& row) {
        const auto value = row.is_null(2) ? std::nullopt : std::optional(row.text(2));
        plan.settings.insert({row.text(0), {row.text(1), value, row.time(3)}});
      }));
  DUNLIN_TRY(for_each_row(
      db, "SELECT name, condition, switch, scope, notify, time FROM fleet_rules",
      [&](const PlanRow& row) {
        plan.rules.push_back(
            {{row.text(0), row.text(1), row.text(2)}, row.text(3), row.text(4), row.time(5)});
      }));
  DUNLIN_TRY(for_each_row(
      db,
      "SELECT scope, id, name, argument, requested_by, expires FROM fleet_commands WHERE expires "
      ">= " +
          std::to_string(expired_before),
      [&](const PlanRow& row) {
        plan.commands.insert(
            {row.text(0), {row.text(1), row.text(2), row.text(3), row.text(4), row.time(5)}});
      }));
  DUNLIN_TRY(for_each_row(
      db,
      "SELECT id, manifest, healthy_for, rollback_after, scope, class, version, first_percent,"
      " failures_percent, stopped, requested_by, time FROM fleet_rollouts ORDER BY time DESC, id "
      "DESC",
      [&](const PlanRow& row) {
        plan.rollouts.push_back(
            {{row.text(0), row.text(1), Duration(row.time(2)), Duration(row.time(3))},
             row.text(4),
             row.text(5),
             row.text(6),
             row.percent(7),
             row.percent(8),
             row.text(9),
             row.text(10),
             row.time(11)});
      }));
  return plan;
}

Result<NotifiedAlerts> read_notified_alerts(const std::string& data_dir) {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(data_dir + "/tables.db", SQLITE_OPEN_READONLY));
  NotifiedAlerts notified;
  DUNLIN_TRY(for_each_row(
      db,
      "SELECT channel, rule, node, state, condition, evaluator, episode, count, began, ended, "
      "value,"
      " time FROM fleet_alerts",
      [&](const PlanRow& row) {
        notified[{row.text(0), row.text(1), row.text(2)}] = {
            row.text(3),  row.text(4),
            row.text(5),  {row.select.integer(6), row.time(7), row.time(8), row.time(9)},
            row.text(10), row.time(11)};
      }));
  return notified;
}

}  // namespace dunlin::gateway
