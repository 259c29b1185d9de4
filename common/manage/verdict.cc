#include "common/manage/verdict.h"

#include <algorithm>
#include <sstream>

#include "common/manage/condition.h"

namespace dunlin::manage {

Report report_of(const std::string& rule, const Verdict& verdict) {
  const Episode& episode = verdict.episode;
  return {"rule",
          rule,
          verdict.state,
          verdict.problem,
          episode.id,
          std::to_string(episode.count) + " " + std::to_string(episode.began) + " " +
              std::to_string(episode.ended) + "\n" + verdict.value + "\n" + verdict.condition};
}

Verdict verdict_from(const Report& report) {
  Verdict verdict{.state = report.state, .problem = report.detail};
  Episode& episode = verdict.episode;
  episode.id = std::max<std::int64_t>(report.number, 0);
  std::istringstream lines(report.data);
  lines >> episode.count >> episode.began >> episode.ended;
  for (std::int64_t* const number : {&episode.count, &episode.began, &episode.ended})
    *number = std::clamp<std::int64_t>(*number, 0, kLatestUtc);
  std::getline(lines.ignore(), verdict.value);
  std::getline(lines, verdict.condition, '\0');
  verdict.value = value_text(verdict.value);
  return verdict;
}

std::optional<Alert> withdrawal(const Alert* told) {
  if (told == nullptr || told->state != "firing") return std::nullopt;
  return Alert{"withdrawn", told->condition, told->judge, told->episode};
}

std::optional<Alert> next_alert(const Verdict& verdict, const std::string& judge, Duration hold,
                                const Alert* told, UtcMicros horizon) {
  if (told != nullptr && (told->condition != verdict.condition || told->judge != judge)) {
    if (told->state == "firing") return withdrawal(told);
    told = nullptr;
  }
  const bool firing = verdict.state == "firing";
  if (!firing && verdict.state != "ok") return std::nullopt;
  Alert alert{verdict.state, verdict.condition, judge, verdict.episode, verdict.value};
  const auto only_if = [&](bool due) { return due ? std::optional(alert) : std::nullopt; };
  const auto in_future = [&](const Episode& episode) {
    return judge == "gateway" && std::max({episode.id, episode.began, episode.ended}) > horizon;
  };
  if (in_future(verdict.episode)) return std::nullopt;
  const bool has_fired = verdict.episode.count != 0;
  if (told == nullptr) return only_if(has_fired);
  if (in_future(told->episode)) return only_if(has_fired || told->state == "firing");
  if (told->state == "withdrawn" && firing) return alert;
  // A device gives its episodes rising ids, so compare the ids. Its clock then does not matter.
  if (judge == "device") {
    if (verdict.episode.id == told->episode.id) return only_if(told->state == "firing" && !firing);
    if (verdict.episode.id < told->episode.id) return std::nullopt;
    if (told->state != "firing") return only_if(has_fired);
    return Alert{"ok", told->condition, judge, told->episode};  // end the earlier episode first
  }
  // Gateways that started at different times give one episode different ids, so compare times.
  if (told->state != "firing")
    return only_if(verdict.episode.id > told->episode.id &&
                   verdict.episode.began >= told->episode.ended);
  const bool saw_end = verdict.episode.ended > told->episode.began;
  alert = {"ok", told->condition, judge, told->episode, saw_end ? verdict.value : ""};
  alert.episode.ended = saw_end ? verdict.episode.ended : verdict.well_at;
  return only_if(verdict.well_at > told->episode.began + hold.count());
}

}  // namespace dunlin::manage
