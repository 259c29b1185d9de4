#pragma once

#include <map>
#include <string>
#include <vector>

#include "gateway/labels/fleet_labels.h"
#include "gateway/sinks/batch.h"
#include "gateway/sinks/sink_config.h"

namespace dunlin::gateway {

// The labels of the devices that a sink sends. A sink's readings name the board that took them, so
// a replaced board is listed, too, with the labels of its successor.
struct SinkLabels {
  struct Board {
    std::string name;  // as in the sink's new readings
    bool replaced = false;
    std::vector<HeldLabel> labels;
    bool operator==(const Board&) const = default;
  };
  std::map<std::string, Board> boards;  // by their ids; only those with a label
  bool operator==(const SinkLabels&) const = default;

  // Selects the authors of these logs that match `devices`.
  static SinkLabels of(const FleetLabels& fleet, const std::vector<series::Catalog::Log>& logs,
                       const Patterns& devices);
  // Returns the table device_labels.
  TableCopy table() const;
};

}  // namespace dunlin::gateway
