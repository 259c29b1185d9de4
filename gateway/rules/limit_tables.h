#pragma once

#include <map>
#include <memory>

#include "common/rules/condition.h"
#include "common/series/corrections/replacements.h"
#include "gateway/rules/lineage.h"

namespace dunlin::gateway {

// A copy of the columns of shared tables from which one condition takes its limits. The key columns
// of a table are named after tags, and `device` is the device's name unless a series has that tag.
// A row with a former name of the device or of tags counts, unless a later name has one.
class LimitTables {
 public:
  static constexpr std::int64_t kRowsMax = 100'000;

  // Reads tables.db. A table that cannot serve gives no limits, and error() says why. Without a
  // `lineage`, reads one.
  static LimitTables read(const std::string& data_dir, const rules::Condition& condition,
                          std::shared_ptr<const Lineage> lineage = {});

  // Returns the lookup for the series of one device, whose id is `node` if that is known. This
  // object must outlive it.
  rules::Condition::FindLimit for_device(std::string device, std::string node = {}) const;
  const std::string& error() const { return error_; }
  // Compares the tables of one condition.
  bool operator==(const LimitTables& other) const {
    return std::tie(columns_, devices_, error_, lineage_) ==
           std::tie(other.columns_, other.devices_, other.error_, other.lineage_);
  }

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
  rules::Condition condition_;
  std::shared_ptr<const Lineage> lineage_;
};

}  // namespace dunlin::gateway
