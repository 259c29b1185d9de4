#include "common/storage/repair/remains.h"

#include <set>

#include "common/core/codec/log_state_codec.h"
#include "common/core/log/chain.h"
#include "common/storage/row_values.h"

namespace dunlin::storage {

namespace {

// A page whose parent is destroyed belongs to no known table. The types of a row's columns tell the
// table, because they differ between all tables of schema.cc.
void classify_row(const PageFile::Row& row, Remains::Place place, Remains& out) {
  const auto integer = [&row](std::size_t column) { return row.columns[column].integer; };
  const auto bytes = [&row](std::size_t column) -> const Bytes& {
    return row.columns[column].bytes;
  };
  const auto add = [&](std::vector<Remains::Place>& to, std::int64_t id, std::size_t column) {
    to.push_back({id, place.page, place.cell, static_cast<std::uint16_t>(column)});
  };
  const std::string& types = row.types;
  const std::size_t last = row.columns.size() - 1;
  if (types == "T:niiiiiiibb") add(out.segments, row.id, last);
  if (types == "T:nbb") add(out.chunks, row.id, 1);
  if (types == "T:iiiiiiibb") add(out.ranges, integer(1), last - 1);
  if (types == "T:ntiiiiib") add(out.gaps, row.id, last);
  if (types == "T:nbtiiib") add(out.series, row.id, last);
  if (types == "I:iiiiiib") add(out.index, integer(2), last);
  if (types == "T:tiibb") add(out.ranges, integer(2), 3);
  if (types == "T:tiibn") add(as_text(bytes(0)) == "gap" ? out.gaps : out.segments, integer(2), 3);
  if (types.starts_with("I:bbt")) out.keys[node_id_of(bytes(1))] = bytes(1);
  if (!row.is_right) return;  // the other rows have no checksums of their own
  if (types.starts_with("I:bbt")) {
    out.members.push_back({node_id_of(bytes(1)), bytes(1), std::string(as_text(bytes(2))),
                           types == "I:bbtb" ? bytes(3) : Bytes()});
  }
  if (types == "I:tt") out.meta.emplace(as_text(bytes(0)), as_text(bytes(1)));
  if (types == "I:iiiiiii") {
    out.heads.insert(
        {integer(0),
         {{loaded(integer(1)), loaded(integer(2))}, {integer(3), integer(4)}, loaded(integer(5))}});
  }
  if (types == "T:nbiiiib" && bytes(1).size() == NodeId().bytes.size()) {
    LogId log{{}, Epoch{loaded(integer(2))}, Track{loaded(integer(3))}};
    std::ranges::copy(bytes(1), log.node.bytes.begin());
    Result<LogState> state = decode_log_state(log, bytes(last));
    if (state.ok()) out.states[row.id] = *std::move(state);
  }
}

}  // namespace

// The pointer map, the freelist and the trees each tell which pages are in use.
Result<Remains> Remains::find(const std::string& path, bool takes_orphans) {
  using Use = PageFile::Use;
  Remains out;
  Result<PageFile> opened = PageFile::open(path, PageFile::Mode::read);
  if (!opened.ok() && opened.error().code != Errc::corrupt) return opened.error();
  if (!opened.ok()) return out;
  PageFile& pages = out.file.emplace(*std::move(opened));
  out.roots = pages.roots();
  std::optional<std::vector<bool>> free = pages.free_pages();
  if (!free) {
    constexpr PageNumber kFirstRoots = 16;  // SQLite made these pages with the schema
    std::set<PageNumber> tops;
    for (PageNumber root = 3; root <= kFirstRoots; ++root) tops.insert(root);
    for (const auto& [name, root] : out.roots) tops.insert(root);
    free.emplace(pages.pages() + 1, true);
    bool whole = true;
    for (const PageNumber root : tops)
      whole &= pages.walk(root, [&](PageNumber number, const auto&) { (*free)[number] = false; });
    if (!whole && takes_orphans) free->assign(free->size(), false);
  }
  for (PageNumber number = 1; number <= pages.pages(); ++number) {
    const Use::Kind kind = pages.use_of(number).kind;
    const PageFile::Page page = pages.read(number);
    if (!page.is_right()) out.damaged_pages += 1;
    if (kind == Use::unknown ? bool{(*free)[number]} : kind != Use::root && kind != Use::child)
      continue;
    for (std::uint16_t cell = 0; cell < page.cells(); ++cell) {
      if (const auto row = pages.row(page, cell)) classify_row(*row, {0, number, cell, 0}, out);
    }
  }
  for (auto* list : {&out.segments, &out.ranges, &out.gaps, &out.chunks, &out.index, &out.series})
    std::ranges::sort(*list, {}, &Place::id);
  return out;
}

Bytes Remains::read(const Place& place, std::size_t columns_further) {
  std::optional<PageFile::Row> row = file->row(file->read(place.page), place.cell);
  const std::size_t column = place.column + columns_further;
  return row && column < row->columns.size() ? std::move(row->columns[column].bytes) : Bytes();
}

bool Remains::may_lack(const std::string& table) {
  bool whole = true;
  const auto check_rows = [&](PageNumber, const PageFile::Page& page) {
    if (page.type() == PageFile::Page::table_interior) return;
    for (std::size_t cell = 0; whole && cell < page.cells(); ++cell) {
      const std::optional<PageFile::Row> row = file->row(page, cell);
      whole = row && row->is_right;
    }
  };
  return !file || !file->walk(roots[table], check_rows) || !whole;
}

}  // namespace dunlin::storage
