#include "common/rules/alert_state.h"

#include <algorithm>
#include <sstream>

#include "common/rules/condition.h"

namespace dunlin::manage {

std::string series_key(const Tags& tags) {
  return tags.empty() ? "" : tags_json(tags);
}

Tags tags_of_series(std::string_view key) {
  Result<Tags> tags = tags_from_json(key);
  return tags.ok() ? *std::move(tags) : Tags();
}

Report report_of(const std::string& rule, const AlertState& alert_state) {
  const Episode& episode = alert_state.episode;
  return {"rule",
          rule,
          alert_state.state,
          alert_state.problem,
          episode.id,
          std::to_string(episode.count) + " " + std::to_string(episode.began) + " " +
              std::to_string(episode.ended) + "\n" + alert_state.value + "\n" +
              alert_state.condition};
}

AlertState alert_state_from(const Report& report) {
  AlertState alert_state{.state = report.state, .problem = report.detail};
  Episode& episode = alert_state.episode;
  episode.id = std::max<std::int64_t>(report.number, 0);
  std::istringstream lines(report.data);
  lines >> episode.count >> episode.began >> episode.ended;
  for (std::int64_t* const number : {&episode.count, &episode.began, &episode.ended})
    *number = std::clamp<std::int64_t>(*number, 0, kLatestUtc);
  std::getline(lines.ignore(), alert_state.value);
  std::getline(lines, alert_state.condition, '\0');
  alert_state.value = value_text(alert_state.value);
  return alert_state;
}

Report report_of(const std::string& rule, const std::string& series,
                 const AlertState& alert_state) {
  Report report = report_of(rule, alert_state);
  report.kind = "alert";
  report.data = series + "\n" + report.data;
  return report;
}

std::optional<std::pair<std::string, AlertState>> series_state_from(Report report) {
  const std::size_t end = report.data.find('\n');
  if (end > kSeriesKeyBytesMax) return std::nullopt;
  std::string key = report.data.substr(0, end);
  if (key.empty() || series_key(tags_of_series(key)) != key) return std::nullopt;
  report.data.erase(0, end + 1);
  return std::pair(std::move(key), alert_state_from(report));
}

std::optional<Alert> withdrawal(const Alert* notified) {
  if (notified == nullptr || notified->state != "firing") return std::nullopt;
  return Alert{"withdrawn", notified->condition, notified->evaluator, notified->episode};
}

std::optional<Alert> next_alert(const AlertState& alert_state, const std::string& evaluator,
                                Duration hold, const Alert* notified, UtcMicros horizon) {
  if (notified != nullptr &&
      (notified->condition != alert_state.condition || notified->evaluator != evaluator)) {
    if (notified->state == "firing") return withdrawal(notified);
    notified = nullptr;
  }
  if (alert_state.state == "withdrawn") return withdrawal(notified);
  if (alert_state.state == "removed" && notified != nullptr &&
      alert_state.episode.id >= notified->episode.id)
    return withdrawal(notified);
  const bool firing = alert_state.state == "firing";
  if (!firing && alert_state.state != "ok") return std::nullopt;
  Alert alert{alert_state.state, alert_state.condition, evaluator, alert_state.episode,
              alert_state.value};
  const auto only_if = [&](bool due) { return due ? std::optional(alert) : std::nullopt; };
  const auto in_future = [&](const Episode& episode) {
    return evaluator == "gateway" && std::max({episode.id, episode.began, episode.ended}) > horizon;
  };
  if (in_future(alert_state.episode)) return std::nullopt;
  const bool has_fired = alert_state.episode.count != 0;
  if (notified == nullptr) return only_if(has_fired);
  if (in_future(notified->episode)) return only_if(has_fired || notified->state == "firing");
  if (notified->state == "withdrawn" && firing) return alert;
  // A device gives its episodes rising ids, so compare the ids. Its clock then does not matter.
  if (evaluator == "device") {
    if (alert_state.episode.id == notified->episode.id)
      return only_if(notified->state == "firing" && !firing);
    if (alert_state.episode.id < notified->episode.id) return std::nullopt;
    if (notified->state != "firing") return only_if(has_fired);
    return Alert{"ok", notified->condition, evaluator,
                 notified->episode};  // end the earlier episode first
  }
  // Gateways that started at different times give one episode different ids, so compare times.
  if (notified->state != "firing") {
    const UtcMicros ended = notified->episode.ended;
    if (alert_state.episode.id > notified->episode.id && alert_state.episode.began >= ended)
      return alert;
    // A new limit or a correction can make stored readings begin an episode before the last ended.
    alert.episode.id = alert.episode.began = std::max(ended, notified->episode.id + 1);
    return only_if(firing && alert_state.met_at > alert.episode.began);
  }
  // A point that replaces another ends the episode at a time at which the condition was met.
  const bool replaced = !firing && alert_state.episode.id == notified->episode.id &&
                        alert_state.met_at != 0 && alert_state.episode.ended == alert_state.met_at;
  const bool saw_end = replaced || alert_state.episode.ended > notified->episode.began;
  alert = {"ok", notified->condition, evaluator, notified->episode,
           saw_end ? alert_state.value : ""};
  alert.episode.ended = saw_end ? alert_state.episode.ended : alert_state.well_at;
  return only_if(replaced || alert_state.well_at > notified->episode.began + hold.count());
}

}  // namespace dunlin::manage
