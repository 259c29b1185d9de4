#pragma once

#include "dunlin/stream.h"

namespace dunlin {

// A restored agent writes a reading of this stream when it sends readings again that the gateways
// may have in a former epoch. They are of `stream`, from the time of the mark to `last`.
inline constexpr char kRepeatMarks[] = "@repeats";

inline StreamSchema repeat_marks_schema() {
  return {kRepeatMarks, {{"stream", FieldType::tag, ""}, {"last", FieldType::int64, ""}}};
}

}  // namespace dunlin
