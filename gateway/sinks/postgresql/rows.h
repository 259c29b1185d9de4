#pragma once

#include <functional>
#include <set>

#include "gateway/sinks/batch.h"

namespace dunlin::gateway {

// Which kinds of values a field has in a batch.
struct ValueKinds {
  bool booleans = false, integers = false, fractions = false, texts = false;
  bool wide = false;        // a double cannot hold some integers or decimals exactly
  bool tag = false;         // some of the texts are the values of a tag
  bool long_texts = false;  // some texts are longer than kIndexedTextMax
  std::set<std::string> units = {};
  bool numbers() const { return booleans || integers || fractions; }
};
// The columns and monthly partitions that a stream's table needs to store some blocks.
struct TableNeeds {
  std::map<std::string, ValueKinds> fields;  // the tags and fields that have a value
  bool tags = false;                         // a schema has tags, so the table needs kTagsColumn
  bool points = false;   // a schema is that of points, so the table needs kLoggedColumn
  std::set<int> months;  // as year * 12 + month - 1
};
TableNeeds needs_of(const std::vector<Block>& blocks);

// A table has one partition for each month from the first of these years up to, but not including,
// the second. One more partition takes all other times.
inline constexpr int kFirstPartitionYear = 2000, kEndPartitionYear = 2100;

// Which numbers a type of column holds exactly.
enum class NumberRange { none, booleans, integers, doubles, all };

// The most bytes of a text in a column with an index. An entry of a B-tree may have 2,704 bytes,
// and append_copy_text() may triple the size.
inline constexpr std::size_t kIndexedTextMax = 800;
// Which texts a column takes: those up to kIndexedTextMax, the longer ones, or all.
enum class TextRange { none, indexed, longer, all };

// One column of a COPY, and which values of a field it takes.
struct CopyColumn {
  std::string field;
  // The column takes the numbers of `range`, except those that a column for `other_range` holds.
  NumberRange range = NumberRange::none, other_range = NumberRange::none;
  TextRange texts = TextRange::none;
};
// The columns of a COPY that follow node, name, epoch, track, seq, row and time.
struct CopyLayout {
  std::vector<CopyColumn> columns;
  bool points = false, tags = false;  // kLoggedColumn and kTagsColumn follow, in this order
};
// Formats readings for COPY. Passes the text to `send` in pieces, so that the server works
// meanwhile. A time outside the years 1 to 9999 becomes NULL.
Result<void> format_copy(const std::vector<Block>& blocks, const CopyLayout& layout,
                         const std::function<Result<void>(std::string_view)>& send);
// Returns SQL for a table with the columns node and time. It has each pair that a point has once.
std::string point_times_sql(const std::vector<Block>& blocks);

}  // namespace dunlin::gateway
