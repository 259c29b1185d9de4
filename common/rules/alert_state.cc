#include "common/rules/alert_state.h"

#include <algorithm>
#include <set>

#include "common/rules/condition.h"

namespace dunlin::rules {

namespace {

constexpr std::string_view kStateNames[] = {"waiting", "ok",      "firing",
                                            "broken",  "removed", "withdrawn"};

}  // namespace

std::string series_key(const Tags& tags) {
  return tags.empty() ? "" : tags_json(tags);
}

Tags tags_of_series(std::string_view key) {
  Result<Tags> tags = tags_from_json(key);
  return tags.ok() ? *std::move(tags) : Tags();
}

std::string busiest_tag(std::span<const std::string_view> keys) {
  std::map<std::string, std::set<std::size_t>> hashes;  // of the values, by tag
  for (const std::string_view key : keys) {
    for (const auto& [tag, value] : tags_of_series(key))
      hashes[tag].insert(std::hash<std::string>()(value));
  }
  const auto most =
      std::ranges::max_element(hashes, {}, [](const auto& each) { return each.second.size(); });
  return most == hashes.end() ? "" : value_text(most->first);
}

std::string state_name(State state) {
  return std::string(kStateNames[static_cast<std::size_t>(state)]);
}

State state_from(std::string_view name) {
  const auto* const found = std::ranges::find(kStateNames, name);
  return found == std::end(kStateNames) ? State::waiting : static_cast<State>(found - kStateNames);
}

std::optional<Alert> withdrawal(const Alert* notified) {
  if (notified == nullptr || notified->state != State::firing) return std::nullopt;
  return Alert{State::withdrawn, notified->condition, notified->evaluator, notified->episode};
}

std::optional<Alert> next_alert(const AlertState& alert_state, const std::string& evaluator,
                                Duration hold, const Alert* notified, UtcMicros horizon) {
  if (notified != nullptr &&
      (notified->condition != alert_state.condition || notified->evaluator != evaluator)) {
    if (notified->state == State::firing) return withdrawal(notified);
    notified = nullptr;
  }
  if (alert_state.state == State::withdrawn) return withdrawal(notified);
  if (alert_state.state == State::removed && notified != nullptr &&
      alert_state.episode.id >= notified->episode.id)
    return withdrawal(notified);
  const bool firing = alert_state.state == State::firing;
  if (!firing && alert_state.state != State::ok) return std::nullopt;
  Alert alert{alert_state.state, alert_state.condition, evaluator, alert_state.episode,
              alert_state.value};
  const auto only_if = [&](bool due) { return due ? std::optional(alert) : std::nullopt; };
  const auto in_future = [&](const Episode& episode) {
    return evaluator == "gateway" && std::max({episode.id, episode.began, episode.ended}) > horizon;
  };
  if (in_future(alert_state.episode)) return std::nullopt;
  const bool has_fired = alert_state.episode.count != 0;
  if (notified == nullptr) return only_if(has_fired);
  if (in_future(notified->episode)) return only_if(has_fired || notified->state == State::firing);
  if (notified->state == State::withdrawn && firing) return alert;
  // A device gives its episodes rising ids, so compare the ids. Its clock then does not matter.
  if (evaluator == "device") {
    if (alert_state.episode.id == notified->episode.id)
      return only_if(notified->state == State::firing && !firing);
    if (alert_state.episode.id < notified->episode.id) return std::nullopt;
    if (notified->state != State::firing) return only_if(has_fired);
    // A device that counts anew has forgotten the episode, and has not seen it end.
    if (alert_state.episode.count <= notified->episode.count) return withdrawal(notified);
    return Alert{State::ok, notified->condition, evaluator,
                 notified->episode};  // end the earlier episode first
  }
  // Gateways that started at different times give one episode different ids, so compare times.
  if (notified->state != State::firing) {
    const UtcMicros ended = notified->episode.ended;
    if (alert_state.episode.id > notified->episode.id && alert_state.episode.began >= ended)
      return alert;
    // A new limit or a correction can make stored readings begin an episode before the last ended.
    alert.episode.id = alert.episode.began = std::max(ended, notified->episode.id + 1);
    return only_if(firing && alert_state.last_met_at > alert.episode.began);
  }
  // A late reading, or a point that replaces another, can end an episode before it has fired.
  const bool same_ended =
      !firing && alert_state.episode.id == notified->episode.id && alert_state.episode.ended != 0;
  const bool saw_end = same_ended || alert_state.episode.ended > notified->episode.began;
  alert = {State::ok, notified->condition, evaluator, notified->episode,
           saw_end ? alert_state.value : ""};
  alert.episode.ended = saw_end ? alert_state.episode.ended : alert_state.last_ok_at;
  return only_if(same_ended || alert_state.last_ok_at > notified->episode.began + hold.count());
}

}  // namespace dunlin::rules
