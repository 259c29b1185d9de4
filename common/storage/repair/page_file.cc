#include "common/storage/repair/page_file.h"

#include <algorithm>
#include <cstring>

namespace dunlin::storage {

std::size_t local_bytes(std::size_t payload, std::size_t usable, bool has_row_id) {
  const std::size_t most = has_row_id ? usable - 35 : (usable - 12) * 64 / 255 - 23;
  const std::size_t least = (usable - 12) * 32 / 255 - 23;
  if (payload <= most) return payload;
  const std::size_t rest = least + (payload - least) % (usable - 4);
  return rest <= most ? rest : least;
}

std::uint32_t PageFile::Page::number(std::size_t at, std::size_t size) const {
  std::uint32_t value = 0;
  for (std::size_t i = at; i < at + size; ++i)
    value = value << 8 | (i < bytes.size() ? bytes[i] : 0U);
  return value;
}

std::uint64_t PageFile::Page::varint(std::size_t& at) const {
  std::uint64_t value = 0;
  for (int i = 0; i < 8; ++i) {
    const std::uint32_t byte = number(at++, 1);
    value = value << 7 | (byte & 0x7f);
    if (byte < 0x80) return value;
  }
  return value << 8 | number(at++, 1);
}

std::size_t PageFile::Page::cells() const {
  if (!is_interior() && type() != index_leaf && type() != table_leaf) return 0;
  const std::size_t count = number(start + 3, 2);
  return count <= bytes.size() / 6 ? count : 0;
}

std::size_t PageFile::Page::cell_at(std::size_t cell) const {
  return number(start + (is_interior() ? 12 : 8) + 2 * cell, 2);
}

std::vector<PageNumber> PageFile::Page::children() const {
  std::vector<PageNumber> all;
  if (!is_interior()) return all;
  for (std::size_t cell = 0; cell < cells(); ++cell) all.push_back(number(cell_at(cell)));
  all.push_back(number(start + 8));
  return all;
}

// Closing a descriptor of our own would release the locks of all connections of this process.
Result<PageFile> PageFile::open(const std::string& path, Mode mode) {
  PageFile out;
  sqlite3* db = nullptr;
  const int code =
      sqlite3_open_v2(path.c_str(), &db,
                      mode == Mode::write ? SQLITE_OPEN_READWRITE : SQLITE_OPEN_READONLY, nullptr);
  out.db_.reset(db);
  sqlite3_int64 size = 0;
  if (code != SQLITE_OK ||
      sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &out.file_) != SQLITE_OK ||
      out.file_->pMethods == nullptr ||
      out.file_->pMethods->xFileSize(out.file_, &size) != SQLITE_OK)
    return Error{Errc::io, "cannot read " + path};
  out.find_page_size();
  if (out.page_bytes_ == 0) return Error{Errc::corrupt, path + " has no sound page"};
  out.pages_ = static_cast<PageNumber>(static_cast<std::uint64_t>(size) / out.page_bytes_);
  if (mode != Mode::without_wal) {
    out.wal_.open(path + "-wal", std::ios::binary);
    out.read_wal();
  }
  const Page first = out.read(1);
  if (first.is_right()) out.pages_ = first.number(28);
  out.has_map_ = first.is_right() ? first.number(52) != 0 : out.read(2).type() == Use::root;
  return out;
}

bool PageFile::read_at(std::uint64_t offset, Bytes& out) {
  for (int attempt = 0; attempt < 3; ++attempt) {
    if (file_->pMethods->xRead(file_, out.data(), static_cast<int>(out.size()),
                               static_cast<sqlite3_int64>(offset)) == SQLITE_OK)
      return true;
  }
  return false;
}

// The header comes last, for a file that another program has rewritten without checksums.
void PageFile::find_page_size() {
  Bytes page;
  for (std::uint64_t index = 0; index < 100'000; index += 1 + index / 4) {
    for (page_bytes_ = 512; page_bytes_ <= 32768; page_bytes_ *= 2) {
      page.resize(page_bytes_);
      if (read_at(index * page_bytes_, page) && has_valid_checksum(page)) return;
    }
  }
  page.resize(100);
  const bool has_header = read_at(0, page) && as_text(page).starts_with("SQLite format 3");
  page_bytes_ = has_header && page[16] >= 2 ? page[16] * 256U : 0;
}

// Finds the committed frames as SQLite's recovery does.
void PageFile::read_wal() {
  std::uint32_t sums[2] = {};
  const auto add = [&sums](ByteView bytes) {
    for (std::size_t i = 0; i < bytes.size() / 4; ++i) {
      std::uint32_t word = 0;
      std::memcpy(&word, &bytes[4 * i], 4);
      sums[i % 2] += word + sums[1 - i % 2];
    }
  };
  const auto next = [this](Page& part) {
    return !wal_.read(reinterpret_cast<char*>(part.bytes.data()), std::ssize(part.bytes)).fail();
  };
  Page header{Bytes(32), {}, 0}, frame{Bytes(24 + page_bytes_), {}, 0};
  if (!next(header)) return;
  add(ByteView(header.bytes).first(24));
  std::map<PageNumber, std::streamoff> uncommitted;
  for (std::streamoff at = 32 + 24; next(frame); at += std::ssize(frame.bytes)) {
    add(ByteView(frame.bytes).first(8));
    add(ByteView(frame.bytes).subspan(24));
    if (frame.number(8) != header.number(16) || frame.number(16) != sums[0] ||
        frame.number(20) != sums[1] || !has_valid_checksum(ByteView(frame.bytes).subspan(24)))
      break;
    uncommitted[frame.number(0)] = at;
    if (frame.number(4) == 0) continue;
    pages_ = frame.number(4);
    for (const auto& [page, offset] : std::exchange(uncommitted, {})) in_wal_[page] = offset;
  }
}

// Trying all bits of a page takes some milliseconds.
bool PageFile::correct(PageNumber number, Bytes& page) {
  constexpr std::size_t kSearchesMax = 1000;
  if (std::ranges::count(ByteView(page).last(kPageTrailerBytes), 0) == kPageTrailerBytes)
    return false;
  if (wrong_bits_.size() >= kSearchesMax && !wrong_bits_.contains(number)) return false;
  const auto flip = [&page](std::size_t bit) {
    page[bit / 8] = static_cast<std::uint8_t>(page[bit / 8] ^ (1U << bit % 8));
  };
  const auto [known, is_new] = wrong_bits_.try_emplace(number);
  for (std::size_t bit = 0; is_new && !known->second && bit < 8 * page.size(); ++bit) {
    flip(bit);
    if (has_valid_checksum(page)) known->second = bit;
    flip(bit);
  }
  if (known->second) flip(*known->second);
  return has_valid_checksum(page);
}

PageFile::Page PageFile::read(PageNumber number) {
  Page page{Bytes(page_bytes_), Page::State::unreadable, number == 1 ? 100U : 0U};
  if (const auto frame = in_wal_.find(number); frame != in_wal_.end()) {
    wal_.clear();
    wal_.seekg(frame->second)
        .read(reinterpret_cast<char*>(page.bytes.data()), std::ssize(page.bytes));
  } else if (number == 0 || !read_at(std::uint64_t{number - 1} * page_bytes_, page.bytes)) {
    return page;
  }
  page.state = Page::State::sound;
  if (!is_unused(number) && !has_valid_checksum(page.bytes))
    page.state = correct(number, page.bytes) ? Page::State::corrected : Page::State::damaged;
  return page;
}

Result<void> PageFile::write(PageNumber number, Bytes bytes, bool sync) {
  if (in_wal_.contains(number)) return {Errc::corrupt, "a page in the WAL is damaged"};
  write_page_checksum(bytes);
  const int size = static_cast<int>(page_bytes_);
  if (file_->pMethods->xWrite(file_, bytes.data(), size, sqlite3_int64{number - 1} * size) !=
          SQLITE_OK ||
      (sync && file_->pMethods->xSync(file_, SQLITE_SYNC_FULL) != SQLITE_OK))
    return {Errc::io, "cannot write page " + std::to_string(number)};
  return {};
}

bool PageFile::passes_integrity_check() {
  const auto stop_unless_ok = [](void*, int, char** row, char**) {
    return std::strcmp(row[0], "ok");
  };
  return sqlite3_exec(db_.get(), "PRAGMA integrity_check(1)", stop_unless_ok, nullptr, nullptr) ==
         SQLITE_OK;
}

PageFile::Use PageFile::use_of(PageNumber number) {
  if (!has_map_ || number < 2) return {};
  const auto spacing = static_cast<PageNumber>(usable_bytes() / 5 + 1);
  PageNumber map = (number - 2) / spacing * spacing + 2;
  if (is_unused(map)) ++map;
  if (number <= map) return {Use::map};
  if (map_.first != map) map_ = {map, read(map)};
  const std::size_t at = 5 * (number - map - 1);
  if (!map_.second.is_right() || map_.second.bytes[at] > Use::child) return {};
  return {static_cast<Use::Kind>(map_.second.bytes[at]), map_.second.number(at + 1)};
}

std::optional<std::vector<bool>> PageFile::free_pages() {
  std::vector<bool> free(pages_ + 1);
  Page page = read(1);
  for (PageNumber trunk = page.number(32); page.is_right(); trunk = page.number(0)) {
    if (trunk == 0) return free;
    if (trunk > pages_ || free[trunk]) break;
    free[trunk] = true;
    page = read(trunk);
    for (std::size_t i = 0; i < page.number(4) && i < page_bytes_ / 4; ++i) {
      if (const PageNumber leaf = page.number(8 + 4 * i); leaf <= pages_) free[leaf] = true;
    }
  }
  return std::nullopt;
}

std::optional<PageFile::Row> PageFile::row(const Page& page, std::size_t cell) {
  constexpr std::uint64_t kRowBytesMax = 64 << 20;
  constexpr std::size_t kColumnsMax = 16, kNumberBytes[] = {0, 1, 2, 3, 4, 6, 8, 8, 0, 0, 0, 0};
  if (page.type() == Page::table_interior) return std::nullopt;
  const bool has_id = page.type() == Page::table_leaf;
  std::size_t at = page.cell_at(cell) + (page.is_interior() ? 4 : 0);
  const auto size = static_cast<std::size_t>(std::min(page.varint(at), kRowBytesMax));
  Row out{has_id ? static_cast<std::int64_t>(page.varint(at)) : 0,
          has_id ? "T:" : "I:",
          {},
          page.is_right()};
  const std::size_t local = local_bytes(size, usable_bytes(), has_id);
  if (size == kRowBytesMax || at + local > usable_bytes()) return std::nullopt;
  Page payload{Bytes(&page.bytes[at], &page.bytes[at + local]), {}, 0};
  for (PageNumber next = page.number(at + local); payload.bytes.size() < size;) {
    if (next == 0 || next > pages_) return std::nullopt;
    const Page more = read(next);
    const std::size_t part = std::min(size - payload.bytes.size(), usable_bytes() - 4);
    payload.bytes.insert(payload.bytes.end(), &more.bytes[4], &more.bytes[4 + part]);
    out.is_right = out.is_right && more.is_right();
    next = more.number(0);
  }
  at = 0;
  const std::uint64_t header = payload.varint(at);
  if (header > size) return std::nullopt;
  for (auto rest = ByteView(payload.bytes).subspan(static_cast<std::size_t>(header));
       at < header;) {
    const std::uint64_t type = payload.varint(at);
    const std::uint64_t length = type < 12 ? kNumberBytes[type] : (type - 12) / 2;
    if (length > rest.size() || out.columns.size() == kColumnsMax) return std::nullopt;
    const ByteView value = rest.first(static_cast<std::size_t>(length));
    rest = rest.subspan(value.size());
    out.types += type == 0 ? 'n' : type < 12 ? 'i' : "bt"[type % 2];
    if (type >= 12) {
      out.columns.push_back({0, Bytes(value.begin(), value.end())});
      continue;
    }
    std::int64_t number = type == 9 ? 1 : length > 0 && value[0] >= 0x80 ? -1 : 0;
    for (const std::uint8_t byte : value) number = number << 8 | byte;
    out.columns.push_back({number});
  }
  return out;
}

bool PageFile::walk(PageNumber root, const std::function<void(PageNumber, const Page&)>& visit) {
  std::vector<bool> seen(pages_ + 1);
  bool right = true;
  for (std::vector<PageNumber> waiting{root}; !waiting.empty();) {
    const PageNumber number = waiting.back();
    waiting.pop_back();
    if (number == 0 || number > pages_ || seen[number]) {
      right = false;
      continue;
    }
    seen[number] = true;
    const Page page = read(number);
    right = right && page.is_right();
    visit(number, page);
    for (const PageNumber child : page.children()) waiting.push_back(child);
  }
  return right;
}

std::map<std::string, PageNumber> PageFile::roots() {
  std::map<std::string, PageNumber> found;
  const auto take = [&](PageNumber, const Page& page) {
    for (std::size_t cell = 0; cell < page.cells(); ++cell) {
      const std::optional<Row> each = row(page, cell);
      if (each && each->is_right && each->types == "T:tttit")
        found.emplace(as_text(each->columns[1].bytes),
                      static_cast<PageNumber>(each->columns[3].integer));
    }
  };
  if (read(1).is_right()) {
    walk(1, take);
    return found;
  }
  for (PageNumber number = 2; number <= pages_; ++number) take(number, read(number));
  return found;
}

}  // namespace dunlin::storage
