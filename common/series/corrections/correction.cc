#include "common/series/corrections/correction.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/limits.h"

namespace dunlin::series {

namespace {

using Json = nlohmann::json;
using Action = Correction::Action;

// These lists follow the order of their enums.
constexpr std::string_view kActions[] = {"delete",       "update",        "rename_tag",
                                         "rename_field", "rename_stream", "unknown"};
constexpr std::string_view kKinds[] = {"field", "tag", "time", "device", "node", "epoch", "seq"};

std::string listed(const std::vector<std::string>& names) {
  constexpr std::size_t kShown = 3;
  std::string text;
  for (std::size_t i = 0; i < std::min(names.size(), kShown); ++i)
    text += (i == 0 ? "" : ", ") + names[i];
  if (names.size() > kShown) text += " and " + std::to_string(names.size() - kShown) + " more";
  return text;
}

std::string sql_text(const std::string& text) {
  std::string out = "'";
  for (const char c : text) out += c == '\'' ? "''" : std::string(1, c);
  return out + "'";
}

// Each of these functions reads one member of `details`, and returns false if it is invalid.

bool read_entries(const Json& value, Correction& out) {
  for (const auto& [name, ranges] : value.items()) {
    const Result<LogId> log = LogId::from_string(name);
    if (!log.ok()) return false;
    for (const auto& [first, last] : ranges.get<std::vector<std::pair<Seq, Seq>>>()) {
      if (first == 0 || first > last || last > kSeqMax) return false;
      out.entries[*log].insert({first, last});
    }
  }
  return !out.entries.empty();
}

bool read_heads(const Json& value, Correction& out) {
  for (const auto& [name, last] : value.items()) {
    const Result<LogId> log = LogId::from_string(name);
    if (!log.ok()) return false;
    out.heads[*log] = last.get<Seq>();
  }
  return true;
}

bool read_columns(const Json& value, Correction& out) {
  for (const auto& [name, kind, declared, type] :
       value.get<std::vector<std::array<std::string, 4>>>()) {
    const auto* const known = std::ranges::find(kKinds, kind);
    if (known == std::end(kKinds)) return false;
    out.columns.push_back(
        {name, static_cast<Correction::Column::Kind>(known - kKinds), declared, type});
  }
  return true;
}

bool read_member(const std::string& key, const Json& value, Correction& out) {
  if (key == "entries") return read_entries(value, out);
  if (key == "heads") return read_heads(value, out);
  if (key == "columns") return read_columns(value, out);
  if (key == "tags") {
    for (const Json& tag : value) out.tags.push_back({tag.at(0), tag.at(1)});
  } else if (key == "set") {
    for (const Json& each : value) out.set.push_back({each.at(0), each.at(1)});
  } else if (key == "nodes") {
    value.get_to(out.nodes);
  } else if (key == "lags") {
    value.get_to(out.lags);
  } else if (key == "time_min" || key == "time_max") {
    value.get_to(key == "time_min" ? out.time_min : out.time_max);
  } else if (key == "old_name" || key == "new_name") {
    value.get_to(key == "old_name" ? out.old_name : out.new_name);
  } else if (key == "condition") {
    value.get_to(out.condition);
  } else if (key == "written_before") {
    value.get_to(out.written_before);
  } else {
    return false;  // a newer version may have narrowed the selection with it
  }
  return true;
}

Correction correction_in(const storage::Statement& row) {
  Correction out{.id = std::string(row.text(0)),
                 .time = row.integer(1),
                 .requested_by = std::string(row.text(6)),
                 .reason = std::string(row.text(5))};
  const auto* const action = std::ranges::find(kActions, row.text(2));
  const Json details = parse_json(row.text(4));
  bool valid = action != std::end(kActions) && details.is_object();
  try {
    parse_json(row.text(3)).get_to(out.streams);
    for (const auto& [key, value] : details.items()) valid = valid && read_member(key, value, out);
  } catch (const Json::exception&) {
    valid = false;
  }
  for (const Correction::Assignment& each : out.set) valid = valid && out.column(each.column);
  // Catalog::Step has no places for the columns of such a rename.
  if (row.text(2) == "rename_field" || row.text(2) == "rename_stream")
    valid = valid && out.columns.empty() && out.condition.empty();
  // Limit the times, so that sums of them cannot overflow.
  out.written_before = std::clamp<UtcMicros>(out.written_before, 0, kLatestUtc);
  if (!valid) out = {out.id, out.time, out.requested_by, out.reason, {}, out.streams};
  out.action = valid ? static_cast<Action>(action - kActions) : Action::unknown;
  std::ranges::sort(out.streams);
  return out;
}

// Returns a text such as "attach the history of °C{entity=cold} to air{room=hall}".
std::string describe_attachment(const std::vector<const Correction*>& steps) {
  const std::string from = listed(steps.front()->streams);
  std::string to = from;
  std::map<std::string, std::string> before, after;
  for (const Correction* const step : steps) {
    if (step->action == Action::rename_stream) to = step->new_name;
    if (step->action != Action::rename_tag) continue;
    for (const TagCondition& tag : step->tags)
      before[tag.key] = after[tag.key] = listed(tag.values);
    for (const auto& [column, value] : step->set) after[step->column(column)->declared] = value;
  }
  const auto braced = [](std::map<std::string, std::string> tags) {
    std::erase_if(tags, [](const auto& tag) { return tag.second.empty(); });
    return tags.empty() ? "" : "{" + tags_text(Tags(tags.begin(), tags.end())) + "}";
  };
  return "attach the history of " + from + braced(before) + " to " + to + braced(after);
}

}  // namespace

const Correction::Column* Correction::column(std::string_view name) const {
  const auto found = std::ranges::find(columns, name, &Column::name);
  return found == columns.end() ? nullptr : &*found;
}

bool Correction::sets_tags() const {
  return !set.empty() && column(set.front().column)->kind == Column::Kind::tag;
}

std::string_view Correction::action_name() const {
  return kActions[static_cast<std::size_t>(action)];
}

std::optional<Action> Correction::action_of(std::string_view name) {
  const auto* const found = std::ranges::find(kActions, name);
  if (found >= std::end(kActions) - 1) return std::nullopt;
  return static_cast<Action>(found - kActions);
}

std::string Correction::details() const {
  const Correction plain;
  Json out = Json::object();
  if (!nodes.empty()) out["nodes"] = nodes;
  for (const auto& [key, values] : tags) out["tags"].push_back(Json::array({key, values}));
  if (time_min != plain.time_min) out["time_min"] = time_min;
  if (time_max != plain.time_max) out["time_max"] = time_max;
  if (!condition.empty()) out["condition"] = condition;
  for (const auto& [log, ranges] : entries) {
    for (const Interval& range : ranges.intervals())
      out["entries"][log.to_string()].push_back({range.first, range.last});
  }
  for (const auto& [name, value] : set) out["set"].push_back(Json::array({name, value}));
  for (const auto& [name, kind, declared, type] : columns)
    out["columns"].push_back({name, kKinds[static_cast<std::size_t>(kind)], declared, type});
  if (!old_name.empty()) out["old_name"] = old_name;
  if (!new_name.empty()) out["new_name"] = new_name;
  if (written_before != 0) out["written_before"] = written_before;
  for (const auto& [log, last] : heads) out["heads"][log.to_string()] = last;
  if (!lags.empty()) out["lags"] = lags;
  return out.dump(-1, ' ', false, Json::error_handler_t::replace);
}

std::string Correction::describe() const {
  const std::string of = listed(streams);
  if (action == Action::unknown) return "a correction of " + of + " that this version cannot read";
  if (action == Action::rename_stream) return "rename the stream " + of + " to " + new_name;
  if (action == Action::rename_field) return "rename " + old_name + " of " + of + " to " + new_name;
  std::string text = action == Action::remove   ? "delete from " + of
                     : action == Action::update ? "update " + of
                                                : "rename in " + of;
  for (std::size_t i = 0; i < set.size(); ++i) {
    text += (i == 0 ? " set " : ", ") + set[i].column + " = " +
            (sets_tags() ? sql_text(set[i].value) : set[i].value);
  }
  std::vector<std::string> tests;
  if (!nodes.empty()) tests.push_back("node in (" + listed(nodes) + ")");
  for (auto [key, values] : tags) {
    for (std::string& value : values) value = sql_text(value);
    tests.push_back(key +
                    (values.size() == 1 ? " = " + values[0] : " in (" + listed(values) + ")"));
  }
  if (time_min != Correction().time_min) tests.push_back("time >= " + utc_text(time_min));
  if (time_max != Correction().time_max) {
    const bool whole = (time_max + 1) % 1000 == 0;  // the text has only milliseconds
    tests.push_back(whole ? "time < " + utc_text(time_max + 1) : "time <= " + utc_text(time_max));
  }
  if (time_min == time_max && time_min != Correction().time_min &&
      time_max != Correction().time_max) {
    tests.pop_back();
    tests.back() = "time = " + utc_text(time_min);
  }
  if (!condition.empty()) tests.push_back(tests.empty() ? condition : "(" + condition + ")");
  for (std::size_t i = 0; i < tests.size(); ++i) text += (i == 0 ? " where " : " and ") + tests[i];
  return entries.empty() ? text : text + ", in the entries of one import";
}

std::map<std::string, std::string> describe_all(const Corrections& all) {
  std::map<std::string, std::string> texts;
  std::map<std::string, std::vector<const Correction*>> attachments;
  for (const Correction& each : all) {
    if (each.attaches()) attachments[each.id.substr(0, each.id.find('.')) + ".1"].push_back(&each);
    if (!each.attaches()) texts[each.id] = each.describe();
  }
  for (const auto& [id, steps] : attachments) texts[id] = describe_attachment(steps);
  return texts;
}

Result<Corrections> read_corrections(storage::Connection& db, const std::string& schema) {
  Corrections all;
  DUNLIN_ASSIGN(const std::int64_t exists,
                db.query_integer("SELECT count(*) FROM " + schema +
                                 ".sqlite_schema WHERE name = 'fleet_corrections'"));
  if (exists == 0) return all;
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT id, time, action, streams, details, reason, requested_by FROM " +
                           schema + ".fleet_corrections ORDER BY time, id"));
  std::set<std::string, std::less<>> undone, purged;
  DUNLIN_FOR_EACH_ROW(select) {
    if (select.text(2) == "undo" || select.text(2) == "purge") {
      (select.text(2) == "undo" ? undone : purged).emplace(select.text(4));
    } else {
      all.push_back(correction_in(select));
    }
  }
  // A purge beats an undo from another gateway, because some readings may be gone already.
  for (Correction& each : all) {
    each.purged = each.action == Action::remove && purged.contains(each.id);
    each.undone = !each.purged && undone.contains(each.id);
  }
  return all;
}

}  // namespace dunlin::series
