// The answers to GET /v1/alerts and /v1/limits (docs/reference/rules.md, "HTTP and log").
#include <algorithm>

#include "gateway/rules/alerts.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kFiringRowsMax = 10'000, kEndedAlertRowsMax = 1000;

SqlValue time_or_null(UtcMicros time) {
  return time == 0 ? SqlValue() : SqlValue(time);
}

}  // namespace

SqlValues Alerts::row_of(const Watched& watched, const rules::AlertState& state) const {
  const bool fires = state.state == rules::State::firing;
  const rules::Silence* const acknowledged =
      fires ? acknowledgement_of(watched, state.episode) : nullptr;
  const rules::Silence* const silenced =
      fires ? silence_of(watched, manager_.nodes().now.utc) : nullptr;
  return {watched.rule.name(),
          watched.instance.device,
          watched.node.to_string(),
          wording_.subjects_json(watched.named()),
          watched.series.empty() ? "{}" : watched.series,
          state.value,
          time_or_null(state.episode.began),
          time_or_null(state.episode.ended),
          acknowledged != nullptr ? SqlValue(acknowledged->requested_by) : SqlValue(),
          silenced != nullptr ? SqlValue(silenced->requested_by) : SqlValue(),
          time_or_null(silenced != nullptr ? silenced->until : 0),
          wording_.summary(watched.named(), state.value,
                           fires ? Wording::Tense::fires : Wording::Tense::ended)};
}

Result<SqlResult> Alerts::list_series(const http::Request& request,
                                      const series::DeviceScope& scope) {
  const std::string wanted = request.parameter("state").value_or("firing");
  if (wanted != "firing" && wanted != "ended")
    return {Errc::invalid_argument, "state must be firing or ended"};
  const bool firing = wanted == "firing";
  const std::optional<std::string> only = request.parameter("rule");
  const std::lock_guard lock(work_mutex_);
  // A client that has just acknowledged an alert must see that, so read the table again.
  if (!manager_.rules().empty()) {
    DUNLIN_ASSIGN(silences_, fleet::read_silences(options_.data_dir));
  }
  struct Found {
    const ManagedRule* rule;
    const NodeId* node;
    const AlertInstance* instance;
    const std::string* series;
    const rules::AlertState* state;
    std::size_t newer = 0;  // how many rows of the same node come before this one
  };
  std::vector<Found> found;
  for (const auto& [name, rule] : manager_.rules()) {
    // A query may have computed its rows from the readings of any device.
    if ((only && *only != name) || (rule.query && scope.is_limited())) continue;
    for (const auto& [node, each] : rule.instances) {
      if (scope.is_limited() && !scope.has(node.to_string())) continue;
      for (const auto& [series, state] : each.series) {
        if (firing ? state.state == rules::State::firing
                   : state.state == rules::State::ok && state.episode.count > 0)
          found.push_back({&rule, &node, &each, &series, &state});
      }
    }
  }
  const auto changed_at = [&](const Found& each) {
    return firing ? each.state->episode.began : each.state->episode.ended;
  };
  std::ranges::stable_sort(found, std::greater<>(), changed_at);
  SqlResult out{{"rule", "device", "node", "subjects", "tags", "value", "began", "ended",
                 "acknowledged_by", "silenced_by", "silenced_until", "summary"},
                {}};
  const std::size_t rows_max = firing ? kFiringRowsMax : kEndedAlertRowsMax;
  out.truncated = found.size() > rows_max;
  if (out.truncated) {
    // The nodes with the most rows lose their oldest, so that no node can hide another's alerts.
    std::map<NodeId, std::size_t> counts;
    for (Found& each : found) each.newer = counts[*each.node]++;
    std::ranges::stable_sort(found, {}, &Found::newer);
    found.resize(rows_max);
    std::ranges::stable_sort(found, std::greater<>(), changed_at);
  }
  for (const Found& each : found)
    out.rows.push_back(row_of({*each.rule, *each.node, *each.instance, *each.series}, *each.state));
  // The names of users are half of their credentials.
  for (std::size_t i = 0; i < out.columns.size() && scope.is_limited(); ++i) {
    for (SqlValues& row : out.rows) {
      if (out.columns[i].ends_with("_by") && row[i] != SqlValue()) row[i] = "an operator";
    }
  }
  return out;
}

std::vector<ResentAlert> Alerts::list_resent() {
  const std::lock_guard lock(work_mutex_);
  std::vector<ResentAlert> all;
  for (const auto& [key, alert] : notified_) {
    const auto notifier = notifiers_.find(key.channel);
    if (alert.state == rules::State::firing && notifier != notifiers_.end() &&
        notifier->second.channel().resend > Duration())
      all.push_back({key.rule, key.node, names_.series_of(key)});
  }
  return all;
}

Result<SqlResult> Alerts::list_limits(const http::Request& request,
                                      const series::DeviceScope& scope) {
  constexpr const char* kSigns[] = {"<", "<=", ">", ">=", "==", "!="};
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(request.parameter("node").value_or("")));
  const std::string stream = request.parameter("stream").value_or("");
  Tags own;
  for (const auto& [name, value] : request.query) {
    if (name.starts_with("tag.") && !value.empty()) own.emplace_back(name.substr(4), value);
  }
  SqlResult out{{"rule", "field", "sign", "value"}, {}};
  if (!scope.has(node.to_string())) return out;
  const auto is_seen = [](const auto& each) { return each.second.state != rules::State::waiting; };
  const std::lock_guard lock(work_mutex_);
  for (const auto& [name, rule] : manager_.rules()) {
    const auto instance = rule.instances.find(node);
    if (instance == rule.instances.end() || rule.query || !rule.condition.ok() ||
        rule.condition->is_missing() || std::ranges::none_of(instance->second.series, is_seen))
      continue;
    const rules::Condition& condition = *rule.condition;
    const Tags tags = condition.series_tags(stream, own);
    const std::string prefix = (condition.any_stream ? "*" : stream) + ".";
    for (const rules::Condition::Comparison& each : condition.comparisons) {
      const std::string& subject = condition.subjects[each.subject];
      if (!subject.starts_with(prefix) || !each.selects(tags)) continue;
      const SqlValue* value = &each.value;
      if (const LimitTables* const tables = manager_.limits_of(rule); each.limit)
        value = tables ? tables->for_device(instance->second.device, node.to_string())(*each.limit,
                                                                                       tags)
                       : nullptr;
      if (const double* const number = std::get_if<double>(value))
        out.rows.push_back({name, subject.substr(prefix.size()),
                            kSigns[static_cast<int>(each.test)],
                            *number + (each.limit ? each.limit->offset : 0)});
    }
  }
  return out;
}

}  // namespace dunlin::gateway
