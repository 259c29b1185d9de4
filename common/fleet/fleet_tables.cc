#include "common/fleet/fleet_tables.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/config/nearest.h"
#include "common/base/data_files.h"
#include "common/fleet/input_settings.h"
#include "common/rules/condition.h"
#include "common/series/corrections/replacements.h"
#include "common/storage/sqlite.h"

namespace dunlin::fleet {

namespace {

// A table's definition never changes, so the column `stopped` of fleet_rollouts also records a
// pause. Its first word is then "paused" or "resumed". Any other text means that the rollout has
// stopped. These SQL conditions make writes atomic. Readers use RolloutState::decode().
constexpr char kIsPaused[] = "(stopped || ' ' GLOB 'paused *')";
constexpr char kHasStopped[] =
    "(ifnull(stopped, '') <> '' AND stopped || ' ' NOT GLOB 'paused *'"
    " AND stopped || ' ' NOT GLOB 'resumed *')";

// The time of a new setting or label, at least ?1. It grows even if this machine's clock is behind,
// so that devices try the settings again.
constexpr char kNextSettingTime[] =
    "max(?1, (SELECT ifnull(max(time), 0) + 1 FROM fleet_settings),"
    " (SELECT ifnull(max(time), 0) + 1 FROM fleet_labels))";

// The time of a new name or replacement, at least ?1. It grows even if this machine's clock is
// behind, because the newest row counts, and because earlier corrections see the earlier name.
constexpr char kNextNameTime[] =
    "max(?1, (SELECT ifnull(max(time), 0) + 2 FROM fleet_names),"
    " (SELECT ifnull(max(time), 0) + 1 FROM fleet_replacements),"
    " (SELECT ifnull(max(time), 0) + 1 FROM fleet_corrections))";

// The channels of a row of fleet_rules. 0.5.0 gave a default rule those of the moment, and such a
// row has the time of its note in fleet_settings until somebody edits it.
constexpr char kNotifyOfRule[] =
    "iif(requested_by = 'dunlin' AND time = (SELECT note.time FROM fleet_settings note"
    " WHERE note.scope = 'default_rules' AND note.key = name), '*', notify)";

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
  DUNLIN_FOR_EACH_ROW(select) {
    take({select});
  }
  return {};
}

std::string json_names(const std::vector<std::string>& names) {
  return nlohmann::json(names).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

std::string text_in(const SqlValue& cell) {
  const auto* const text = std::get_if<std::string>(&cell);
  return text != nullptr ? *text : "";
}

// The scope of a query and the states of its alerts are stored with this prefix.
constexpr std::string_view kQueryMark = "query:";

std::string marked_for(const std::string& condition, const std::string& text) {
  return rules::is_query(condition) ? std::string(kQueryMark) + text : text;
}

Result<Plan::ScopedRule> existing_rule(SharedTables& tables, const std::string& name) {
  DUNLIN_ASSIGN(const auto rule, find_rule(tables, name));
  if (rule) return *rule;
  DUNLIN_ASSIGN(const SqlResult rules, tables.query("SELECT name FROM fleet_rules"));
  std::vector<std::string> names;
  for (const SqlValues& row : rules.rows) names.push_back(text_in(row[0]));
  return {Errc::not_found, "no rule is called " + name + config::did_you_mean(name, names)};
}

}  // namespace

Result<Plan> read_plan(const std::string& data_dir, UtcMicros expired_before) {
  const Error building{Errc::backpressure, "the gateway is still building its tables"};
  if (!storage::database_exists(tables_file_in(data_dir))) return building;
  DUNLIN_ASSIGN(auto db, storage::Connection::open(tables_file_in(data_dir), SQLITE_OPEN_READONLY));
  DUNLIN_TRY(db.execute("BEGIN"));
  const Result<std::int64_t> unfinished = db.query_integer(
      "SELECT count(*) FROM dunlin_building, (SELECT count(rollback_after) FROM fleet_rollouts)");
  if (!unfinished.ok() || *unfinished > 0) return building;
  Plan plan;
  DUNLIN_TRY(for_each_row(
      db, "SELECT scope, key, value, time FROM fleet_settings", [&](const PlanRow& row) {
        const auto value = row.is_null(2) ? std::nullopt : std::optional(row.text(2));
        plan.settings.insert({row.text(0), {row.text(1), value, row.time(3)}});
      }));
  const std::string select_rules = "SELECT name, condition, switch, scope, " +
                                   std::string(kNotifyOfRule) + ", time FROM fleet_rules";
  DUNLIN_TRY(for_each_row(db, select_rules, [&](const PlanRow& row) {
    plan.rules.push_back({{row.text(0), row.text(1), row.text(2)},
                          without_query_mark(row.text(3)),
                          row.text(4),
                          row.time(5)});
    const Result<rules::Condition> condition = rules::Condition::parse(row.text(1));
    plan.rules.back().has_limits = condition.ok() && condition->has_limits();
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
             RolloutState::decode(row.text(9)),
             row.text(10),
             row.time(11)});
      }));
  DUNLIN_ASSIGN(plan.labels, series::read_labels(db, "main"));
  return plan;
}

Result<std::vector<Label>> read_labels(const std::string& data_dir) {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(tables_file_in(data_dir), SQLITE_OPEN_READONLY));
  return series::read_labels(db, "main");
}

std::string without_query_mark(const std::string& text) {
  return text.substr(text.starts_with(kQueryMark) ? kQueryMark.size() : 0);
}

Result<NotifiedAlerts> read_notified_alerts(const std::string& data_dir) {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(tables_file_in(data_dir), SQLITE_OPEN_READONLY));
  NotifiedAlerts notified;
  DUNLIN_TRY(for_each_row(
      db,
      "SELECT channel, rule, node, state, condition, evaluator, episode, count, began, ended, "
      "value,"
      " time FROM fleet_alerts",
      [&](const PlanRow& row) {
        const std::string node = row.text(2);
        const std::size_t tags = std::min(node.find('{'), node.size());
        notified[{row.text(0), row.text(1), node.substr(0, tags), node.substr(tags)}] = {
            rules::state_from(without_query_mark(row.text(3))),
            row.text(4),
            row.text(5),
            {row.select.integer(6), row.time(7), row.time(8), row.time(9)},
            row.text(10),
            row.time(11)};
      }));
  return notified;
}

Result<std::vector<rules::Silence>> read_silences(const std::string& data_dir) {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(tables_file_in(data_dir), SQLITE_OPEN_READONLY));
  DUNLIN_ASSIGN(const auto devices, series::Replacements::read(db, "main"));
  std::vector<rules::Silence> silences;
  DUNLIN_TRY(for_each_row(
      db,
      "SELECT kind, rule, device, tags, expires, reason, requested_by, time FROM fleet_silences"
      " WHERE kind = 'silence' OR (kind = 'acknowledgement' AND expires IS NULL) ORDER BY time",
      [&](const PlanRow& row) {
        Tags tags = rules::tags_of_series(row.text(3));
        // Damaged tags must not silence all series.
        if (tags.empty() && !row.text(3).empty()) return;
        silences.push_back({row.text(0) != "silence", row.text(1),
                            devices.present_name(row.text(2)), std::move(tags), row.time(4),
                            row.text(5), row.text(6), row.time(7)});
      }));
  return silences;
}

Result<std::optional<Plan::ScopedRule>> find_rule(SharedTables& tables, const std::string& name) {
  DUNLIN_ASSIGN(const SqlResult found,
                tables.query("SELECT condition, switch, scope, " + std::string(kNotifyOfRule) +
                                 " FROM fleet_rules WHERE name = ?",
                             {name}));
  std::optional<Plan::ScopedRule> rule;
  for (const SqlValues& row : found.rows)
    rule = Plan::ScopedRule{{name, text_in(row[0]), text_in(row[1])},
                            without_query_mark(text_in(row[2])),
                            text_in(row[3])};
  return rule;
}

Result<std::optional<std::string>> find_setting(SharedTables& tables, const std::string& scope,
                                                const std::string& key) {
  DUNLIN_ASSIGN(const SqlResult found,
                tables.query("SELECT value FROM fleet_settings"
                             " WHERE scope = ? AND key = ? AND value IS NOT NULL",
                             {scope, key}));
  std::optional<std::string> value;
  for (const SqlValues& row : found.rows) value = text_in(row[0]);
  return value;
}

Result<void> record_alert(SharedTables& tables, const AlertKey& key, const rules::Alert& alert,
                          const std::string& gateway) {
  const rules::Episode& episode = alert.episode;
  DUNLIN_TRY(tables.write(
      "REPLACE INTO fleet_alerts(channel, rule, node, state, condition, evaluator, episode, count,"
      " began, ended, value, gateway, time) VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
      {key.channel, key.rule, key.node + key.series,
       marked_for(alert.condition, rules::state_name(alert.state)), alert.condition,
       alert.evaluator, episode.id, episode.count, episode.began, episode.ended, alert.value,
       gateway, alert.recorded}));
  return {};
}

Result<void> forget_alert(SharedTables& tables, const AlertKey& key) {
  DUNLIN_TRY(tables.write("DELETE FROM fleet_alerts WHERE channel = ? AND rule = ? AND node = ?",
                          {key.channel, key.rule, key.node + key.series}));
  return {};
}

RolloutState RolloutState::decode(const std::string& column) {
  if (column.empty()) return {};
  for (const Kind each : {Kind::running, Kind::paused, Kind::stopped}) {
    const std::string word = RolloutState{each}.verb(), by = word + " by ";
    if (column.starts_with(by)) return {each, "", column.substr(by.size())};
    if (column == word || (each != Kind::stopped && column.starts_with(word + " "))) return {each};
  }
  return {Kind::stopped, column};
}

std::string RolloutState::text() const {
  if (kind == Kind::running || !reason.empty()) return reason;
  return verb() + (user.empty() ? "" : " by " + user);
}

Result<bool> halt_rollout(SharedTables& tables, const std::string& id, const std::string& reason) {
  DUNLIN_ASSIGN(const SharedTables::Written written,
                tables.write("UPDATE fleet_rollouts SET stopped = ?2 WHERE id = ?1 AND NOT " +
                                 std::string(kHasStopped),
                             {id, reason}));
  return written.rows > 0;
}

Result<SqlResult> list_commands(SharedTables& tables, const std::string& id) {
  DUNLIN_ASSIGN(
      SqlResult commands,
      tables.query("SELECT id, time, trim(name || ' ' || ifnull(argument, '')) AS command,"
                   " iif(count(*) > 1 OR scope GLOB 'device:*', count(*) || ' named',"
                   " scope) AS devices, requested_by FROM fleet_commands"
                   " WHERE ?1 IN (id, '') GROUP BY id ORDER BY id DESC LIMIT 51",
                   {id}));
  commands.truncated = commands.rows.size() > 50;
  if (commands.truncated) commands.rows.pop_back();
  return commands;
}

Result<SqlResult> list_outputs(SharedTables& tables, const std::string& id) {
  return tables.query(
      "SELECT device, data AS output FROM (SELECT device, data, max(length(data))"
      " FROM \"stream_@reports\" WHERE kind = 'command' AND subject = ?1 AND state <> 'running'"
      " GROUP BY node) ORDER BY device",
      {id});
}

Result<void> PlanWriter::set(const std::vector<std::string>& scopes,
                             const Changes& settings) const {
  std::map<std::string, Changes> by_scope;
  for (const std::string& scope : scopes) by_scope[scope] = settings;
  return set(by_scope);
}

Result<void> PlanWriter::set(const std::map<std::string, Changes>& by_scope) const {
  nlohmann::json values = nlohmann::json::object();
  for (const auto& [scope, settings] : by_scope) {
    for (const auto& [key, value] : settings) {
      if (value) DUNLIN_TRY(check_no_password(key, *value));
      values[scope][key] = value ? nlohmann::json(*value) : nlohmann::json();
    }
  }
  DUNLIN_TRY(tables.write_as(user,
                             "REPLACE INTO fleet_settings(scope, key, value, time)"
                             " SELECT scope.key, setting.key, setting.value, " +
                                 std::string(kNextSettingTime) +
                                 " FROM json_each(?2) scope, json_each(scope.value) setting",
                             {now, values.dump()}));
  return {};
}

Result<void> PlanWriter::put_labels(const std::vector<Label>& labels) const {
  nlohmann::json rows = nlohmann::json::array();
  for (const Label& each : labels) rows.push_back({each.node, each.name, each.attached});
  DUNLIN_TRY(tables.write_as(user,
                             "REPLACE INTO fleet_labels(node, label, attached, time)"
                             " SELECT json_extract(value, '$[0]'), json_extract(value, '$[1]'),"
                             " json_extract(value, '$[2]'), " +
                                 std::string(kNextSettingTime) + " FROM json_each(?2)",
                             {now, rows.dump()}));
  return {};
}

Result<void> PlanWriter::put_metadata(const series::Metadata& present,
                                      const series::Metadata::Key& key,
                                      const series::Metadata::Row& row) const {
  // A renamed row may still have this key in the table. Save it under its present key first.
  std::vector<series::Metadata::Rows::value_type> writes;
  writes.emplace_back(key, row);
  for (std::size_t i = 0; i < writes.size(); ++i) {
    for (const auto& other : present.rows()) {
      if (other.second.stored == writes[i].first && other.first != writes[i].first &&
          other.first != key)
        writes.push_back(other);
    }
  }
  constexpr char kDeleteRow[] =
      "DELETE FROM fleet_metadata WHERE stream = ? AND device = ? AND tags = ? AND field = ?";
  // The row has the present names, so its time must follow all renames.
  constexpr char kReplaceRow[] =
      "REPLACE INTO fleet_metadata(stream, device, tags, field, label, unit, kind, states,"
      " position, time) SELECT ?, ?, ?, ?, ?, ?, ?, ?, ?, max(?, ifnull(max(time), 0) + 1)"
      " FROM fleet_corrections";
  for (auto each = writes.rbegin(); each != writes.rend(); ++each) {
    const bool deletes = each->second.empty() && !each->second.hides;
    SqlValues values = series::Metadata::cells_of(each->first, each->second);
    values.emplace_back(now);
    if (deletes) values.resize(4);
    DUNLIN_TRY(tables.write_as(user, deletes ? kDeleteRow : kReplaceRow, values));
  }
  // Delete the row under its former name, or it would beat this edit once the rename is undone.
  // A row with other tags stays, because not every rename of tags tells the former values.
  const auto edited = present.rows().find(key);
  if (edited == present.rows().end()) return {};
  const series::Metadata::Key& former = edited->second.stored;
  const auto is_rewritten = [&](const auto& each) { return each.first == former; };
  const auto stems_from_it = [&](const auto& each) { return each.second.stored == former; };
  if (former.tags != key.tags || std::ranges::any_of(writes, is_rewritten) ||
      std::ranges::count_if(present.rows(), stems_from_it) > 1)
    return {};
  SqlValues values = series::Metadata::cells_of(former, {});
  values.resize(4);
  DUNLIN_TRY(tables.write_as(user, kDeleteRow, values));
  return {};
}

Result<std::optional<Plan::ScopedRule>> PlanWriter::put_rule(const Plan::ScopedRule& rule) const {
  DUNLIN_ASSIGN(const auto before, find_rule(tables, rule.rule.name));
  DUNLIN_TRY(tables.write_as(
      user,
      "REPLACE INTO fleet_rules(name, condition, scope, notify, switch, time)"
      " VALUES(?, ?, ?, ?, ?, ?)",
      {rule.rule.name, rule.rule.condition, marked_for(rule.rule.condition, rule.scope),
       rule.notify, rule.rule.output, now}));
  return before;
}

Result<void> PlanWriter::put_default_rule(const Plan::ScopedRule& rule) const {
  DUNLIN_TRY(tables.write_as(
      user,
      "INSERT INTO fleet_rules(name, condition, scope, notify, switch, time)"
      " VALUES(?1, ?2, ?3, ?4, '', ?5);"
      "REPLACE INTO fleet_settings(scope, key, time) VALUES(?6, ?1, ?5)",
      {rule.rule.name, rule.rule.condition, rule.scope, rule.notify, now, kDefaultRulesScope}));
  return {};
}

Result<void> PlanWriter::put_formula(const std::string& name, const std::string& formula) const {
  DUNLIN_TRY(tables.write_as(
      user, "REPLACE INTO fleet_settings(scope, key, value, time) VALUES(?, ?, ?, ?)",
      {series::kFormulaScope, name, formula, now}));
  return {};
}

Result<std::string> PlanWriter::remove_formula(const std::string& name) const {
  const std::string row = " FROM fleet_settings WHERE scope = ? AND key = ?";
  const SqlValues key{series::kFormulaScope, name};
  DUNLIN_ASSIGN(const SqlResult found, tables.query("SELECT value" + row, key));
  if (found.rows.empty()) return {Errc::not_found, "no computed value is called " + name};
  DUNLIN_TRY(tables.write_as(user, "DELETE" + row, key));
  return text_in(found.rows[0][0]);
}

Result<Plan::ScopedRule> PlanWriter::remove_rule(const std::string& name) const {
  DUNLIN_ASSIGN(const Plan::ScopedRule before, existing_rule(tables, name));
  DUNLIN_TRY(tables.write_as(user, "DELETE FROM fleet_rules WHERE name = ?", {name}));
  return before;
}

Result<void> PlanWriter::put_silence(const rules::Silence& silence) const {
  if (silence.rule != rules::Silence::kAllRules) DUNLIN_TRY(existing_rule(tables, silence.rule));
  DUNLIN_TRY(
      tables.write_as(user,
                      "REPLACE INTO fleet_silences(rule, device, tags, kind, expires, reason, time)"
                      " VALUES(?, ?, ?, ?, nullif(?, 0), ?, ?)",
                      {silence.rule, silence.device, rules::series_key(silence.tags),
                       std::string(silence.acknowledges ? "acknowledgement" : "silence"),
                       silence.until, silence.reason, now}));
  return {};
}

Result<std::size_t> PlanWriter::end_silences(const rules::Silence& selection,
                                             std::vector<std::string> former_names) const {
  former_names.push_back(selection.device);
  DUNLIN_ASSIGN(
      const SharedTables::Written written,
      tables.write_as(user,
                      "UPDATE fleet_silences SET expires = ?4 WHERE rule = ?1"
                      " AND (?2 || ?3 = '' OR"
                      " (device IN (SELECT value FROM json_each(?5)) AND tags = ?3))"
                      " AND ifnull(expires > ?4, kind = 'acknowledgement')",
                      {selection.rule, selection.device, rules::series_key(selection.tags), now,
                       json_names(former_names)}));
  if (written.rows > 0) return written.rows;
  return {Errc::not_found,
          "there is no such silence or acknowledgement; `dunlin rule list` shows all"};
}

Result<void> PlanWriter::add_command(const std::vector<std::string>& scopes,
                                     const Command& command) const {
  DUNLIN_TRY(tables.write_as(user,
                             "INSERT INTO fleet_commands(id, scope, name, argument, expires, time)"
                             " SELECT DISTINCT ?1, value, ?3, ?4, ?5, ?6 FROM json_each(?2)",
                             {command.id, nlohmann::json(scopes).dump(), command.name,
                              command.argument, command.expires, now}));
  return {};
}

Result<void> PlanWriter::add_rollout(const Plan::Rollout& rollout, bool dry_run) const {
  const std::string sql =
      "INSERT INTO fleet_rollouts(id, scope, class, version, manifest, first_percent,"
      " failures_percent, healthy_for, rollback_after, time) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
  const Update& update = rollout.update;
  const SqlValues values{update.rollout,
                         rollout.scope,
                         rollout.device_class,
                         rollout.version,
                         update.manifest,
                         rollout.first_percent,
                         rollout.failures_percent,
                         std::int64_t{update.healthy_for.count()},
                         std::int64_t{update.rollback_after.count()},
                         now};
  if (dry_run) DUNLIN_TRY(tables.dry_run_as(user, sql, values));
  if (!dry_run) DUNLIN_TRY(tables.write_as(user, sql, values));
  return {};
}

Result<void> PlanWriter::stop_rollout(const std::string& id) const {
  DUNLIN_ASSIGN(
      const SharedTables::Written written,
      tables.write_as(
          user, "UPDATE fleet_rollouts SET stopped = 'stopped' WHERE id = ? RETURNING id", {id}));
  if (written.returned.rows.empty()) return {Errc::not_found, "no rollout has the id " + id};
  return {};
}

Result<void> PlanWriter::pause_rollout(const std::string& id, bool paused) const {
  const std::string applies = paused ? "NOT " + std::string(kHasStopped) : kIsPaused;
  DUNLIN_TRY(tables.write_as(user,
                             "UPDATE fleet_rollouts SET stopped = ?2 WHERE id = ?1 AND " + applies,
                             {id, std::string(paused ? "paused" : "resumed")}));
  DUNLIN_ASSIGN(const SqlResult found,
                tables.query("SELECT stopped FROM fleet_rollouts WHERE id = ?", {id}));
  if (found.rows.empty()) return {Errc::not_found, "no rollout has the id " + id};
  const RolloutState state = RolloutState::decode(text_in(found.rows[0][0]));
  if (!state.has_stopped()) return {};
  return {Errc::invalid_argument, "the rollout has stopped for good (" + state.text() +
                                      "); start a new one with `dunlin rollout start`"};
}

Result<void> PlanWriter::replace_board(const NodeId& old_node, const NodeId& new_node,
                                       const std::string& name) const {
  DUNLIN_TRY(tables.write_as(user,
                             "REPLACE INTO fleet_replacements(old_node, new_node, name, time)"
                             " SELECT ?2, ?3, ?4, " +
                                 std::string(kNextNameTime),
                             {now, old_node.to_string(), new_node.to_string(), name}));
  return {};
}

Result<void> PlanWriter::rename(const NodeId& node, const std::vector<std::string>& names) const {
  DUNLIN_TRY(tables.write_as(user,
                             "INSERT INTO fleet_names(node, name, time) SELECT ?2, value, key + " +
                                 std::string(kNextNameTime) + " FROM json_each(?3)",
                             {now, node.to_string(), json_names(names)}));
  return {};
}

Result<std::string> PlanWriter::undo_replacement(const NodeId& board) const {
  DUNLIN_ASSIGN(
      const SharedTables::Written written,
      tables.write_as(
          user,
          "DELETE FROM fleet_replacements WHERE old_node = (SELECT old_node FROM fleet_replacements"
          " WHERE ? IN (old_node, new_node) ORDER BY time DESC LIMIT 1) RETURNING old_node",
          {board.to_string()}));
  if (!written.returned.rows.empty()) return text_in(written.returned.rows[0][0]);
  return {Errc::not_found, "the board " + board.to_string() + " has no replacement to undo"};
}

}  // namespace dunlin::fleet
