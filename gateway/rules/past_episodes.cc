#include "gateway/rules/past_episodes.h"

#include "common/base/time_parser.h"
#include "common/base/wall_clock.h"
#include "common/ingest/formats/format_table.h"
#include "common/rules/replay.h"
#include "gateway/rules/message.h"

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
    for (const manage::Plan::ScopedRule& each : view.plan.rules) {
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

Result<SqlResult> episodes_of(query::Reader& reader, const manage::ReplayRequest& request) {
  SqlResult table{{"time", "sensor", "state", "value", "seconds", "began", "ended", "node", "tags"},
                  {}};
  const auto add = [&](const manage::StoredSeries& series, const char* state,
                       const manage::PastEpisode& episode) {
    const std::string key = manage::series_key(series.tags);
    const UtcMicros end = episode.ended == 0 ? request.to : episode.ended;
    const auto known = [](UtcMicros time) { return time == 0 ? SqlValue() : SqlValue(time); };
    table.rows.push_back(
        {episode.fired, sensor_name(series.device, key), state, episode.value,
         episode.began == 0 ? SqlValue() : SqlValue((end - episode.fired) / 1'000'000),
         known(episode.began), known(episode.ended), series.node, key.empty() ? "{}" : key});
    if (table.rows.size() > 2 * kEpisodeRowsMax) keep_newest(table);
  };
  bool matches = false;
  const manage::ReplayListener listener{
      .on_episode =
          [&](const manage::StoredSeries& series, const manage::PastEpisode& episode) {
            add(series, episode.ended == 0 ? "firing" : "ended", episode);
          },
      .on_series =
          [&](const manage::StoredSeries& series) {
            matches = true;
            if (series.verdict == manage::Verdict::no_limit)
              add(series, "no limit", {.fired = *series.watch.newest()});
          }};
  const Result<void> done = manage::replay(reader, request, listener);
  if (!done.ok() && done.error().code == Errc::timeout)
    return {Errc::timeout, "the test took too long; choose a shorter time or one device"};
  DUNLIN_TRY(done);
  if (!matches)
    return {Errc::not_found,
            "the condition matches no reading of that time; check its streams, fields and tags"};
  keep_newest(table);
  return table;
}

}  // namespace

PastEpisodes::PastEpisodes(std::string log_path, std::string data_dir, Controller& controller,
                           std::stop_token stop)
    : data_dir_(std::move(data_dir)),
      controller_(controller),
      pool_(std::move(log_path), {.readers_max = 2, .readers_for_charts = 0}, std::move(stop)) {}

http::Response PastEpisodes::answer(const http::Request& request) {
  return pool_.submit(
      api::QueryPool::Kind::other,
      [this, request](query::Reader& reader, http::Deferred& out, const std::stop_token&) {
        const Result<SqlResult> table = find(reader, request);
        if (!table.ok()) return out.fail(http::problem(table.error()));
        out.begin({});
        out.end(query::format_json(*table) + "\n");
      });
}

Result<SqlResult> PastEpisodes::find(query::Reader& reader, const http::Request& request) const {
  for (const auto& [name, value] : request.query) {
    if (name != "condition" && name != "rule" && name != "device" && name != "from" && name != "to")
      return {Errc::invalid_argument, "unknown parameter " + name};
  }
  const std::optional<std::string> name = request.parameter("rule");
  if (name.has_value() == request.parameter("condition").has_value())
    return {Errc::invalid_argument, "name either a condition or a rule"};
  TestedRule rule{request.parameter("condition").value_or("")};
  if (name) {
    DUNLIN_ASSIGN(rule, stored_rule(controller_, *name));
  }
  DUNLIN_ASSIGN(const manage::Condition condition, manage::Condition::parse(rule.condition));
  const manage::LimitTables limits = manage::LimitTables::read(data_dir_, condition);
  if (!limits.error().empty()) return {Errc::invalid_argument, limits.error()};
  manage::ReplayRequest replayed{
      .condition = condition, .nodes = rule.nodes, .limits = &limits, .time_max = kTestTimeMax};
  const UtcMicros now = utc_now();
  DUNLIN_ASSIGN(replayed.to, time_parameter(request, "to", now));
  replayed.to = std::min(replayed.to, now);
  DUNLIN_ASSIGN(replayed.from,
                time_parameter(request, "from", replayed.to - kTestedByDefault.count()));
  if (replayed.from >= replayed.to) return {Errc::invalid_argument, "from must be before to"};
  for (auto [each, end] = request.query.equal_range("device"); each != end; ++each)
    replayed.names.push_back(each->second);
  return episodes_of(reader, replayed);
}

}  // namespace dunlin::gateway
