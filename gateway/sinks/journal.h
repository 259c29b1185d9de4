#pragma once

#include "gateway/sinks/batch.h"

namespace dunlin::gateway {

// Says which log entries an output holds, as sets of entries under numeric keys. For Prometheus, a
// key is the time of a write, and `mark` is the time of the last marker sample that the server has
// shown (see Markers). A sink of files uses the key 0, and counts its writes in `mark`. As text, it
// has `mark` in the first line, and then one line "KEY LOG FIRST LAST" for each range of entries.
struct Journal {
  std::int64_t mark = 0;
  std::map<std::int64_t, Entries> records;

  // Returns `corrupt` for any text that text() would not produce.
  static Result<Journal> parse(std::string_view text);
  // A missing file gives an empty journal.
  static Result<Journal> read(const std::string& path);
  std::string text() const;

  Entries all() const;
  void add(std::int64_t key, const Entries& entries);
  void erase(const Entries& entries);
};

}  // namespace dunlin::gateway
