#pragma once

#include "common/core/log/log_state.h"
#include "common/storage/history/history_records.h"
#include "common/storage/logs/log_store.h"
#include "common/storage/repair/page_file.h"

namespace dunlin::storage {

// The rows that a salvage finds in the pages of a damaged log.db. Free pages do not count, because
// they hold deleted rows.
struct Remains {
  // Where a value lies. The value may be damaged, so it must have a checksum or a signature.
  struct Place {
    std::int64_t id;  // of its row; the lists below are sorted by it
    PageNumber page;
    std::uint16_t cell, column;
  };
  struct HeadSegment {
    Interval entries;
    TimeSpan times;
    std::uint64_t readings;
  };

  // If damage hides which pages are free, `takes_orphans` reads those that no tree reaches, too.
  static Result<Remains> find(const std::string& path, bool takes_orphans);
  Bytes read(const Place& place, std::size_t columns_further = 0);
  // Returns false if all rows of a table were found.
  bool may_lack(const std::string& table);

  std::optional<PageFile> file;  // nothing if it has no sound page
  std::map<std::string, PageNumber> roots;
  std::uint64_t damaged_pages = 0;
  std::vector<Place> segments, ranges, gaps;  // with their second copies
  std::vector<Place> chunks, index, series;
  std::map<NodeId, Bytes> keys;
  std::vector<KnownNode> members;
  std::map<std::string, std::string> meta;
  std::map<std::int64_t, LogState> states;         // by the log's row id
  std::multimap<std::int64_t, HeadSegment> heads;  // likewise
};

// Copies the history into `fresh`, which must have the salvaged segments of `node`'s database.
Result<void> salvage_history(Remains& remains, const NodeId& node, LogStore& fresh);

}  // namespace dunlin::storage
