#pragma once

#include <array>
#include <memory>
#include <span>

#include "common/core/codec/columns.h"
#include "common/core/codec/int_column.h"
#include "common/core/codec/text_dictionary.h"

namespace dunlin {

// Room for integers that is reused, and never initialised.
class IntScratch {
 public:
  // Returns room for `count` integers. The call invalidates the former room.
  std::span<std::int64_t> take(std::size_t count) {
    if (count > small_.size() && count > large_size_) {
      large_.reset();
      large_ = std::make_unique_for_overwrite<std::int64_t[]>(count);
      large_size_ = count;
    }
    return {count > small_.size() ? large_.get() : small_.data(), count};
  }

 private:
  std::array<std::int64_t, 128> small_;
  std::unique_ptr<std::int64_t[]> large_;
  std::size_t large_size_ = 0;
};

// The cells of one field by their types, as in a CellColumn.
struct FieldCells {
  std::span<const std::int64_t> tags;  // one CellTag is enough if all cells have the same
  std::span<const std::int64_t> integers = {}, reals = {};
  std::span<const std::int64_t> texts = {};  // indices into `dictionary`
  std::span<const TextDictionary::Item> dictionary = {};
};

// Sorts the cells of one field by their types. It borrows its memory, so that the compiler can keep
// it in registers.
class FieldCollector {
 public:
  // Takes at most `rows` cells.
  FieldCollector(std::size_t rows, IntScratch& scratch, TextDictionary& dictionary)
      : rows_(rows), first_(scratch.take(4 * rows).data()), dictionary_(&dictionary) {}

  // Adds a missing cell or a boolean.
  void add(CellTag tag) { *tag_++ = static_cast<std::int64_t>(tag); }
  void add_integer(std::int64_t value) {
    add(CellTag::integer);
    *integer_++ = value;
  }
  void add_real(std::int64_t bits) {
    add(CellTag::real);
    *real_++ = bits;
  }
  [[gnu::always_inline]] void add_text(std::string_view text) {
    if (text_ == part(3)) dictionary_->clear(rows_);
    add(CellTag::text);
    *text_++ = dictionary_->index_of(text);
  }

  // The result points into the scratch and the dictionary.
  FieldCells cells() const {
    return {{part(0), tag_},
            {part(1), integer_},
            {part(2), real_},
            {part(3), text_},
            dictionary_->items()};
  }

 private:
  std::int64_t* part(std::size_t index) const { return first_ + index * rows_; }

  std::size_t rows_;
  std::int64_t* first_;
  TextDictionary* dictionary_;
  std::int64_t *tag_ = part(0), *integer_ = part(1), *real_ = part(2), *text_ = part(3);
};

// Appends the columns of segments and chunks (wire_format.md, "Columns"), which a ColumnReader
// parses. Use one writer for many columns, because it reuses its buffers.
class ColumnWriter {
 public:
  // `out` must outlive the writer. The caller may append to it or clear it between the calls.
  explicit ColumnWriter(EncodedColumns& out) : out_(out.bytes), blocks_(out.blocks) {}

  void ints(std::span<const std::int64_t> values) {
    if (!values.empty()) ints(values, plan_ints(values));
  }
  void ints(std::span<const std::int64_t> values, IntPlan plan);
  void field(const FieldCells& cells);

 private:
  void reals(std::span<const std::int64_t> bits);
  void xored(std::span<const std::int64_t> bits);
  void texts(const FieldCells& cells);

  Bytes& out_;
  std::vector<EncodedColumns::Block>& blocks_;
  IntScratch text_sizes_;
};

}  // namespace dunlin
