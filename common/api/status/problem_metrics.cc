#include "common/api/status/problem_metrics.h"

#include <algorithm>
#include <map>
#include <string>
#include <tuple>
#include <vector>

#include "common/api/status/fleet_status.h"
#include "common/base/text/utf8.h"

namespace dunlin::api {

std::set<NodeId> add_problem_metrics(telemetry::MetricsPage& page, const node::NodeReport& report,
                                     const feature::Status& features, std::size_t series_max) {
  constexpr std::size_t kSubjectBytesMax = 200;
  using Series = std::map<std::pair<NodeId, std::string>, std::size_t>;  // by node and subject
  std::map<std::pair<Problem::Severity, std::string>, Series> kinds;
  std::set<NodeId> troubled;
  const StatusProblems problems(report, features);
  for (const replication::NodeStatus& node : report.nodes) {
    for (const Problem& each : problems.of(node)) {
      ++kinds[{each.severity, each.code}][{node.node, fitted_utf8(each.subject, kSubjectBytesMax)}];
      if (each.severity != Problem::Severity::notice && each.code != "offline")
        troubled.insert(node.node);
    }
  }
  std::map<Problem::Severity, std::size_t> kinds_left;
  std::vector<const decltype(kinds)::value_type*> rarest_first;
  for (const auto& kind : kinds) {
    ++kinds_left[kind.first.first];
    rarest_first.push_back(&kind);
  }
  std::ranges::sort(rarest_first, {}, [](const auto* kind) {
    return std::tuple(kind->first.first, kind->second.size(), kind->first.second);
  });
  auto& listed = page.gauge("dunlin_problem", "Problems and notices of the status.");
  auto& unlisted = page.gauge("dunlin_problems_unlisted", "Problems without a series.");
  for (const auto* const kind : rarest_first) {
    const auto& [severity, code] = kind->first;
    // What a rare code leaves of its share goes to the more common ones.
    const std::size_t end =
        listed.samples.size() + (series_max - listed.samples.size()) / kinds_left[severity]--;
    std::size_t cut = 0;
    for (const auto& [key, count] : kind->second) {
      if (listed.samples.size() == end) {
        cut += count;
        continue;
      }
      listed.add(count, {{"node", key.first.to_string()},
                         {"code", code},
                         {"severity", severity_name(severity)},
                         {"subject", key.second}});
    }
    if (cut > 0) unlisted.add(cut, {{"code", code}, {"severity", severity_name(severity)}});
  }
  return troubled;
}

}  // namespace dunlin::api
