#pragma once

#include <functional>
#include <span>
#include <string_view>

#include "common/core/log/log_id.h"
#include "common/series/corrections/replacements.h"

namespace dunlin::series {

// A value of a point (log/points.h) that a later write has replaced.
struct Rewrite {
  std::string_view stream, device;
  LogId log;  // with `seq`, the entry of the replaced value
  Seq seq;
  bool differs;                            // the later write has another value
  std::span<const DeviceName> names = {};  // see Catalog::Log::names
};
using OnRewrite = std::function<void(const Rewrite&)>;

}  // namespace dunlin::series
