#pragma once

#include <utility>
#include <vector>

#include "common/ingest/series_keys.h"
#include "dunlin/stream.h"

namespace dunlin::inputs {

// Adds the fields of each row to the keys of a batch. The results do not depend on the order of the
// schema's fields, nor on those that a row lacks. The batch must outlive the object.
class RowHashes : public ingest::SeriesKeys {
 public:
  // The field `ignored` does not count.
  RowHashes(const StreamSchema& schema, const Rows& rows, std::string_view ignored = {})
      : SeriesKeys(schema, rows), rows_(rows) {
    fields_.reserve(schema.fields.size());
    for (std::size_t i = 0; i < schema.fields.size(); ++i) {
      const Field& field = schema.fields[i];
      if (field.type != FieldType::tag && field.name != ignored)
        fields_.emplace_back(i, ingest::name_hash(field.name));
    }
  }

  // Returns a hash of the stream, the tags, and the names of the fields that have values.
  std::uint64_t series_and_fields(std::size_t row) const {
    std::uint64_t hash = series(row);
    // The factor keeps the field `a` of the stream `b` apart from the field `b` of the stream `a`.
    for (const auto& [at, name] : fields_)
      hash += rows_.cell(row, at).kind != Cell::Kind::missing ? 3 * name : 0;
    return hash;
  }

 private:
  const Rows& rows_;
  std::vector<std::pair<std::size_t, std::uint64_t>> fields_;  // position, and hash of the name
};

}  // namespace dunlin::inputs
