#pragma once

#include <set>

#include "dunlin/sql.h"

namespace dunlin::cli {

// Returns distinct, valid names of columns for headings: "price (EUR)" becomes price_EUR, and
// "Größe" Grosse. A valid name stays.
std::vector<std::string> columns_for_headings(const std::vector<std::string>& headings);

// Infers the column types and the primary key of a table from the rows of a file.
class TableGuess {
 public:
  explicit TableGuess(const std::vector<std::string>& names);

  // Takes a row of TableFile::values() into account.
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
