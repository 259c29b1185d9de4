#include "gateway/rules/past_episodes.h"

#include "common/api/read/result_stream.h"
#include "common/base/data_files.h"
#include "common/base/time/time_parser.h"
#include "common/base/time/wall_clock.h"
#include "common/query/output/format_table.h"
#include "gateway/renames/corrected_rules.h"
#include "gateway/rules/backtest.h"
#include "gateway/rules/query_rules.h"
#include "gateway/rules/saved_condition.h"
#include "gateway/rules/wording.h"

namespace dunlin::gateway {

namespace {

constexpr Duration kTestedByDefault = std::chrono::days(30);
constexpr std::chrono::milliseconds kTestTimeMax{25'000};
constexpr std::size_t kEpisodeRowsMax = 10'000;

struct TestedRule {
  std::string condition;
  std::vector<std::string> nodes = {};  // empty: all
};

Result<TestedRule> stored_rule(Controller& controller, const std::string& name) {
  Result<TestedRule> found = Error{Errc::not_found, "no rule is called " + name};
  const auto look = [&](const FleetView& view) {
    for (const fleet::Plan::ScopedRule& each : view.plan.rules) {
      if (each.rule.name != name) continue;
      TestedRule rule{each.rule.condition};
      for (const auto* devices : {&view.devices, &view.gateways}) {
        for (const auto& [node, device] : *devices) {
          if (each.scope != "fleet" && device.is_in(each.scope))
            rule.nodes.push_back(node.to_string());
        }
      }
      found = rule;
      if (each.scope != "fleet" && rule.nodes.empty())
        found = Error{Errc::not_found, "no device is in the scope " + each.scope};
    }
  };
  DUNLIN_TRY(controller.read_view(look, true));
  return found;
}

Result<UtcMicros> time_parameter(const http::Request& request, const char* name,
                                 UtcMicros fallback) {
  DUNLIN_ASSIGN(const UtcMicros time,
                parse_time_argument(request.parameter(name).value_or(std::to_string(fallback))));
  return std::clamp<UtcMicros>(time, 0, kLatestUtc);
}

// Keeps the newest rows. The first column is the time.
void keep_newest(SqlResult& table) {
  std::ranges::stable_sort(table.rows, [](const SqlValues& a, const SqlValues& b) {
    return std::get<std::int64_t>(a[0]) < std::get<std::int64_t>(b[0]);
  });
  if (table.rows.size() <= kEpisodeRowsMax) return;
  table.rows.erase(table.rows.begin(), table.rows.end() - kEpisodeRowsMax);
  table.truncated = true;
}

SqlResult no_episodes() {
  return {{"time", "sensor", "state", "value", "seconds", "began", "ended", "node", "tags",
           "subjects", "summary"},
          {}};
}

// A query reads what it likes, so only its present rows are known.
Result<SqlResult> present_alerts(query::Reader& reader, const TestedRule& rule,
                                 const http::Request& request, Wording& wording) {
  DUNLIN_ASSIGN(AlertRows rows, AlertRows::read(reader, rule.condition));
  const std::optional<expression::Hours> hours = rules::hours_of(rule.condition);
  if (hours && !hours->includes(utc_now())) rows.values.clear();
  if (rows.unmatched)
    return {Errc::not_found, "the condition matches no series; check its streams, fields and tags"};
  const auto [first, last] = request.query.equal_range("device");
  rules::Condition condition;
  condition.query = {rules::title_of(rule.condition), rows.streams};
  std::vector<Wording::Series> all;
  for (const auto& [id, values] : rows.values)
    all.push_back({condition, id.first.to_string(), rows.names[id.first], id.second});
  DUNLIN_TRY(wording.read_fields(all));
  SqlResult table = no_episodes();
  table.truncated = !rows.skipped.empty();
  for (std::size_t i = 0; const auto& [id, values] : rows.values) {
    const Wording::Series& series = all[i++];
    const auto is_it = [&](const auto& each) {
      return reader.catalog().present_name(each.second) == series.device ||
             each.second == series.node;
    };
    if ((!rule.nodes.empty() && std::ranges::count(rule.nodes, series.node) == 0) ||
        (first != last && std::none_of(first, last, is_it)) || wording.is_retired(series))
      continue;
    const SqlValue none;
    table.rows.push_back({utc_now(), wording.sensor(series), "firing", values, none, none, none,
                          series.node, id.second.empty() ? "{}" : id.second,
                          wording.subjects_json(series), wording.summary(series, values)});
  }
  return table;
}

// Replaces the name of the device in the last column by the sentence about the episode.
Result<void> summarise(SqlResult& table, const rules::Condition& condition, Wording& wording) {
  const auto text = [&table](const SqlValues& row, const char* column) {
    const auto place =
        std::ranges::find(table.columns, std::string(column)) - table.columns.begin();
    return std::get<std::string>(row[static_cast<std::size_t>(place)]);
  };
  std::vector<Wording::Series> all;
  for (const SqlValues& row : table.rows)
    all.push_back({condition, text(row, "node"), text(row, "summary"), text(row, "tags")});
  DUNLIN_TRY(wording.read_fields(all));
  for (std::size_t i = 0; SqlValues& row : table.rows) {
    const std::string state = text(row, "state");
    const Wording::Series& series = all[i++];
    const auto tense = state == "firing" ? Wording::Tense::fires : Wording::Tense::fired;
    row.back() =
        state == "no limit" ? SqlValue() : wording.summary(series, text(row, "value"), tense);
  }
  return {};
}

Result<SqlResult> episodes_of(query::Reader& reader, const rules::Selection& selection,
                              const LimitTables& limits, Wording& wording) {
  SqlResult table = no_episodes();
  const auto add = [&](const rules::SeriesId& series, const std::string& device,
                       const PastEpisode& episode) {
    const std::string& key = series.key;
    const char* const state = episode.began == 0   ? "no limit"
                              : episode.ended == 0 ? "firing"
                                                   : "ended";
    const UtcMicros end = episode.ended == 0 ? selection.to : episode.ended;
    const auto known = [](UtcMicros time) { return time == 0 ? SqlValue() : SqlValue(time); };
    const Wording::Series named{selection.condition, series.node, device, key};
    table.rows.push_back(
        {episode.fired, wording.sensor(named), state, episode.value,
         episode.began == 0 ? SqlValue() : SqlValue((end - episode.fired) / 1'000'000),
         known(episode.began), known(episode.ended), series.node, key.empty() ? "{}" : key,
         wording.subjects_json(named), device});
    if (table.rows.size() > 2 * kEpisodeRowsMax) keep_newest(table);
  };
  const Result<bool> done = backtest(reader, selection, limits, add);
  if (!done.ok() && done.error().code == Errc::timeout)
    return {Errc::timeout, "the test took too long; choose a shorter time or one device"};
  DUNLIN_TRY(done);
  if (!*done)
    return {Errc::not_found,
            "the condition matches no reading of that time; check its streams, fields and tags"};
  keep_newest(table);
  DUNLIN_TRY(summarise(table, selection.condition, wording));
  return table;
}

}  // namespace

PastEpisodes::PastEpisodes(feature::Context& context)
    : data_dir_(context.config().database.data_dir),
      alone_(!context.node().broker().configured),
      controller_(*context.find<Controller>()),
      queries_(context.log_path(), context.stopping(),
               {.readers_max = 2, .readers_for_charts = 0}) {
  queries_.watch_completeness(context.node(), Role::gateway);
}

http::Response PastEpisodes::answer(const http::Request& request) {
  const auto work = [this, request](query::Reader& reader, http::Deferred& out,
                                    const std::stop_token& stop) {
    const node::AssessAnswer assess = queries_.begin_assessment(reader);
    bool is_query = false;
    const Result<SqlResult> table = find(reader, request, is_query);
    if (!table.ok()) {
      Error error = table.error();
      // The condition may match nothing because the readings are withheld or have expired.
      if (error.code == Errc::not_found && !reader.read_set().empty()) {
        if (const auto completeness = assess()) error.context += ". " + completeness->note();
      }
      return out.fail(http::problem(error));
    }
    if (is_query) {
      std::string body = query::format_json(*table);
      const auto completeness = assess();
      body.insert(
          body.rfind('}'),
          ",\"now\":true" + (completeness ? ",\"completeness\":" + completeness->to_json() : ""));
      out.begin({});
      return out.end(body + "\n");
    }
    api::ResultStream result(query::RowWriter::Format::json, out, stop);
    result.set_completeness(assess);
    result.rows().begin(table->columns);
    result.finish(result.rows().add_all(*table), table->truncated);
  };
  return queries_.submit(api::QueryPool::Kind::other, work);
}

Result<SqlResult> PastEpisodes::find(query::Reader& reader, const http::Request& request,
                                     bool& is_query) const {
  const std::optional<std::string> name = request.parameter("rule");
  if (name.has_value() == request.parameter("condition").has_value())
    return {Errc::invalid_argument, "name either a condition or a rule"};
  TestedRule rule{request.parameter("condition").value_or("")};
  if (name) {
    DUNLIN_ASSIGN(rule, stored_rule(controller_, *name));
    reader.run_saved_sql();
  } else {
    const std::string zone = request.parameter("timezone").value_or("");
    DUNLIN_ASSIGN(rule.condition, rules::condition_to_save(reader, rule.condition, zone));
  }
  Wording wording(log_file_in(data_dir_), alone_);
  DUNLIN_TRY(wording.read_metadata());
  is_query = rules::is_query(rule.condition);
  if (is_query) return present_alerts(reader, rule, request, wording);
  DUNLIN_ASSIGN(const auto corrections, series::CorrectionWatch(log_file_in(data_dir_)).get());
  DUNLIN_ASSIGN(const rules::Condition condition, present_condition(rule.condition, *corrections));
  const LimitTables limits = LimitTables::read(data_dir_, condition);
  if (!limits.error().empty()) return {Errc::invalid_argument, limits.error()};
  rules::Selection selection{.condition = condition, .nodes = rule.nodes, .time_max = kTestTimeMax};
  const UtcMicros now = utc_now();
  DUNLIN_ASSIGN(selection.to, time_parameter(request, "to", now));
  selection.to = std::min(selection.to, now);
  DUNLIN_ASSIGN(selection.from,
                time_parameter(request, "from", selection.to - kTestedByDefault.count()));
  if (selection.from >= selection.to) return {Errc::invalid_argument, "from must be before to"};
  for (auto [each, end] = request.query.equal_range("device"); each != end; ++each)
    selection.names.push_back(each->second);
  return episodes_of(reader, selection, limits, wording);
}

}  // namespace dunlin::gateway
