#include "common/storage/repair/repair.h"

#include <filesystem>

#include "common/base/os/private_paths.h"
#include "common/storage/file_version.h"
#include "common/storage/history/history.h"

namespace dunlin::storage {

namespace {

void append_big_endian(Bytes& out, std::uint64_t value, int size) {
  while (size-- > 0) out.push_back(static_cast<std::uint8_t>(value >> 8 * size));
}

void append_sqlite_varint(Bytes& out, std::uint64_t value) {
  for (int shift = 49; shift > 0; shift -= 7) {
    if (value >> shift != 0) out.push_back(static_cast<std::uint8_t>(value >> shift | 0x80));
  }
  out.push_back(static_cast<std::uint8_t>(value & 0x7f));
}

// Rebuilds the structure of damaged pages from the pointer map, which names each page's parent.
class PageRebuilder {
 public:
  explicit PageRebuilder(PageFile& file) : file_(file), roots_(file.roots()) {}

  std::optional<Bytes> rebuild(PageNumber number, Bytes bytes) {
    const Use::Kind kind = file_.use_of(number).kind;
    if (kind == Use::free) return has_freelist_ ? std::optional(bytes) : std::nullopt;
    if (!holds_chunks(number)) return std::nullopt;
    std::vector<PageNumber> below;
    for (PageNumber other = 3; other <= file_.pages(); ++other) {
      const Use use = file_.use_of(other);
      if (use.kind == Use::unknown && !file_.is_unused(other)) return std::nullopt;
      if (use.parent != number) continue;
      if (use.kind == Use::child) return std::nullopt;
      below.push_back(other);
    }
    if (kind == Use::root || kind == Use::child) return leaf(number, below);
    Bytes next;
    append_big_endian(next, below.empty() ? 0 : below[0], 4);
    std::ranges::copy(next, bytes.begin());
    return bytes;
  }

 private:
  using Use = PageFile::Use;

  // Each row of these tables has its own checksum, and the index says what the row was.
  bool holds_chunks(PageNumber number) {
    for (PageNumber steps = 0; number != 0 && steps < file_.pages(); ++steps) {
      if (number == roots_["history_chunks"] || number == roots_["history_derived"]) return true;
      number = file_.use_of(number).parent;
    }
    return false;
  }

  // Returns the row id after which the rows of a page begin.
  std::optional<std::uint64_t> id_before(PageNumber number) {
    for (Use use = file_.use_of(number); use.kind != Use::root; use = file_.use_of(number)) {
      const PageFile::Page parent = file_.read(use.parent);
      const std::vector<PageNumber> children = parent.children();
      const auto place = std::ranges::find(children, std::exchange(number, use.parent));
      if (!parent.is_right() || place == children.end()) return std::nullopt;
      if (place == children.begin()) continue;
      std::size_t at = parent.cell_at(static_cast<std::size_t>(place - children.begin()) - 1) + 4;
      return parent.varint(at);
    }
    return 0;
  }

  // Returns a leaf with an invalid record for each chain of overflow pages, so that deleting these
  // rows frees the chains. SQLite allows no empty leaf.
  std::optional<Bytes> leaf(PageNumber number, std::vector<PageNumber> chains) {
    std::optional<std::uint64_t> id = id_before(number);
    if (!id) return std::nullopt;
    if (chains.empty()) chains.push_back(0);
    const std::size_t usable = file_.usable_bytes(), local = local_bytes(usable, usable);
    Bytes page(file_.page_bytes()), pointers;
    std::size_t top = usable;
    for (const PageNumber chain : chains) {
      std::size_t size = local;
      for (PageNumber at = chain; at != 0; at = next_overflow(at)) size += usable - 4;
      Bytes record{0, 0}, cell;
      append_sqlite_varint(record, 12 + 2 * size);
      const auto header = static_cast<std::uint8_t>(record.size());
      record = {header, 0};
      append_sqlite_varint(record, 12 + 2 * (size - header));
      if (record.size() != header) return std::nullopt;
      record.resize(local);
      append_sqlite_varint(cell, size);
      append_sqlite_varint(cell, ++*id);
      cell.insert(cell.end(), record.begin(), record.end());
      if (chain != 0) append_big_endian(cell, chain, 4);
      if (top < cell.size() + 8 + 2 * chains.size()) return std::nullopt;
      top -= cell.size();
      std::ranges::copy(cell, &page[top]);
      append_big_endian(pointers, top, 2);
    }
    Bytes head{PageFile::Page::table_leaf, 0, 0};
    append_big_endian(head, chains.size(), 2);
    append_big_endian(head, top, 2);
    std::ranges::copy(head, page.begin());
    std::ranges::copy(pointers, &page[8]);
    return page;
  }

  PageNumber next_overflow(PageNumber number) {
    if (const PageFile::Page page = file_.read(number); page.is_right()) return page.number(0);
    for (PageNumber other = 3; other <= file_.pages(); ++other) {
      if (file_.use_of(other).parent == number) return other;
    }
    return 0;
  }

  PageFile& file_;
  std::map<std::string, PageNumber> roots_;
  const bool has_freelist_ = file_.free_pages().has_value();
};

void keep_evidence(const std::string& path, PageNumber number, const Bytes& page) {
  constexpr std::uintmax_t kEvidenceBytesMax = 1 << 20;
  const std::string name = path + ".damaged-pages";
  std::error_code absent;
  const bool has_room = std::filesystem::file_size(name, absent) < kEvidenceBytesMax;
  Bytes head;
  append_big_endian(head, number, 4);
  reserve_private_file(name);
  std::ofstream(name, has_room ? std::ios::app : std::ios::trunc) << as_text(head) << as_text(page);
}

template <typename Record>
Result<void> verify_records(Connection& db, const char* sql) {
  return History(db).for_each<Record>([](const Record&) { return Result<void>(); }, sql);
}

}  // namespace

Result<std::size_t> repair_pages(const std::string& path, PageNumber first, PageNumber last) {
  using State = PageFile::Page::State;
  constexpr std::size_t kRepairsMax = 256;
  DUNLIN_ASSIGN(PageFile file, PageFile::open(path, PageFile::Mode::write));
  std::optional<PageRebuilder> rebuilder;
  std::map<PageNumber, Bytes> repaired;
  for (PageNumber number = first; number <= std::min(last, file.pages()); ++number) {
    const PageFile::Page page = file.read(number);
    if (page.state == State::sound) continue;
    std::optional<Bytes> bytes;
    if (page.state == State::corrected) bytes = page.bytes;
    if (page.state == State::damaged && number > 1) {
      if (!rebuilder) rebuilder.emplace(file);
      bytes = rebuilder->rebuild(number, page.bytes);
    }
    if (!bytes || repaired.size() == kRepairsMax)
      return {Errc::corrupt, "page " + std::to_string(number) + " fails its checksum"};
    repaired[number] = *std::move(bytes);
  }
  for (const auto& [number, bytes] : repaired) {
    keep_evidence(path, number, file.read(number).bytes);
    DUNLIN_TRY(file.write(number, bytes));
  }
  return repaired.size();
}

Result<void> repair_header(const std::string& path) {
  constexpr PageNumber kFirstPages = 4;
  DUNLIN_ASSIGN(PageFile file, PageFile::open(path, PageFile::Mode::write));
  const PageFile::Page first = file.read(1);
  if (first.state == PageFile::Page::State::corrected) DUNLIN_TRY(repair_pages(path, 1, 1));
  if (first.is_right() || first.bytes[20] != kPageTrailerBytes ||
      first.number(60) > kLogFormat.newest || first.number(68) != kLogFormat.application_id ||
      database_exists(path + "-wal") || !file.passes_integrity_check())
    return {};
  // A backup changes only the first page. No accident changes several and leaves all trees valid.
  PageNumber last = first.number(28);
  for (PageNumber number = 2; number <= kFirstPages; ++number) {
    if (file.read(number).is_right()) last = 1;
  }
  for (PageNumber number = last; number > 0; --number) {
    PageFile::Page page = file.read(number);
    if (page.state != PageFile::Page::State::unreadable && !file.is_unused(number))
      DUNLIN_TRY(
          file.write(number, std::move(page.bytes), number == 1 || number == kFirstPages + 1));
  }
  return {};
}

Result<void> verify_history_metadata(Connection& db) {
  DUNLIN_TRY(verify_records<SeriesInfo>(db, "SELECT record FROM history_series"));
  DUNLIN_TRY(verify_records<ChunkInfo>(db, "SELECT record FROM history_index"));
  DUNLIN_TRY(verify_records<EntryRange>(db, "SELECT record FROM history_ranges"));
  DUNLIN_TRY(verify_records<EntryClocks>(db, "SELECT clocks FROM history_ranges"));
  DUNLIN_TRY(verify_records<Coverage>(db, "SELECT record FROM history_coverage"));
  return verify_records<Gap>(db, "SELECT record, id FROM history_gaps");
}

std::vector<std::string> evidence_of_damage(const std::string& path) {
  const std::filesystem::path file(path);
  std::vector<std::string> found;
  std::error_code error;
  for (std::filesystem::directory_iterator each(file.parent_path(), error), end; each != end;
       each.increment(error)) {
    if (each->path().filename().string().starts_with(file.filename().string() + ".damaged-"))
      found.push_back(each->path());
  }
  return found;
}

}  // namespace dunlin::storage
