#pragma once

#include <mutex>
#include <optional>
#include <unordered_map>

#include "common/base/problems/problem.h"
#include "dunlin/stream.h"

namespace dunlin::inputs {

// Finds a field that gets both numbers and texts, because SQL shows words among numbers as NULL.
// Watches the first 2,048 fields since the program started, and as many of points. Points often
// have words such as "unavailable", which mean no value and so do not count. Thread-safe.
class MixedFields {
 public:
  void take(const StreamSchema& schema, const Rows& rows);
  // Returns a notice about the first such field.
  std::optional<Problem> problem();

 private:
  struct Seen {
    bool number = false;
    std::string text;  // the beginning of the first text
  };

  std::mutex mutex_;
  std::unordered_map<std::size_t, Seen> fields_, point_fields_;  // by a hash of stream and field
  std::optional<Problem> problem_;
};

}  // namespace dunlin::inputs
