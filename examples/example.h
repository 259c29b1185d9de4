#pragma once

#include <iostream>

#include "dunlin/tables.h"

// Prints the result of a query that has one column of text.
inline dunlin::Result<void> print_lines(const dunlin::Result<dunlin::SqlResult>& result) {
  if (!result.ok()) return result.error();
  for (const dunlin::SqlValues& row : result->rows)
    std::cout << std::get<std::string>(row[0]) << std::endl;
  return {};
}

// Prints an error, and returns the exit code.
inline int finish(const dunlin::Result<void>& result) {
  if (!result.ok()) std::cerr << result.error().context << '\n';
  return result.ok() ? 0 : 1;
}

inline int usage(const char* text) {
  std::cerr << "usage: " << text << '\n';
  return 2;
}
