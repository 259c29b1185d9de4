#pragma once

#include <string>

#include "common/base/random.h"

namespace dunlin::simulation {

// Draws definitions and statements for the tables t0 to t5. Each of these has another type of key.
// Keys and values come from small sets, so that statements often meet the same rows and values.
class RandomSql {
 public:
  // With `plain`, draws only SQL that means the same in plain SQLite: no merge rules, and one type
  // for each column.
  RandomSql(Random& random, bool plain) : random_(random), plain_(plain) {}

  std::string definition();
  // Returns one to three statements. They may name tables and columns that do not exist.
  std::string write();

 private:
  std::string alteration(const std::string& table);
  std::string statement();
  std::string column(std::uint64_t number);
  std::string key(std::uint64_t table);
  std::string value(std::uint64_t column);
  std::string pick(std::initializer_list<const char*> texts);

  Random& random_;
  const bool plain_;
};

}  // namespace dunlin::simulation
