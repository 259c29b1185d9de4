#pragma once

#include <set>

#include "dunlin/sql.h"

namespace dunlin::cli {

// Returns whether a REAL keeps the digits of a text such as 1.50. An id such as 007 is no number.
bool is_decimal_text(std::string_view text);

// Returns a valid name of a column for a heading: "price (EUR)" becomes price_EUR. A valid name
// stays.
std::string column_for_heading(std::string_view heading);

// Infers the column types and the primary key of a table from the rows of a file.
class TableGuess {
 public:
  explicit TableGuess(const std::vector<std::string>& names);

  // Takes a row with one value for each name into account.
  void add(const SqlValues& row);
  // Returns whether a column of the file can be the key. That is the column `id`, or else the first
  // one, if its values are distinct integers or texts. Otherwise the table gets generated ids.
  bool has_key() const { return distinct_ && columns_[key_].type() != "REAL"; }
  std::string create_statement(const std::string& table) const;

 private:
  struct Column {
    std::string name;
    bool integers = false, long_integers = false, reals = false, texts = false;  // what it holds
    std::string type() const;
  };

  std::vector<Column> columns_;
  std::size_t key_ = 0;  // the candidate for the key
  std::set<SqlValue> keys_;
  bool distinct_ = true;
};

}  // namespace dunlin::cli
