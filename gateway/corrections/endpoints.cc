#include "gateway/corrections/endpoints.h"

#include <mutex>
#include <nlohmann/json.hpp>

#include "common/api/read/queries.h"
#include "common/api/request_body.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/limits.h"
#include "common/core/log/points.h"
#include "common/fleet/fleet_tables.h"
#include "common/node/peer_state.h"
#include "common/query/sql/samples_table.h"
#include "common/series/cursor.h"
#include "gateway/corrections/attachment.h"
#include "gateway/corrections/dependents.h"
#include "gateway/corrections/exchanges.h"
#include "gateway/corrections/plain_words.h"
#include "gateway/corrections/rename_check.h"
#include "gateway/corrections/statement.h"
#include "gateway/corrections/undo.h"
#include "gateway/feature.h"
#include "gateway/rules/alerts.h"

namespace dunlin::gateway {

namespace {

using api::Body;
using api::Queries;
using api::QueryPool;
using nlohmann::json;
using series::Correction;

constexpr std::size_t kReasonBytesMax = 1000;
// The time grows even if this machine's clock is behind, because corrections apply in its order.
constexpr const char* kInsertCorrection =
    "INSERT INTO fleet_corrections(id, time, action, streams, details, reason, readings)"
    " SELECT ?1, max(?2, ifnull(max(time), 0) + 1), ?3, ?4, ?5, ?6, ?7 FROM fleet_corrections";
// Inserts several corrections in one transaction. Each one is a JSON array of id, action, streams,
// details and readings.
constexpr const char* kInsertCorrections =
    "INSERT INTO fleet_corrections(id, time, action, streams, details, reason, readings)"
    " SELECT json_extract(value, '$[0]'),"
    " key + max(?1, (SELECT ifnull(max(time), 0) + 1 FROM fleet_corrections)),"
    " json_extract(value, '$[1]'), json_extract(value, '$[2]'), json_extract(value, '$[3]'), ?2,"
    " json_extract(value, '$[4]') FROM json_each(?3)";

std::string json_text(const json& value) {
  return value.dump(-1, ' ', false, json::error_handler_t::replace);
}

void end_with(http::Deferred& out, http::Response response) {
  if (response.status != 200) return out.fail(std::move(response));
  std::string body = std::exchange(response.body, {});
  out.begin(std::move(response));
  out.end(std::move(body));
}

Result<corrections::Preview> prepare_correction(query::Reader& reader,
                                                const CorrectionWriter& writer,
                                                corrections::CorrectionRequest request) {
  if (request.correction.reason.size() > kReasonBytesMax)
    return {Errc::invalid_argument, "a reason has at most 1,000 bytes"};
  std::map<NodeId, UtcMicros> away_since;
  if (writer.node != nullptr) {
    // The skew is measured over the network, so only a clear one counts.
    constexpr Duration kClear = std::chrono::seconds(2);
    const node::NodeReport report = writer.node->report();
    if (!report.now.plausible())
      return {Errc::invalid_argument,
              "this node's clock is not set, so it cannot tell which readings were written before "
              "a correction"};
    for (const replication::NodeStatus& node : report.nodes) {
      if (node.skew && std::chrono::abs(*node.skew) > kClear)
        request.correction.lags[node.node.to_string()] = -node.skew->count();
      if (node::is_awaited(node, report) && node::is_away(node))
        away_since[node.node] = node.last_seen;
    }
  }
  request.correction.time = utc_now();
  DUNLIN_ASSIGN(corrections::Preview preview,
                corrections::preview_correction(reader, std::move(request)));
  // The clock of an absent device may go wrong, and be right again before the device returns.
  for (const auto& [id, since] : away_since) {
    if (preview.writers.contains(id) && preview.correction.time_max > since)
      preview.wrong_clocks.insert(preview.writers.at(id));
  }
  return preview;
}

Result<MadeCorrection> record_correction(const CorrectionWriter& writer,
                                         corrections::Preview preview, bool dry_run) {
  Correction& correction = preview.correction;
  const std::string id = new_id(correction.time);
  const SqlValues values{id,
                         correction.time,
                         std::string(correction.action_name()),
                         json_text(correction.streams),
                         correction.details(),
                         correction.reason,
                         static_cast<std::int64_t>(preview.readings)};
  const auto explained = [](Error error) {
    if (error.code == Errc::too_large)
      error.context = "the correction names too many streams or tags for one record; make several";
    return error;
  };
  if (dry_run) {
    const Result<SqlResult> tried =
        writer.tables.dry_run_as(writer.user, kInsertCorrection, values);
    if (!tried.ok()) return explained(tried.error());
    return MadeCorrection{std::move(preview)};
  }
  const Result<SharedTables::Written> written =
      writer.tables.write_as(writer.user, kInsertCorrection, values);
  if (!written.ok()) return explained(written.error());
  correction.id = id;
  return MadeCorrection{std::move(preview), *written};
}

// Returns whether a correction of tags gives two series of one device the same tags.
Result<bool> joins_series(series::Snapshot& context, const series::Catalog::Stream& stream,
                          const Correction& correction) {
  std::map<std::size_t, std::size_t> sources;  // the hash of the old tags by that of the new series
  bool joins = false;
  series::Selector all{.time_min = correction.time_min, .time_max = correction.time_max};
  all.label = [&](const series::SeriesName& series) -> Result<std::optional<std::string>> {
    DUNLIN_ASSIGN(Tags tags, tags_from_json(series.tags));
    if (matches(tags, correction.tags)) {
      for (const Correction::Assignment& each : correction.set) {
        const std::string& key = correction.column(each.column)->declared;
        std::erase_if(tags, [&key](const auto& tag) { return tag.first == key; });
        if (!each.value.empty()) tags.emplace_back(key, each.value);
      }
    }
    std::ranges::sort(tags);
    const std::hash<std::string_view> hash;
    const auto known =
        sources.emplace(hash(std::string(series.node) + tags_json(tags)), hash(series.tags));
    joins = joins || known.first->second != hash(series.tags);
    return {std::nullopt};
  };
  series::SeriesCursor cursor(context, all, {&stream, {}},
                              {.order = series::SeriesCursor::Order::any});
  DUNLIN_TRY(cursor.read_all());
  return joins;
}

// Returns whether a correction joins fields, or streams or series of points. Other readings never
// replace each other.
Result<bool> may_hide_values(series::Snapshot& context, const Correction& correction) {
  const bool of_streams = correction.action == Correction::Action::rename_stream;
  std::set<std::string> names(correction.streams.begin(), correction.streams.end());
  if (of_streams) names.insert(correction.new_name);
  int with_points = 0;
  for (const std::string& name : names) {
    const auto stream = context.catalog->streams().find(name);
    if (stream == context.catalog->streams().end()) continue;
    const auto has = [&stream](std::string_view column) {
      return std::ranges::count(stream->second.columns, column, &series::Catalog::Column::name) > 0;
    };
    if (correction.action == Correction::Action::rename_field && has(correction.new_name))
      return true;
    if (!has(kDatabaseTag)) continue;
    with_points += 1;
    if (!correction.sets_tags()) continue;
    DUNLIN_ASSIGN(const bool joins, joins_series(context, stream->second, correction));
    if (joins) return true;
  }
  return of_streams && with_points > 1;
}

// Returns "" if there is nothing to warn of. Call it before the correction is recorded.
std::string correction_warning(query::Reader& reader, const corrections::Preview& preview) {
  std::string text = clocks_warning({&preview, 1});
  if (!preview.correction.is_standing() && !preview.correction.sets_tags()) return text;
  const Result<std::string> broken = breakage_warning(reader, preview.correction);
  if (broken.ok() && !broken->empty()) text += (text.empty() ? "" : " ") + *broken;
  bool hides = true;
  const Result<void> checked =
      reader.scan(std::chrono::seconds(5), [&](series::Snapshot& context) -> Result<void> {
        DUNLIN_ASSIGN(hides, may_hide_values(context, preview.correction));
        return {};
      });
  if (!hides) return text;
  return text + (text.empty() ? "" : " ") + (checked.ok() ? "This joins" : "This may join") +
         " two histories. Where both have a value with the same tags and time, one replaces the "
         "other.";
}

// Returns correction_warning(), after a sentence about the alerts that a rename may change. Fails
// with `needs_confirmation` if there are any, unless `may_change_alerts` is set.
Result<std::string> checked_warning(query::Reader& reader, const CorrectionWriter& writer,
                                    const corrections::Preview& preview, bool may_change_alerts) {
  DUNLIN_ASSIGN(const Unfollowed found, writer.check_rename(reader, preview.correction));
  if (!may_change_alerts) DUNLIN_TRY(found.require_none());
  const std::string warning = correction_warning(reader, preview);
  return found.empty() ? warning : found.text() + (warning.empty() ? "." : ". ") + warning;
}

json describe(const corrections::Preview& preview, const std::string& warning) {
  return {{"id", preview.correction.id.empty() ? json() : json(preview.correction.id)},
          {"description", preview.correction.describe()},
          {"readings", preview.readings},
          {"rolled_up_hours", preview.summarised_hours},
          {"counted_all", preview.counted_all},
          {"warning", warning.empty() ? json() : json(warning)}};
}

void read_entries(Body& body, Correction& out) {
  const json entries = body.take("entries");
  body.require(entries.is_null() || (entries.is_array() && !entries.empty()),
               "entries is a list that is not empty");
  for (const json& each : entries.is_array() ? entries : json::array()) {
    const auto number = [&each](const char* key) {
      return each.contains(key) && each[key].is_number_unsigned() ? each[key].get<Seq>() : 0;
    };
    const Result<LogId> log = LogId::from_string(
        each.contains("log") && each["log"].is_string() ? each["log"].get<std::string>() : "");
    const Interval range{number("first"), number("last")};
    const bool valid =
        log.ok() && range.first > 0 && range.first <= range.last && range.last <= kSeqMax;
    body.require(valid, R"(each of the entries is {"log": text, "first": N, "last": N})");
    if (valid) out.entries[*log].insert(range);
  }
}

Result<json> post_correction(query::Reader& reader, const CorrectionWriter& writer,
                             const http::Request& request) {
  using Texts = std::vector<std::string>;
  Body body(request);
  const auto action = Correction::action_of(body.get<std::string>("action"));
  body.require(action.has_value(),
               "action is delete, update, rename_tag, rename_field or rename_stream");
  // An empty selection would select everything, and mostly comes from an unset variable.
  const json given = parse_json(request.body);
  for (const std::string key : {"devices", "tags", "where"}) {
    const bool blank = given.contains(key) &&
                       (given[key] == "" || (given[key].is_structured() && given[key].empty()));
    body.require(!blank, key + " is empty; leave it out to select all readings");
  }
  Correction correction{.reason = body.get<std::string>("reason", ""),
                        .action = action.value_or(Correction::Action::unknown),
                        .streams = body.get<Texts>("streams"),
                        .nodes = body.get<Texts>("devices", Texts()),
                        .condition = body.get<std::string>("where", ""),
                        .old_name = body.get<std::string>("old_name", ""),
                        .new_name = body.get<std::string>("new_name", "")};
  using TagValues = std::map<std::string, Texts>;
  using Assignments = std::map<std::string, std::string>;
  for (auto& [key, values] : body.get<TagValues>("tags", TagValues()))
    correction.tags.push_back({key, std::move(values)});
  for (auto& [column, value] : body.get<Assignments>("set", Assignments()))
    correction.set.push_back({column, std::move(value)});
  for (const bool end : {false, true}) {
    const json time = body.take(end ? "to" : "from");
    const bool valid = time.is_number_integer() && std::fabs(time.get<double>()) < 9e18;
    body.require(valid || time.is_null(), "from and to are microseconds since 1970");
    if (valid)
      (end ? correction.time_max : correction.time_min) = time.get<UtcMicros>() - (end ? 1 : 0);
  }
  read_entries(body, correction);
  const bool dry_run = body.get<bool>("dry_run", false);
  const bool confirm = body.get<bool>("confirm", false);
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const corrections::Preview preview,
                prepare_correction(reader, writer, {std::move(correction)}));
  DUNLIN_ASSIGN(const std::string warning,
                checked_warning(reader, writer, preview, dry_run || confirm));
  DUNLIN_ASSIGN(const MadeCorrection made, record_correction(writer, preview, dry_run));
  return describe(made.preview, warning);
}

corrections::SensorName sensor_in(Body& body, const std::string& member) {
  using TagMap = std::map<std::string, std::string>;
  Body named(http::Request{.body = json_text(body.take(member))});
  corrections::SensorName out{named.get<std::string>("stream"), named.get<std::string>("device")};
  for (const auto& [key, value] : named.get<TagMap>("tags", TagMap())) {
    if (!value.empty()) out.tags.emplace_back(key, value);
  }
  body.require(named.check().ok(),
               member + R"( is {"stream": text, "device": text, "tags": {...}})");
  return out;
}

// Gives a sensor the name and the room of its history, unless it has its own.
Result<void> pass_on_name(query::Reader& reader, const corrections::AttachmentRequest& attached,
                          const CorrectionWriter& writer) {
  series::Metadata before;
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, [&](series::Snapshot& context) {
    before = *context.metadata;
    return Result<void>();
  }));
  const corrections::SensorName &from = attached.history, &to = attached.sensor;
  const series::Metadata::Sensor old = before.sensor(from.stream, from.device, from.tags),
                                 own = before.sensor(to.stream, to.device, to.tags);
  const series::Metadata::Key key{to.stream, "", to.device, to.tags};
  series::Metadata::Row row =
      before.rows().contains(key) ? before.rows().at(key) : series::Metadata::Row();
  const bool names = own.label.empty() && !old.label.empty(),
             places = own.room.empty() && !old.room.empty();
  if (names) row.label = old.label;
  if (places) row.unit = old.room;
  if (!names && !places) return {};
  return fleet::PlanWriter{writer.tables, writer.user, utc_now()}.put_metadata(before, key, row);
}

json describe(const corrections::Attachment& plan, const json& id) {
  return {{"id", id},
          {"first", plan.times.first},
          {"last", plan.times.last},
          {"fields", plan.fields},
          {"rolled_up_hours", 0},
          {"warning", nullptr},
          {"overlap_from", plan.overlap ? json(*plan.overlap) : json()}};
}

// Copies a history from another stream, as an import.
Result<json> attach_copy(feature::Appender& appender, query::Reader& reader,
                         const CorrectionWriter& writer,
                         const corrections::AttachmentRequest& wanted, bool dry_run) {
  // The plan of a second request must see the first one's copy, and so refuse to repeat it.
  static std::mutex copying;
  std::unique_lock lock(copying, std::defer_lock);
  if (!dry_run && !lock.try_lock())
    return Error{Errc::backpressure, "another history is being attached; try again", "busy"};
  if (!dry_run) DUNLIN_TRY(appender.flush());
  DUNLIN_ASSIGN(const corrections::Attachment plan, corrections::plan_attachment(reader, wanted));
  const std::string id = new_id(utc_now());
  json answer = describe(plan, dry_run ? json() : json(id));
  // This pass also finds the values that do not fit, before any is stored.
  std::uint64_t readings = 0;
  DUNLIN_TRY(corrections::copy_history(reader, wanted, plan, [&](const Rows& rows) {
    readings += rows.size();
    return Result<void>();
  }));
  answer["readings"] = readings;
  // Only a node that may make corrections can undo the copy.
  DUNLIN_TRY(writer.tables.dry_run_as(writer.user, kInsertCorrection,
                                      {id, utc_now(), "delete", "[]", "{}", "", SqlValue()}));
  if (dry_run) return answer;
  DUNLIN_TRY(pass_on_name(reader, wanted, writer));
  Result<void> copied =
      corrections::copy_history(reader, wanted, plan, [&](Rows rows) -> Result<void> {
        DUNLIN_TRY(appender.append({.schema = plan.schema,
                                    .rows = std::move(rows),
                                    .import = number_from<std::int64_t>(id, 16).value_or(0),
                                    .flushes = true}));
        return {};
      });
  if (copied.ok()) copied = appender.flush();
  if (copied.ok()) return answer;
  Error error = copied.error();
  error.context += "; the import " + id + " may have a part of the history, so attach it again";
  return error;
}

// Gives a history in the sensor's stream the sensor's tags and fields.
Result<json> attach_by_corrections(query::Reader& reader, const CorrectionWriter& writer,
                                   corrections::AttachmentRequest wanted, const std::string& reason,
                                   bool dry_run) {
  const std::string id = new_id(utc_now());
  json rows, answer;
  const auto prepare = [&](bool whole_hours) -> Result<void> {
    wanted.whole_hours = whole_hours;
    DUNLIN_ASSIGN(const corrections::Attachment plan, corrections::plan_attachment(reader, wanted));
    rows = json::array();
    answer = describe(plan, dry_run ? json() : json(id + ".1"));
    for (const corrections::CorrectionRequest& each : plan.steps) {
      DUNLIN_ASSIGN(const corrections::Preview step, prepare_correction(reader, writer, each));
      const Correction& made = step.correction;
      answer["readings"] = step.readings;
      answer["rolled_up_hours"] = step.summarised_hours;
      DUNLIN_ASSIGN(const std::string broken, breakage_warning(reader, made));
      if (!broken.empty()) answer["warning"] = broken;
      rows.push_back({id + "." + std::to_string(rows.size() + 1), made.action_name(),
                      json_text(made.streams), made.details(), step.readings});
    }
    rows[0][4] = answer["readings"];  // lists show the first step for all
    return {};
  };
  Result<void> prepared = prepare(false);
  if (!prepared.ok() && prepared.error().reason == "retention") prepared = prepare(true);
  if (!prepared.ok() && prepared.error().reason == "retention") {
    return Error{Errc::invalid_argument,
                 "a part of the history has only rollups or summaries, which cannot follow this "
                 "change; if a field's name differs, first use `dunlin stream rename --field`",
                 "retention"};
  }
  DUNLIN_TRY(prepared);
  const SqlValues values{utc_now(), reason, json_text(rows)};
  DUNLIN_TRY(writer.tables.dry_run_as(writer.user, kInsertCorrections, values));
  if (dry_run) return answer;
  DUNLIN_TRY(pass_on_name(reader, wanted, writer));
  DUNLIN_TRY(writer.tables.write_as(writer.user, kInsertCorrections, values));
  return answer;
}

Result<json> attach_history(Context& context, query::Reader& reader, const CorrectionWriter& writer,
                            const http::Request& request) {
  using Fields = std::map<std::string, std::string>;
  Body body(request);
  const corrections::AttachmentRequest wanted{sensor_in(body, "sensor"), sensor_in(body, "history"),
                                              body.get<Fields>("fields", Fields()),
                                              context.database().node_id()};
  const auto reason = body.get<std::string>("reason", "");
  const bool dry_run = body.get<bool>("dry_run", false);
  body.require(reason.size() <= kReasonBytesMax, "a reason has at most 1,000 bytes");
  DUNLIN_TRY(body.check());
  return wanted.copies() ? attach_copy(*context.appender, reader, writer, wanted, dry_run)
                         : attach_by_corrections(reader, writer, wanted, reason, dry_run);
}

// Deletes the readings of an import, such as an attached copy.
Result<json> undo_import(query::Reader& reader, const CorrectionWriter& writer,
                         const std::string& id, const std::string& reason) {
  Result<Correction> deletion =
      corrections::deletion_of_import(reader, number_from<std::int64_t>(id, 16).value_or(0));
  if (!deletion.ok() && deletion.error().code == Errc::not_found)
    return {Errc::not_found, "there is no correction " + id};
  DUNLIN_TRY(deletion);
  deletion->reason = reason.empty() ? "undo an import" : reason;
  DUNLIN_ASSIGN(const MadeCorrection made,
                make_correction(reader, writer, {*std::move(deletion)}, false));
  return json{{"id", id}, {"description", made.preview.correction.describe()}};
}

Result<series::Corrections> corrections_of(query::Reader& reader) {
  series::Corrections all;
  DUNLIN_TRY(
      reader.scan(query::QueryLimits().time_max, [&all](series::Snapshot& context) -> Result<void> {
        all = context.catalog->corrections();
        return {};
      }));
  return all;
}

// Undoes or purges a correction.
Result<json> settle_correction(const std::string& action, query::Reader& reader,
                               const CorrectionWriter& writer, const http::Request& request) {
  Body body(request);
  const auto id = body.get<std::string>("id");
  const bool confirm = action == "undo" && body.get<bool>("confirm", false);
  const auto reason = body.get<std::string>("reason", "");
  body.require(reason.size() <= kReasonBytesMax, "a reason has at most 1,000 bytes");
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const series::Corrections all, corrections_of(reader));
  const auto found = std::ranges::find(all, id, &Correction::id);
  if (found == all.end() && action == "undo") return undo_import(reader, writer, id, reason);
  if (found == all.end()) return {Errc::not_found, "there is no correction " + id};
  if (found->purged)
    return {Errc::invalid_argument, "the correction was purged, so its readings are gone"};
  if (found->undone)
    return Error{Errc::invalid_argument, "the correction was undone already", "undone_already"};
  if (action == "purge" && (found->action != Correction::Action::remove || found->attaches()))
    return {Errc::invalid_argument, "only a deletion can be purged"};
  const UtcMicros now = utc_now();
  const std::string settlement = new_id(now);
  json rows = json::array();
  series::Corrections settled;
  for (const Correction& step : all) {
    if (!step.belongs_with(*found)) continue;
    if (const Correction* const later = corrections::dependent_of(step, all);
        later && action == "undo") {
      return {Errc::invalid_argument, "a later correction (" + corrections::in_plain_words(*later) +
                                          ") selects by what this one has changed; undo that one "
                                          "first, or change it back with a new correction"};
    }
    if (action == "undo") DUNLIN_TRY(corrections::check_undo(reader, step.id));
    settled.push_back(step);
    rows.push_back({settlement + (step.attaches() ? "." + std::to_string(settled.size()) : ""),
                    action, "[]", step.id, nullptr});
  }
  if (action == "undo" && !confirm) {
    Correction undone = *found;
    undone.undone = true;
    DUNLIN_ASSIGN(const Unfollowed unfollowed, writer.check_rename(reader, std::move(undone)));
    DUNLIN_TRY(unfollowed.require_none());
  }
  DUNLIN_TRY(
      writer.tables.write_as(writer.user, kInsertCorrections, {now, reason, json_text(rows)}));
  return json{{"id", id}, {"description", series::describe_all(settled).begin()->second}};
}

Result<query::Table> list_corrections(query::Reader& reader) {
  DUNLIN_ASSIGN(const series::Corrections all, corrections_of(reader));
  query::Table out{{"id", "time", "state", "description", "readings", "requested_by", "reason",
                    "settled_time", "settled_by", "settled_reason"},
                   {}};
  if (all.empty()) return out;
  DUNLIN_ASSIGN(const query::Table rows,
                reader.query(R"sql(
SELECT c.id, c.readings, s.time, s.requested_by, s.reason FROM fleet_corrections c LEFT JOIN
  (SELECT details, min(time) AS time, requested_by, reason FROM fleet_corrections
   WHERE action IN ('undo', 'purge') GROUP BY details) s ON s.details = c.id)sql",
                             {}, {.rows_max = 1'000'000, .bytes_max = 64 << 20}));
  std::map<SqlValue, SqlValues> by_id;
  for (const SqlValues& row : rows.rows) by_id[row[0]] = row;
  const std::map<std::string, std::string> descriptions = series::describe_all(all);
  for (const Correction& each : all) {
    if (!descriptions.contains(each.id)) continue;
    SqlValues& row = by_id[each.id];
    row.resize(5);
    const std::string state = each.purged                                  ? "purged"
                              : each.undone                                ? "undone"
                              : each.action == Correction::Action::unknown ? "broken"
                                                                           : "active";
    out.rows.push_back({each.id, each.time, state, descriptions.at(each.id), row[1],
                        each.requested_by, each.reason, row[2], row[3], row[4]});
  }
  return out;
}

std::string first_and_more(const std::set<std::string>& names) {
  return *names.begin() +
         (names.size() > 1 ? " and " + std::to_string(names.size() - 1) + " more" : "");
}

// Answers a write that the shared tables have `refused`. If the statement names a stream, makes a
// correction of it.
http::Response correct_by_sql(Queries& queries, CorrectionWriter writer, tables::SqlRequest write,
                              http::Response refused) {
  const auto respond = [writer = std::move(writer), write = std::move(write),
                        refused = std::move(refused)](query::Reader& reader) -> http::Response {
    Result<std::optional<corrections::CorrectionRequest>> request =
        corrections::correction_in_sql(reader, write.sql, write.values);
    if (!request.ok()) return http::problem(request.error());
    if (!*request) return refused;
    (*request)->correction.reason = write.reason;
    const Result<corrections::Preview> prepared =
        prepare_correction(reader, writer, **std::move(request));
    if (!prepared.ok()) return plan_problem(prepared.error());
    Result<std::string> warning =
        checked_warning(reader, writer, *prepared, write.dry_run || write.confirm);
    if (!warning.ok()) return plan_problem(warning.error());
    for (const auto& each : corrections::warnings_of_zones(write.sql, write.values, write.zone))
      *warning += (warning->empty() ? "" : " ") + each.text;
    const Result<MadeCorrection> made = record_correction(writer, *prepared, write.dry_run);
    if (!made.ok()) return plan_problem(made.error());
    const corrections::Preview& preview = made->preview;
    json answer{{"changed", preview.readings}, {"entry", made->written.entry},
                {"columns", json::array()},    {"rows", json::array()},
                {"truncated", false},          {"correction", describe(preview, *warning)}};
    if (write.dry_run) {
      answer["columns"] = {"table", "key", "change"};
      answer["rows"].push_back({preview.correction.streams.front(),
                                "readings: " + std::to_string(preview.readings),
                                preview.correction.describe()});
      return {.body = json_text(answer) + "\n"};
    }
    return tables::answer_written(writer.tables, write, made->written, json_text(answer) + "\n");
  };
  return queries.submit(QueryPool::Kind::other,
                        [respond](query::Reader& reader, http::Deferred& out,
                                  const std::stop_token&) { end_with(out, respond(reader)); });
}

void add_correction_endpoints(Context& context) {
  using Handle =
      std::function<Result<json>(query::Reader&, const CorrectionWriter&, const http::Request&)>;
  Queries& queries = api_of(context).queries();
  const auto writer_for = [&context](const std::string& user) {
    const auto check = [&context](query::Reader& reader, Correction change) {
      return check_rename(reader, *context.find<Alerts>(), context.config().database.data_dir,
                          std::move(change));
    };
    return CorrectionWriter{*context.tables(), user, &context.node(), check};
  };
  const auto posts = [&](const char* path, const Handle& handle) {
    const auto handler = [&queries, writer_for, handle](const http::Request& request) {
      return queries.submit(
          QueryPool::Kind::other,
          [handle, writer = writer_for(request.user), asked = http::Request{.body = request.body}](
              query::Reader& reader, http::Deferred& out, const std::stop_token&) {
            const Result<json> answer = handle(reader, writer, asked);
            end_with(out, answer.ok() ? http::Response{.body = json_text(*answer) + "\n"}
                                      : plan_problem(answer.error()));
          });
    };
    context.route("POST", path, Permission::write, handler);
  };
  posts("/v1/corrections", post_correction);
  posts("/v1/sensors/attach", std::bind_front(attach_history, std::ref(context)));
  posts("/v1/exchanges", post_exchange);
  posts("/v1/corrections/undo", std::bind_front(settle_correction, "undo"));
  posts("/v1/corrections/purge", std::bind_front(settle_correction, "purge"));
  context.route("GET", "/v1/corrections", Permission::read,
                [&queries](const http::Request&) { return queries.answer(list_corrections); });
  queries.on_correction([&queries, writer_for](const tables::SqlRequest& write,
                                               const std::string& user, http::Response refused) {
    return correct_by_sql(queries, writer_for(user), write, std::move(refused));
  });
}

}  // namespace

std::string clocks_warning(std::span<const corrections::Preview> previews) {
  std::set<std::string> clocks;
  for (const corrections::Preview& preview : previews)
    clocks.insert(preview.wrong_clocks.begin(), preview.wrong_clocks.end());
  if (clocks.empty()) return "";
  return "The clock of " + first_and_more(clocks) +
         " was wrong or cannot be checked now, so this may miss readings that have not arrived "
         "yet. Check them later.";
}

Result<MadeCorrection> make_correction(query::Reader& reader, const CorrectionWriter& writer,
                                       corrections::CorrectionRequest request, bool dry_run) {
  DUNLIN_ASSIGN(corrections::Preview preview,
                prepare_correction(reader, writer, std::move(request)));
  return record_correction(writer, std::move(preview), dry_run);
}

Feature corrections_feature(config::Table&) {
  return {.start = [](Context& context) -> Result<void> {
    add_correction_endpoints(context);
    return {};
  }};
}

}  // namespace dunlin::gateway
