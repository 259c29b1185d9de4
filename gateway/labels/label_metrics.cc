#include "gateway/labels/label_metrics.h"

#include <algorithm>
#include <string>
#include <vector>

namespace dunlin::gateway {

void add_label_metrics(telemetry::MetricsPage& page, const FleetLabels& labels,
                       std::size_t series_max) {
  struct Candidate {
    std::size_t place;  // among the labels of its device
    const std::string *node, *label;
  };
  std::vector<Candidate> all;
  for (const auto& [node, own] : labels.by_node) {
    for (std::size_t place = 0; place < own.size(); ++place)
      all.push_back({place, &node, &own[place].name});
  }
  std::ranges::stable_sort(all, {}, &Candidate::place);
  const std::size_t listed = std::min(all.size(), series_max);
  auto& family = page.gauge("dunlin_node_label", "Always 1; the node has this label.");
  for (std::size_t i = 0; i < listed; ++i)
    family.add(1, {{"node", *all[i].node}, {"label", *all[i].label}});
  page.gauge("dunlin_node_labels_unlisted", "Labels of nodes without a series.")
      .add(all.size() - listed);
}

}  // namespace dunlin::gateway
