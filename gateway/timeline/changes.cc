#include "gateway/timeline/changes.h"

#include "common/base/data_files.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/fleet/fleet_tables.h"
#include "common/fleet/input_settings.h"
#include "common/fleet/plan.h"
#include "common/rules/alert_state.h"
#include "common/rules/condition.h"
#include "common/series/corrections/correction.h"
#include "common/series/corrections/replacements.h"
#include "common/series/metadata.h"
#include "common/series/retention.h"
#include "common/tables/access.h"
#include "common/tables/change.h"
#include "common/tables/schema.h"
#include "common/tables/service/recent_authors.h"
#include "gateway/corrections/plain_words.h"

namespace dunlin::gateway {

namespace {

// The key and the written cells of one changed row, by the names of their columns.
struct WrittenRow {
  std::map<std::string, tables::Value> cells;
  bool deleted = false;
  UtcMicros time = 0;

  bool has(const char* column) const { return cells.contains(column); }
  std::int64_t number(const char* column) const {
    const bool is_number = has(column) && cells.at(column).kind == tables::Value::Kind::integer;
    return is_number ? cells.at(column).number : 0;
  }
  std::string text(const char* column) const {
    if (!has(column) || cells.at(column).is_null()) return "";
    const tables::Value& value = cells.at(column);
    return value.kind == tables::Value::Kind::text ? value.bytes : tables::to_text(value);
  }
};

// Returns `text` after `prefix`, or nothing if `text` is empty.
std::string prefixed(const char* prefix, const std::string& text) {
  return text.empty() ? text : prefix + text;
}

std::string rounded_length(UtcMicros length) {
  const std::int64_t seconds = (length + 500'000) / 1'000'000;
  if (seconds < 120) return count_of(seconds, "second");
  if (seconds < 7200) return count_of((seconds + 30) / 60, "minute");
  if (seconds < 72 * 3600) return count_of((seconds + 1800) / 3600, "hour");
  return count_of((seconds + 43'200) / 86'400, "day");
}

void describe_silence(const WrittenRow& row, TimelineEntry& out) {
  const UtcMicros expires = row.number("expires");
  const bool ends = row.deleted || (expires != 0 && expires <= row.time);
  out.kind = "silence";
  out.action = ends ? "ended" : row.text("kind") == "silence" ? "silenced" : "acknowledged";
  out.subject = row.text("rule");
  out.scope = prefixed("device:", row.text("device"));
  Tags tags = rules::tags_of_series(row.text("tags"));
  std::erase_if(tags, [](const auto& tag) { return tag.first == kDatabaseTag; });
  out.detail = tags_text(tags);
  if (ends) return;
  if (expires != 0)
    out.detail += (out.detail.empty() ? "for " : " for ") + rounded_length(expires - row.time);
  out.detail += prefixed(out.detail.empty() ? "" : ": ", row.text("reason"));
}

void describe_metadata(const WrittenRow& row, TimelineEntry& out) {
  out.kind = "metadata";
  out.subject = row.text("stream") + prefixed(".", row.text("field"));
  if (const Result<Tags> tags = tags_from_json(row.text("tags")); tags.ok())
    out.subject += "{" + tags_text(*tags) + "}";
  out.scope = prefixed("device:", row.text("device"));
  for (const char* const column : {"label", "unit", "kind", "states", "position"}) {
    if (row.deleted || row.text(column).empty()) continue;
    std::string said = column + (" " + row.text(column));
    if (row.text("field").empty() && std::string_view(column) == "unit")
      said = "room " + row.text(column);
    if (row.text("field").empty() && std::string_view(column) == "states") {
      const auto states = series::states_from_json(row.text(column));
      said = states && series::Metadata::is_retired(*states) ? "retired" : "in service";
    } else if (std::string_view(column) == "states") {
      const auto states = series::states_from_json(row.text(column));
      std::vector<std::string> names;
      for (const auto& [value, name] : states.value_or(std::vector<StateName>()))
        names.push_back(value + " = " + name);
      said = "states " + joined(names);
    }
    // The label of a counter's marked step is "consumption", or "exchange of" and the jump.
    const bool is_mark = out.subject.find("@exchange=") != std::string::npos;
    if (std::string_view(column) == "label")
      said = is_mark ? row.text(column).substr(0, row.text(column).find(' '))
                     : "name " + row.text(column);
    if (std::string_view(column) == "position") said = "shown first";
    out.detail += (out.detail.empty() ? "" : "; ") + said;
  }
  out.action = out.detail.empty() ? "removed" : "set";
}

void describe_rollout(const WrittenRow& row, TimelineEntry& out) {
  out.kind = "rollout";
  out.subject = row.text("id");
  if (row.deleted) {
    out.action = "removed";
  } else if (row.has("manifest")) {
    out.action = "started";
    out.detail = "version " + row.text("version") + prefixed(" for the class ", row.text("class"));
  } else if (row.has("stopped")) {
    const auto state = fleet::RolloutState::decode(row.text("stopped"));
    out.action = state.verb();
    out.detail = state.reason;
    if (state.reason.empty()) out.requested_by = state.user;
  } else {
    out.action = "changed";
  }
}

// Shows a grant as a setting of its device or of the fleet, and leaves out the record of customers.
void describe_table_grant(TimelineEntry& out) {
  const bool of_device = NodeId::from_string(out.subject).ok();
  if (!of_device && out.subject != "fleet") out.kind = "";
  out.scope = of_device ? "device:" + out.subject : "fleet";
  out.subject = "grant of the shared tables";
}

// Returns an entry without a kind if the timeline leaves the row out.
TimelineEntry entry_of_row(const std::string& name, const WrittenRow& row) {
  TimelineEntry out{.time = row.time,
                    .kind = "",
                    .action = "",
                    .scope = row.text("scope"),
                    .requested_by = row.text("requested_by"),
                    .is_change = true};
  if (name == "fleet_settings" && out.scope == series::kFormulaScope) {
    out.kind = "formula";
    out.action = row.deleted ? "removed" : "added";
    out.scope = "";
    out.subject = row.text("key");
    out.detail = row.text("value");
  } else if (name == "fleet_settings") {
    if (out.scope == fleet::kDefaultRulesScope) return out;
    const bool removes = row.deleted || (row.has("value") && row.cells.at("value").is_null());
    out.kind = "setting";
    out.action = removes || (!row.has("value") && row.has("time")) ? "removed" : "set";
    out.subject = row.text("key");
    out.detail = fleet::shown_setting(row.text("value"));
    if (out.scope == fleet::kTableGrantsScope) describe_table_grant(out);
  } else if (name == "fleet_labels") {
    out.kind = "label";
    out.action = row.deleted || row.text("attached") == "0" ? "removed" : "added";
    out.subject = row.text("label");
    out.scope = "device:" + row.text("node");
  } else if (name == "fleet_rules") {
    const std::string condition = row.text("condition");
    out.kind = "rule";
    out.action = row.deleted ? "removed" : "set";
    out.subject = row.text("name");
    out.scope = fleet::without_query_mark(out.scope);
    out.detail = (is_untitled_query(condition) ? "a query" : rules::title_of(condition)) +
                 prefixed("; notifies ", row.text("notify") == fleet::kDefaultChannels
                                             ? "the default channels"
                                             : row.text("notify")) +
                 prefixed("; switches ", row.text("switch"));
  } else if (name == "fleet_commands") {
    out.kind = "command";
    out.action = row.deleted ? "removed" : "sent";
    out.subject = row.text("id");
    out.detail = row.text("name") + prefixed(" ", row.text("argument"));
  } else if (name == "fleet_retention") {
    const series::Keep keep{Duration(row.number("raw")), Duration(row.number("hourly")),
                            row.number("strict") != 0};
    out.kind = "retention";
    out.action = row.deleted ? "removed" : "set";
    out.subject = row.text("streams");
    out.detail = row.deleted ? prefixed("in ", row.text("db"))
                             : keep.describe() + prefixed(" in ", row.text("db"));
  } else if (name == "fleet_metadata") {
    describe_metadata(row, out);
  } else if (name == "fleet_silences") {
    describe_silence(row, out);
  } else if (name == "fleet_rollouts") {
    describe_rollout(row, out);
  }
  constexpr std::string_view kDevice = "device:";
  if (out.scope.starts_with(kDevice) && NodeId::from_string(out.scope.substr(kDevice.size())).ok())
    out.node = out.scope.substr(kDevice.size());
  return out;
}

// People save a formula and then its name and unit, which is one change to them. So the metadata
// that follows a formula at once only names its entry. A formula's state has the time of its last
// change, and its name, which is empty once it is removed. A start reads older changes again.
void follow_formulas(TimelineStore& store, const WrittenRow& row, TimelineEntry& entry) {
  constexpr UtcMicros kAtOnce = 10'000'000;
  const bool is_formula = entry.kind == "formula";
  if (!is_formula && entry.kind != "metadata") return;
  const std::string key = "formula " + (is_formula ? entry.subject : row.text("stream"));
  const auto found = store.states().find(key);
  const auto last = found == store.states().end() ? TimelineStore::State() : found->second;
  if (is_formula) {
    if (!last.text.empty()) entry.subject = last.text;
    if (!last.text.empty() && !row.deleted) entry.action = "changed";
    if (entry.time > last.number) store.set(key, {entry.time, row.deleted ? "" : entry.subject});
  } else if (last.number != 0 && entry.scope.empty() &&
             entry.subject == row.text("stream") + ".value") {
    const bool belongs = entry.time < last.number + kAtOnce;
    if (belongs) entry.kind = "";
    if (entry.time < last.number || last.text.empty() || row.text("label").empty()) return;
    store.set(key, {last.number, row.text("label")});
    // After a failure, the entry keeps its former name, and the next save() reports the error.
    if (belongs) (void)store.set_subject("formula", last.number, row.text("label"));
  }
}

TimelineEntry entry_of_change(TimelineStore& store, const tables::Table& changed,
                              const tables::Author& author, const tables::Change& change,
                              const tables::Change::Part& part, const tables::Change::Row& row) {
  WrittenRow written{{}, row.generation % 2 == 0, change.time};
  for (std::size_t i = 0; i < row.key.size(); ++i)
    written.cells[changed.definition.key[i].name] = row.key[i];
  for (const tables::Change::Cell& cell : row.cells) {
    if (const auto column = changed.column(part.columns[cell.column]))
      written.cells[changed.sql_columns[*column].name] = cell.value;
  }
  // The stamp identifies a write, also in a snapshot. The column `time` is the writer's choice.
  UtcMicros stamp = row.time;
  if (change.snapshot_of) {
    std::set<UtcMicros> stamps;
    for (const tables::Change::Cell& cell : row.cells) stamps.insert(cell.time);
    if (!stamps.empty()) stamp = written.has("manifest") ? *stamps.begin() : *stamps.rbegin();
    written.time = stamp % tables::kGatewayStamps;
  } else {
    stamp = tables::stamp_of(changed.definition, author.rank(), change.time, row);
  }
  TimelineEntry entry = entry_of_row(changed.name, written);
  follow_formulas(store, written, entry);
  const Bytes key = tables::encode_key(row.key);
  entry.identity = changed.name + " " + std::string(key.begin(), key.end()) + " " +
                   std::to_string(row.generation) + " " + std::to_string(stamp);
  return entry;
}

}  // namespace

bool is_untitled_query(const std::string& condition) {
  return rules::is_query(condition) &&
         condition.find("--") != condition.find_first_not_of("= \t\r\n");
}

Result<void> ChangeRecorder::read_logs() {
  if (!logs_) {
    DUNLIN_ASSIGN(logs_, tables::TableLogs::open(data_dir_));
  }
  DUNLIN_ASSIGN(const std::vector<series::FollowedLog> changed, logs_->follower.poll());
  for (const series::FollowedLog& log : changed) {
    if (log.log.track == kManagementTrack) unread_[log.log] = log;
  }
  for (auto each = unread_.begin(); each != unread_.end();) {
    // A log waits until its author's certificate is here.
    DUNLIN_ASSIGN(const std::optional<tables::Author> author, logs_->author_of(each->first));
    if (author) DUNLIN_TRY(read_log(each->second, *author));
    each = author ? unread_.erase(each) : std::next(each);
  }
  return read_revocations(logs_->follower.db());
}

Result<void> ChangeRecorder::read_log(const series::FollowedLog& log,
                                      const tables::Author& author) {
  if (!logs_) return {};
  DUNLIN_ASSIGN(auto db,
                storage::Connection::open(tables_file_in(data_dir_), SQLITE_OPEN_READONLY));
  tables::Schema schema(db);
  DUNLIN_TRY(schema.load());
  if (schema.find_name("fleet_rollouts") == nullptr)
    return {Errc::closed, "the tables do not exist yet"};
  const auto add = [&](const tables::Change& change, const tables::Change::Part& part) {
    const tables::Table* const changed = schema.find(part.table);
    for (const tables::Change::Row& row : part.rows) {
      if (changed == nullptr || row.key.size() != changed->definition.key.size() ||
          !tables::may_write(changed->definition, author, log.log.node, row.key).ok())
        continue;
      TimelineEntry entry = entry_of_change(store_, *changed, author, change, part, row);
      if (!entry.kind.empty() && entry.requested_by.empty())
        entry.requested_by = tables::RecentAuthors::of_process().user_of(
            [&](const auto& write) { return write.time == entry.time; });
      if (!entry.kind.empty()) store_.add(std::move(entry));
    }
  };
  storage::Cursor& cursor = cursors_[log.log];
  if (cursor.rollbacks != log.rollbacks.times) cursor.taken = {};
  cursor.rollbacks = log.rollbacks.times;
  while (true) {
    DUNLIN_ASSIGN(const auto segment, logs_->follower.next(log, cursor.taken));
    if (!segment) return {};
    cursor.taken.insert(segment->fresh);
    DUNLIN_ASSIGN(const std::vector<Entry> entries, segment->entries());
    Result<void> saved;
    for (const Entry& entry : entries) {
      const auto bytes = entry.ops.empty() ? std::nullopt : change_in(entry.ops[0]);
      const Result<tables::Change> change = tables::decode_change(bytes ? bytes->cbor : ByteView());
      if (!change.ok()) continue;
      for (const tables::Change::Part& part : change->parts) add(*change, part);
      // A flood must not fill the store's buffer, which would drop the changes after it.
      if (saved.ok()) saved = store_.save();
    }
    DUNLIN_TRY(saved);
  }
}

Result<void> ChangeRecorder::read_revocations(storage::Connection& db) {
  DUNLIN_ASSIGN(const std::int64_t count, db.query_integer("SELECT count(*) FROM revocations"));
  if (count == revocations_) return {};
  DUNLIN_ASSIGN(auto select,
                db.prepare("SELECT lower(hex(node)), (hlc >> 16) * 1000 FROM revocations"));
  DUNLIN_FOR_EACH_ROW(select) {
    const std::string node(select.text(0));
    store_.add({.time = select.integer(1),
                .kind = "revocation",
                .action = "revoked",
                .node = node,
                .identity = "revocation " + node,
                .is_change = true});
  }
  revocations_ = count;
  return {};
}

Result<void> ChangeRecorder::read_rows() {
  DUNLIN_ASSIGN(auto db,
                storage::Connection::open(tables_file_in(data_dir_), SQLITE_OPEN_READONLY));
  DUNLIN_ASSIGN(const series::Corrections all, series::read_corrections(db, "main"));
  DUNLIN_ASSIGN(const series::Metadata metadata, series::Metadata::read(db, "main"));
  DUNLIN_ASSIGN(const series::Replacements names, series::Replacements::read(db, "main"));
  std::map<std::string, std::string> devices;
  for (const series::Correction& each : all) {
    for (const std::string& node : each.nodes) {
      const std::string& present = names.present(node);
      const auto own = store_.states().find(TimelineStore::key_of_node(present));
      if (own != store_.states().end()) devices[node] = names.name_of(present, own->second.text);
    }
  }
  std::map<std::string, std::string> descriptions =
      corrections::all_in_plain_words(all, metadata, devices);
  DUNLIN_ASSIGN(auto select, db.prepare(R"sql(
SELECT id, time, CASE action WHEN 'undo' THEN 'undone' WHEN 'purge' THEN 'purged' ELSE 'made' END,
  iif(action IN ('undo', 'purge'), details, id), reason, requested_by
FROM fleet_corrections ORDER BY time DESC LIMIT ?)sql",
                                        TimelineStore::kChangesMax));
  DUNLIN_FOR_EACH_ROW(select) {
    const std::string id(select.text(3));
    if (id.find('.') != id.npos && !descriptions.contains(id)) continue;  // a further step
    store_.add({.time = select.integer(1),
                .kind = "correction",
                .action = std::string(select.text(2)),
                .subject = id,
                .detail = descriptions[id] + prefixed("; reason: ", std::string(select.text(4))),
                .requested_by = std::string(select.text(5)),
                .identity = "correction " + std::string(select.text(0)),
                .is_change = true});
  }
  DUNLIN_TRY(read_renames(db));
  return read_replacements(db);
}

// A node's first rename also writes its own name, one microsecond before the new one.
Result<void> ChangeRecorder::read_renames(storage::Connection& db) {
  DUNLIN_ASSIGN(auto select, db.prepare(R"sql(
SELECT * FROM (SELECT node, time, name, requested_by, lag(name) OVER own, lead(time) OVER own AS next
  FROM fleet_names WINDOW own AS (PARTITION BY node ORDER BY time)) WHERE next IS NOT time + 1)sql"));
  DUNLIN_FOR_EACH_ROW(select) {
    const std::string node(select.text(0));
    store_.add({.time = select.integer(1),
                .kind = "member",
                .action = "renamed",
                .node = node,
                .subject = std::string(select.text(2)),
                .detail = prefixed("from ", std::string(select.text(4))),
                .requested_by = std::string(select.text(3)),
                .identity = "name " + node + " " + std::to_string(select.integer(1)),
                .is_change = true});
  }
  return {};
}

// The state of a replacement has the new node as its text, and the time as its number.
Result<void> ChangeRecorder::read_replacements(storage::Connection& db) {
  const std::string prefix = "replacement ";
  // A new tables.db lacks rows until it has applied all logs.
  DUNLIN_ASSIGN(const std::int64_t building,
                db.query_integer("SELECT count(*) FROM dunlin_building"));
  if (building > 0) return {Errc::backpressure, "the tables are being built"};
  TimelineStore::States gone = store_.states_with(prefix);
  DUNLIN_ASSIGN(auto select, db.prepare("SELECT old_node, new_node, name, requested_by, time"
                                        " FROM fleet_replacements"));
  DUNLIN_FOR_EACH_ROW(select) {
    const std::string old_node(select.text(0)), new_node(select.text(1));
    gone.erase(prefix + old_node);
    store_.set(prefix + old_node, {select.integer(4), new_node});
    store_.add({.time = select.integer(4),
                .kind = "replacement",
                .action = "made",
                .node = new_node,
                .subject = old_node,
                .detail = std::string(select.text(2)),
                .requested_by = std::string(select.text(3)),
                .identity = prefix + old_node + " " + std::to_string(select.integer(4)),
                .is_change = true});
  }
  for (const auto& [key, state] : gone) {
    const std::string old_node = key.substr(prefix.size());
    const UtcMicros since = utc_now() - Duration(std::chrono::seconds(10)).count();
    const std::string user = tables::RecentAuthors::of_process().user_of([&](const auto& write) {
      return write.time >= since && write.replaced.find(old_node) != std::string::npos;
    });
    store_.erase(key);
    store_.add({.kind = "replacement",
                .action = "undone",
                .node = state.text,
                .subject = old_node,
                .requested_by = user,
                .is_change = true});
  }
  return {};
}

}  // namespace dunlin::gateway
