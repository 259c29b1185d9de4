#pragma once

#include "dunlin/stream.h"

namespace dunlin {

// An entry with imported readings has only readings of one import and one stream, and one further
// reading of this stream, its mark. So a correction can delete exactly the entries of an import.
// The time of a mark is that of the earliest reading in its entry, and `last` that of the latest.
inline constexpr char kImportMarks[] = "@imports";

inline StreamSchema import_marks_schema() {
  return {kImportMarks,
          {{"import", FieldType::int64, ""},
           {"track", FieldType::int64, ""},
           {"stream", FieldType::text, ""},
           {"last", FieldType::int64, ""}}};
}

}  // namespace dunlin
