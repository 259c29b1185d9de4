#include "common/fleet/alert_report.h"

#include <algorithm>
#include <sstream>

#include "common/rules/condition.h"

namespace dunlin::fleet {

Report report_of(const std::string& rule, const rules::AlertState& alert_state) {
  const rules::Episode& episode = alert_state.episode;
  return {"rule",
          rule,
          rules::state_name(alert_state.state),
          alert_state.problem,
          episode.id,
          std::to_string(episode.count) + " " + std::to_string(episode.began) + " " +
              std::to_string(episode.ended) + "\n" + alert_state.value + "\n" +
              alert_state.condition};
}

rules::AlertState alert_state_from(const Report& report) {
  rules::AlertState alert_state{.state = rules::state_from(report.state), .problem = report.detail};
  rules::Episode& episode = alert_state.episode;
  episode.id = std::max<std::int64_t>(report.number, 0);
  std::istringstream lines(report.data);
  lines >> episode.count >> episode.began >> episode.ended;
  for (std::int64_t* const number : {&episode.count, &episode.began, &episode.ended})
    *number = std::clamp<std::int64_t>(*number, 0, kLatestUtc);
  std::getline(lines.ignore(), alert_state.value);
  std::getline(lines, alert_state.condition, '\0');
  alert_state.value = rules::value_text(alert_state.value);
  return alert_state;
}

Report report_of(const std::string& rule, const std::string& series,
                 const rules::AlertState& alert_state) {
  Report report = report_of(rule, alert_state);
  report.kind = "alert";
  report.data = series + "\n" + report.data;
  return report;
}

std::optional<std::pair<std::string, rules::AlertState>> series_state_from(Report report) {
  const std::size_t end = report.data.find('\n');
  if (end > rules::kSeriesKeyBytesMax) return std::nullopt;
  std::string key = report.data.substr(0, end);
  if (key.empty() || rules::series_key(rules::tags_of_series(key)) != key) return std::nullopt;
  report.data.erase(0, end + 1);
  return std::pair(std::move(key), alert_state_from(report));
}

}  // namespace dunlin::fleet
