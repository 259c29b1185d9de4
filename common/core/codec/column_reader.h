#pragma once

#include <compare>
#include <optional>
#include <string_view>
#include <vector>

#include "common/core/codec/varint.h"
#include "common/core/log/log_id.h"

namespace dunlin {

// Tells the type of one stored value (a cell). The tags `no` and `yes` are also the boolean value.
enum class CellTag : std::uint8_t { missing = 0, integer = 1, real = 2, no = 3, yes = 4, text = 5 };

enum class HlcMode : std::uint8_t { absolute = 0, relative = 1 };
enum class RealMode : std::uint8_t { xored = 0, dictionary = 1 };

// Describes the layout of a batch of readings: its stream, kind of timestamp and number of fields.
// A segment stores all batches with the same layout in one set of columns.
struct ColumnShape {
  std::uint64_t stream = 0;  // id of the stream's definition
  bool has_boot = false;
  std::uint64_t fields = 0;
  auto operator<=>(const ColumnShape&) const = default;
};

using IntColumn = std::vector<std::int64_t>;

// The values of one field in all readings with the same ColumnShape. Each type of value (integer,
// text and so on) has a separate array, in the order of the readings.
struct CellColumn {
  // If all values have the same type tag, this member holds that tag and `tags` is empty.
  std::optional<CellTag> only;
  std::vector<CellTag> tags;  // the type tag of each value
  IntColumn integers;
  IntColumn reals;  // IEEE 754 bits
  // A chunk may also know that `reals` are these integers / 10^`places`. Otherwise it is empty.
  IntColumn mantissas;
  std::uint8_t places = 0;
  IntColumn texts;                           // indices into `dictionary`
  std::vector<std::string_view> dictionary;  // views into the payload

  CellTag tag(std::size_t row) const { return only ? *only : tags[row]; }
};

// Parses a segment's payload sequentially (wire_format.md, "Columns"). Call operations() first,
// then samples() and field() for each ColumnShape, and finally clocks(). Memory use is bounded for
// any input. Errors: `malformed` for an invalid encoding, `truncated` if the input ends early,
// `too_large` if the entries exceed kSegmentDecodedBytesMax.
class ColumnReader {
 public:
  // One operation of a log entry. operations() returns them in log order.
  struct Operation {
    std::size_t entry = 0;  // index of the operation's entry within the segment
    // For a batch of readings, this is the index of its layout in shapes(). Other operations have
    // the value kRaw.
    std::size_t shape = 0;
    ByteView raw = {};  // the operation as CBOR, unless it holds readings
  };
  static constexpr std::size_t kRaw = ~std::size_t{0};

  // Holds the columns that describe batches of readings as a whole, such as row counts and
  // timestamps.
  struct SamplesColumns {
    IntColumn boots;       // boot number of each operation; empty if times are UTC
    IntColumn counts;      // number of readings in each operation
    std::size_t rows = 0;  // total number of readings
    IntColumn times;       // timestamp of each reading
    // Each batch of readings counts its times from a base time. This column holds the difference
    // between that base time and the time of the batch's first reading.
    IntColumn bases;
  };

  ColumnReader(ByteView payload, std::size_t entries) : in_(payload), entries_(entries) {}

  // Returns a reader for one ColumnWriter::field(). Call only field() and end().
  static ColumnReader of_field(ByteView bytes) {
    ColumnReader reader(bytes, 0);
    reader.budget_ = ~std::uint64_t{0};
    return reader;
  }

  Result<std::vector<Operation>> operations();
  const std::vector<ColumnShape>& shapes() const { return shapes_; }

  // Leaves out.times empty if `with_times` is false.
  Result<void> samples(std::size_t shape, SamplesColumns& out, bool with_times = true);
  // Decodes the next field's column, which has `rows` cells.
  Result<void> field(std::size_t rows, CellColumn& out);
  // Skips the next field's column without validating its values.
  Result<void> skip_field(std::size_t rows);

  struct Clocks {
    HlcMode mode = HlcMode::absolute;
    IntColumn millis, counters;  // the two parts of each entry's logical timestamp
  };
  Result<Clocks> clocks();
  Result<void> end() const;

  Error malformed(std::string_view what) const { return in_.error(Errc::malformed, what); }

 private:
  Result<void> spend(std::uint64_t count, std::uint64_t each);
  Result<void> read_below(IntColumn& out, std::size_t count, std::uint64_t limit, const char* what);
  Result<void> read_shapes();
  struct Kinds {
    std::size_t integers = 0, reals = 0, texts = 0;
  };
  Result<Kinds> read_tags(std::size_t rows, CellColumn& out);
  Result<void> read_reals(IntColumn& out, std::size_t count);
  Result<void> read_xored(IntColumn& out);
  Result<void> read_dictionary(IntColumn& out);
  Result<void> read_texts(CellColumn& out, std::size_t count);
  Result<void> skip_reals(std::size_t count);
  Result<void> skip_texts(std::size_t count);

  PayloadReader in_;
  const std::size_t entries_;
  std::uint64_t budget_ = 0;
  std::vector<ColumnShape> shapes_;
  std::vector<std::size_t> operations_of_;
  CellColumn skipped_;
};

}  // namespace dunlin
