#pragma once

#include "common/series/correction_sql.h"
#include "common/series/rollup_codec.h"

namespace dunlin::query {

// Says how many of some readings a correction selects. `some` also stands for "unknown".
enum class Reach { none, some, all };

// Evaluates the SQL of a correction for one hour of which only rollups remain.
class RollupUpdate {
 public:
  // `of_series` returns the columns that all readings share. The references must outlive the
  // object.
  RollupUpdate(const Catalog::Step& step, const Catalog::Shape& shape, CorrectionSql::Compiled& sql,
               CorrectionSql::Row of_series, RolledHour& hour)
      : step_(step), shape_(shape), sql_(sql), of_series_(std::move(of_series)), hour_(hour) {}

  Result<Reach> test();  // tests the condition
  // Sets the fields of all readings. Returns false, and changes nothing, unless that is exact.
  Result<bool> assign();

 private:
  std::size_t field_of(std::size_t column) const {
    return static_cast<std::size_t>(step_.fields[column]);
  }
  std::optional<Value> constant(std::size_t column) const;
  bool are_constant(const std::set<std::size_t>& columns) const;
  bool shows_texts(std::size_t column) const;
  bool keeps_nulls(std::size_t column) const;
  Result<Datum> value_for(std::size_t assignment, const Datum& old);
  Result<bool> assign(std::size_t assignment, std::vector<Rollup>& rollups);

  const Catalog::Step& step_;
  const Catalog::Shape& shape_;
  CorrectionSql::Compiled& sql_;
  const CorrectionSql::Row of_series_;
  RolledHour& hour_;
};

// Moves the values of a field into the readings that lack another one. Returns `some`, and changes
// nothing, unless that is exact.
Reach join_fields(RolledHour& hour, std::size_t from, std::size_t to);

}  // namespace dunlin::query
