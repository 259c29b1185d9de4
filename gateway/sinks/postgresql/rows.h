#pragma once

#include <functional>
#include <set>

#include "gateway/sinks/batch.h"

namespace dunlin::gateway {

// Which kinds of values a field has in a batch.
struct ValueKinds {
  bool booleans = false, integers = false, fractions = false, texts = false;
  bool wide = false;  // a double cannot hold some integers or decimals exactly
  std::set<std::string> units = {};
  bool numbers() const { return booleans || integers || fractions; }
};
// The columns and monthly partitions that a stream's table needs to store some blocks.
struct TableNeeds {
  std::map<std::string, ValueKinds> fields;  // the fields that have at least one value
  std::set<int> months;                      // as year * 12 + month - 1
};
TableNeeds needs_of(const std::vector<Block>& blocks);

// A table has one partition for each month from the first of these years up to, but not including,
// the second. One more partition takes all other times.
inline constexpr int kFirstPartitionYear = 2000, kEndPartitionYear = 2100;

// Which numbers a type of column holds exactly.
enum class NumberRange { none, booleans, integers, doubles, all };

// One column of a COPY, and which values of a field it takes.
struct CopyColumn {
  std::string field;
  // The column takes the numbers of `range`, except those that a column for `other_range` holds.
  NumberRange range = NumberRange::none, other_range = NumberRange::none;
  bool texts = false;
};
// Formats readings for COPY: node, name, epoch, track, seq, row, time, and then `columns`. Passes
// the text to `send` in pieces, so that the server works meanwhile. A time outside the years 1 to
// 9999 becomes NULL.
Result<void> format_copy(const std::vector<Block>& blocks, const std::vector<CopyColumn>& columns,
                         const std::function<Result<void>(std::string_view)>& send);

}  // namespace dunlin::gateway
