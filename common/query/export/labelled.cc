#include "common/query/export/labelled.h"

#include <algorithm>
#include <set>

#include "common/base/config/nearest.h"

namespace dunlin::query {

Result<LabelledDevices> LabelledDevices::of(const series::Snapshot& snapshot,
                                            const std::vector<std::string>& labels) {
  LabelledDevices out;
  if (labels.empty()) return out;
  const std::set<std::string> wanted(labels.begin(), labels.end());
  std::set<std::string> known;
  for (const auto& [node, own] : snapshot.labels->by_node) {
    known.insert(own.begin(), own.end());
    if (std::ranges::any_of(own, [&](const auto& label) { return wanted.contains(label); }))
      out.nodes_.push_back(node);
  }
  for (const std::string& label : wanted) {
    if (known.contains(label)) continue;
    return {Errc::invalid_argument,
            "no device has the label " + label +
                config::did_you_mean(label, std::vector(known.begin(), known.end()))};
  }
  return out;
}

bool LabelledDevices::has(const std::string& node) const {
  return nodes_.empty() || std::ranges::binary_search(nodes_, node);
}

void LabelledDevices::narrow(std::vector<std::string>& nodes) const {
  if (nodes.empty()) {
    nodes = nodes_;
    return;
  }
  std::erase_if(nodes, [this](const std::string& node) { return !has(node); });
  if (nodes.empty()) nodes.push_back(NodeId().to_string());  // no device has this id
}

}  // namespace dunlin::query
