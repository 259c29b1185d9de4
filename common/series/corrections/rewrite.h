#pragma once

#include <functional>
#include <string_view>

#include "common/core/log/log_id.h"

namespace dunlin::series {

// A value of a point (log/points.h) that a later write has replaced.
struct Rewrite {
  std::string_view stream, device;
  LogId log;  // with `seq`, the entry of the replaced value
  Seq seq;
  bool differs;  // the later write has another value
};
using OnRewrite = std::function<void(const Rewrite&)>;

}  // namespace dunlin::series
