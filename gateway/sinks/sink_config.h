#pragma once

#include "gateway/sinks/output.h"
#include "gateway/sinks/quota.h"

namespace dunlin::gateway {

// Selects names by shell patterns, such as "north-*". A pattern that begins with '!' excludes
// names. The last pattern that matches decides.
struct Patterns {
  std::vector<std::string> patterns = {"*"};
  // A pattern matches a renamed device by any of its `names` (series::Catalog::Log).
  bool matches(const std::string& name, std::span<const series::DeviceName> names = {}) const;
};

struct SinkFilter {
  Patterns streams, devices, tables = {{"*", "!fleet_*", "!conflicts"}};
  // Returns whether `streams` selects a stream. An internal one needs a pattern with its name.
  bool takes_stream(const std::string& name) const;
  // Returns a hash in hex, which differs for other patterns and for another fleet.
  std::string hash(const std::string& fleet) const;
};

struct SinkConfig {
  std::string name, type;
  SinkFilter filter;
  OutputConfig output;
  Quota::Limits limits = {};  // count only if the output has tables
};

// Reads the [[sink]] sections, and records errors in the config::Document of `root`. Connects to
// nothing.
std::vector<SinkConfig> read_sinks(config::Table& root);

}  // namespace dunlin::gateway
