#pragma once

#include <map>

#include "common/rules/condition.h"
#include "common/series/corrections/replacements.h"

namespace dunlin::gateway {

// A copy of the columns of shared tables from which one condition takes its limits. The key columns
// of a table are named after tags, and `device` is the device's name unless a series has that tag.
// A row with a former name counts, unless a later name has one.
class LimitTables {
 public:
  static constexpr std::int64_t kRowsMax = 100'000;

  // Reads tables.db. A table that cannot serve gives no limits, and error() says why.
  static LimitTables read(const std::string& data_dir, const rules::Condition& condition);

  // Returns the lookup for the series of one device. This object must outlive it.
  rules::Condition::FindLimit for_device(std::string device) const;
  const std::string& error() const { return error_; }
  bool operator==(const LimitTables&) const = default;

 private:
  struct Column {
    std::vector<std::string> key;
    std::map<std::vector<std::string>, SqlValue> rows;  // without the rows whose value is NULL
    bool operator==(const Column&) const = default;
  };
  static Result<Column> read_column(const std::string& data_dir,
                                    const rules::Condition::Limit& limit);

  std::map<std::pair<std::string, std::string>, Column> columns_;  // by table and column
  series::Replacements devices_;
  std::string error_;
};

}  // namespace dunlin::gateway
