#pragma once

#include <vector>

#include "common/core/codec/checksum.h"
#include "common/core/log/points.h"
#include "dunlin/stream.h"

namespace dunlin::inputs {

// Hashes what identifies the rows of a batch. The results do not depend on the order of the
// schema's fields, nor on those that a row lacks. The arguments must outlive the object.
class RowHashes {
 public:
  RowHashes(const StreamSchema& schema, const Rows& rows)
      : schema_(schema), rows_(rows), stream_(hash_of(schema.name)) {
    names_.reserve(schema.fields.size());
    for (const Field& field : schema.fields)
      names_.push_back(field.name == kNanosField ? 0 : hash_of(field.name));
  }

  // Returns a hash of the stream and the tags.
  std::uint64_t series(std::size_t row) const { return of(row, false); }
  // Also covers the names of the fields that have values.
  std::uint64_t series_and_fields(std::size_t row) const { return of(row, true); }

 private:
  static std::uint64_t hash_of(std::string_view text) { return xxh64(as_bytes(text)); }

  std::uint64_t of(std::size_t row, bool with_fields) const {
    std::uint64_t hash = stream_;
    for (std::size_t i = 0; i < names_.size(); ++i) {
      const Cell& cell = rows_.cell(row, i);
      if (schema_.fields[i].type != FieldType::tag) {
        hash += with_fields && cell.kind != Cell::Kind::missing ? names_[i] : 0;
      } else if (cell.text_size > 0) {
        hash += xxh64(as_bytes(rows_.text(cell)), names_[i]);
      }
    }
    return hash;
  }

  const StreamSchema& schema_;
  const Rows& rows_;
  const std::uint64_t stream_;
  std::vector<std::uint64_t> names_;
};

}  // namespace dunlin::inputs
