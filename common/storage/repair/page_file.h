#pragma once

#include <fstream>
#include <map>
#include <optional>

#include "common/base/owned.h"
#include "common/storage/page_checksums.h"

namespace dunlin::storage {

using PageNumber = std::uint32_t;  // the first is 1

// Reads the pages and rows of a damaged log.db, where SQLite would give up. It accepts any bytes,
// and takes no locks. The terms are those of https://sqlite.org/fileformat2.html.
class PageFile {
 public:
  enum class Mode {
    without_wal,  // a node may write meanwhile, so a sound page may seem damaged
    read,
    write,
  };
  // Returns `corrupt` if the size of the pages cannot be found.
  static Result<PageFile> open(const std::string& path, Mode mode);
  PageNumber pages() const { return pages_; }
  std::size_t page_bytes() const { return page_bytes_; }
  std::size_t usable_bytes() const { return page_bytes_ - kPageTrailerBytes; }
  // SQLite never uses the page at 1 GiB, where it puts its locks.
  bool is_unused(PageNumber number) const { return number == (1U << 30) / page_bytes_ + 1; }

  struct Page {
    enum class State { sound, corrected, damaged, unreadable };  // `corrected` had one wrong bit
    enum Type { index_interior = 2, table_interior = 5, index_leaf = 10, table_leaf = 13 };
    Bytes bytes;
    State state;
    std::size_t start;  // of the header of a b-tree page

    bool is_right() const { return state <= State::corrected; }
    std::uint32_t number(std::size_t at, std::size_t size = 4) const;  // zeros follow the page
    std::uint64_t varint(std::size_t& at) const;
    std::uint8_t type() const { return bytes[start]; }
    bool is_interior() const { return type() == index_interior || type() == table_interior; }
    std::size_t cells() const;
    std::size_t cell_at(std::size_t cell) const;
    std::vector<PageNumber> children() const;
  };
  Page read(PageNumber number);
  // Gives a page its checksum, and writes it. The WAL must not have that page.
  Result<void> write(PageNumber number, Bytes bytes, bool sync = true);
  // Runs SQLite's own check of all tables and indexes, which ignores the checksums.
  bool passes_integrity_check();

  // What the pointer map says about a page. The files of older agents lack that map.
  struct Use {
    enum Kind { unknown, root, free, first_overflow, later_overflow, child, map };
    Kind kind = unknown;
    PageNumber parent = 0;
  };
  Use use_of(PageNumber number);
  // Returns for each page whether it is free, or nothing if the freelist is damaged.
  std::optional<std::vector<bool>> free_pages();

  struct Row {
    struct Column {
      std::int64_t integer = 0;
      Bytes bytes = {};
    };
    std::int64_t id = 0;  // 0 in an index, and in a table without row ids
    // "T:" with a row id, else "I:". A letter for each column follows: n(ull), i(nteger), t(ext) or
    // b(lob).
    std::string types;
    std::vector<Column> columns;
    bool is_right = false;  // all its pages are
  };
  std::optional<Row> row(const Page& page, std::size_t cell);
  // Returns the root page of each table whose row in the schema is right. Reads the whole file if
  // the first page is damaged.
  std::map<std::string, PageNumber> roots();
  // Visits the b-tree pages below a root once each. Returns whether all are right.
  bool walk(PageNumber root, const std::function<void(PageNumber, const Page&)>& visit);

 private:
  bool read_at(std::uint64_t offset, Bytes& out);
  void find_page_size();
  void read_wal();
  bool correct(PageNumber number, Bytes& page);

  Owned<sqlite3, sqlite3_close> db_;
  sqlite3_file* file_ = nullptr;
  std::size_t page_bytes_ = 0;
  PageNumber pages_ = 0;
  std::ifstream wal_;
  std::map<PageNumber, std::streamoff> in_wal_;
  std::map<PageNumber, std::optional<std::size_t>> wrong_bits_;
  bool has_map_ = false;
  std::pair<PageNumber, Page> map_ = {};  // the last page of the pointer map that was read
};

// Returns how many bytes of a row lie in its b-tree page. The others lie in overflow pages.
std::size_t local_bytes(std::size_t payload, std::size_t usable, bool has_row_id = true);

}  // namespace dunlin::storage
