#pragma once

#include "dunlin/stream.h"

namespace dunlin {

// A restored agent writes a reading of this stream when it sends readings again that the gateways
// may have in a former epoch. They are of `stream`, from the time of the mark to `last`.
inline constexpr char kRepeatMarks[] = "@repeats";
// Values of `stream` that put all of the agent's data, or its additions to counters, in doubt. Such
// a mark has the time of its writing. So has `last`, or INT64_MAX if the clock was not set.
inline constexpr char kAllInDoubt[] = "@all", kCountersInDoubt[] = "@counters";

inline StreamSchema repeat_marks_schema() {
  return {kRepeatMarks, {{"stream", FieldType::tag, ""}, {"last", FieldType::int64, ""}}};
}

}  // namespace dunlin
