#pragma once

#include <functional>
#include <map>
#include <optional>
#include <span>

#include "common/core/replication/origin/stream_mapping.h"

namespace dunlin::replication {

// Maps one writer's readings of a stream that has too many fields for one definition. Each gets
// a definition with about its own fields (docs/internals/history.md, "Sparse streams").
class SparseStream {
 public:
  // Returns whether a stream must become sparse to take `incoming`.
  static bool outgrows(const Define& latest, const StreamSchema& incoming);
  // Returns whether a stream with these versions, the oldest first, has become sparse.
  static bool is_sparse(std::span<const Define* const> versions);

  // Takes a stored version, the oldest first. Its id is 0 unless the current logs define it.
  void add(const Define& define);
  // Assumes that the next point continues a series that has used `define`.
  void continue_from(const Define& define);

  // The rows that share a definition. An id above `last_id` is not in the current logs yet.
  struct Batch {
    StreamMapping mapping = {};
    Rows rows = {};
    std::vector<std::uint32_t> sizes = {};  // as in RowCheck
  };
  struct Mapped {
    std::vector<Batch> batches;                               // new ids ascend
    std::vector<std::pair<std::size_t, std::size_t>> places;  // batch and row of each incoming row
  };
  // `afford` may refuse the definition_cost() of the new versions. The other errors are those of
  // map_stream() and check_rows(), and `too_large` beyond kWriterFieldsMax. An error changes
  // nothing.
  Result<Mapped> map(const StreamSchema& incoming, const Rows& rows, std::uint64_t last_id,
                     const std::function<Result<void>(std::size_t)>& afford);

 private:
  using FieldSet = std::vector<std::uint32_t>;  // ascending indexes in `fields_`
  // The versions of a layout have the same fields, and differ in their types.
  struct Layout {
    FieldSet fields;
    Define latest = {};
  };
  struct KnownField {
    Field latest;
    std::vector<std::size_t> layouts = {};
  };
  struct Series {
    std::size_t layout;
    std::int64_t newest;  // the greatest time
  };
  using SeriesByHash = std::map<std::uint64_t, Series>;

  std::uint32_t index_of(const Field& field);
  FieldSet fields_of(const StreamSchema& schema);
  std::size_t layout_of(const FieldSet& fields);
  std::optional<std::size_t> covering(const FieldSet& fields) const;
  std::size_t choose(const FieldSet& fields, std::int64_t time,
                     const std::optional<Series>& series);
  std::vector<std::size_t> assign(const StreamSchema& incoming, const Rows& rows,
                                  SeriesByHash& changed);
  Result<Batch> batch_of(const Layout& layout, const StreamSchema& incoming, const Rows& rows,
                         std::span<const std::size_t> picked, std::uint64_t next_id) const;
  Result<Mapped> split(const StreamSchema& incoming, const Rows& rows,
                       const std::vector<std::size_t>& layouts, std::uint64_t last_id) const;
  void truncate(std::size_t fields, std::size_t layouts);

  std::string token_;
  std::uint64_t version_ = 0;
  std::vector<KnownField> fields_;
  std::map<std::pair<std::string, bool>, std::uint32_t> by_name_;  // the flag marks a tag
  std::vector<Layout> layouts_;
  std::map<FieldSet, std::size_t> by_fields_;
  std::size_t width_ = 0;  // the fields of all layouts together
  SeriesByHash series_;
  std::optional<Series> continued_;
};

}  // namespace dunlin::replication
