// The answer to GET /v1/alerts (docs/internals/rules.md, "HTTP and log").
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
          subjects_json(*watched.rule.condition, watched.series),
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

Result<SqlResult> Alerts::list_series(const http::Request& request) {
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
    if (only && *only != name) continue;
    for (const auto& [node, each] : rule.instances) {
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
  return out;
}

}  // namespace dunlin::gateway
