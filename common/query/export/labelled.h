#pragma once

#include <string>
#include <vector>

#include "common/series/snapshot.h"
#include "dunlin/result.h"

namespace dunlin::query {

// The devices that the member `labels` of an export selects.
class LabelledDevices {
 public:
  // Selects the devices that have one of the labels now, or all if `labels` is empty. Returns
  // `invalid_argument` for a label that no device has, as far as the snapshot's client may see.
  static Result<LabelledDevices> of(const series::Snapshot& snapshot,
                                    const std::vector<std::string>& labels);

  bool has(const std::string& node) const;
  // Removes the other devices from Selector::nodes, in which an empty list means all.
  void narrow(std::vector<std::string>& nodes) const;
  const std::vector<std::string>& nodes() const { return nodes_; }  // sorted; empty for all

 private:
  std::vector<std::string> nodes_;
};

}  // namespace dunlin::query
