#pragma once

#include "common/series/snapshot.h"

namespace dunlin::series {

// Warns if a scan reads a device at a time for which that device has only estimated its clock.
inline void warn_of_estimated_times(Snapshot& snapshot, const ReadSet::Scan& scan) {
  const auto selects = [](std::span<const std::string> names, const std::string& name) {
    return names.empty() || std::ranges::count(names, name) > 0;
  };
  const auto in_range = [&](TimeSpan times) {
    return times.overlaps({scan.time_min, scan.time_max});
  };
  const auto in_streams = [&](const auto& definition) {
    const Catalog::Shape& shape = *definition.second;
    return selects(scan.streams, shape.stream->name) ||
           (shape.table != nullptr && selects(scan.streams, shape.table->name));
  };
  for (const std::size_t place : snapshot.catalog->with_estimates()) {
    const Catalog::Log& log = snapshot.catalog->logs()[place];
    if ((selects(scan.devices, log.name) || selects(scan.devices, log.node)) &&
        std::ranges::any_of(log.boots->estimated, in_range) &&
        std::ranges::any_of(*log.definitions, in_streams))
      snapshot.read_set.warn(
          Warning::Code::approximate,
          "Some times are approximate, because they were taken without a confirmed clock on",
          log.name.empty() ? log.node : log.name);
  }
}

}  // namespace dunlin::series
