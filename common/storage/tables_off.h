#pragma once

#include <unistd.h>

#include <string>

// An agent whose tables were turned off keeps tables.db: its corrections still hold, and it goes on
// from there when the tables return. An empty file beside it tells readers that its rows are stale.
namespace dunlin::storage {

inline std::string off_mark_of(const std::string& tables_path) {
  return tables_path + ".off";
}

inline bool tables_are_off(const std::string& tables_path) {
  return ::access(off_mark_of(tables_path).c_str(), F_OK) == 0;
}

}  // namespace dunlin::storage
