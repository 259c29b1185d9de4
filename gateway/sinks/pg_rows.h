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
// What the table of a stream must have, so that it can take some blocks.
struct TableNeeds {
  std::map<std::string, ValueKinds> fields;  // those that have any value
  std::set<int> months;                      // as year * 12 + month - 1
};
TableNeeds needs_of(const std::vector<Block>& blocks);

// A table has one partition for each month of these years, and one for all other times.
inline constexpr int kFirstPartitionYear = 2000, kEndPartitionYear = 2100;

// One column of a COPY, and which values of a field it takes.
struct CopyColumn {
  std::string field;
  bool numbers = false, texts = false;
};
// Formats readings for COPY: node, name, epoch, track, seq, row, time, and then `columns`. Passes
// the text to `send` in pieces, so that the server works meanwhile. A time outside the years 1 to
// 9999 becomes NULL.
Result<void> format_copy(const std::vector<Block>& blocks, const std::vector<CopyColumn>& columns,
                         const std::function<Result<void>(std::string_view)>& send);

}  // namespace dunlin::gateway
