#include "common/core/codec/skeleton.h"

#include <algorithm>
#include <numeric>

#include "common/core/codec/wrapping.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

// The rows of a stripped operation have one cell each: the number of readings, the number of
// fields, and then the places, unless all of them are 0.
constexpr std::size_t kFirstPlace = 2;

constexpr std::uint64_t kRebuiltCellsMax = 1'000'000;
constexpr std::size_t kRebuiltSegmentsMax = 128;

std::uint64_t number_at(const Rows& stripped, std::size_t row) {
  return row < stripped.size() ? to_unsigned(stripped.cell(row, 0).integer) : 0;
}

// Sorts by entry, and within an entry in the natural order.
void sort_by_entry(ChunkRows& rows) {
  std::vector<std::uint32_t> order(rows.times.size());
  std::iota(order.begin(), order.end(), 0U);
  std::ranges::stable_sort(order, {}, [&rows](std::uint32_t row) {
    return std::pair(rows.entries[row], rows.times[row]);
  });
  const auto reorder = [&order]<typename Value>(std::vector<Value>& values) {
    std::vector<Value> sorted(values.size());
    for (std::size_t i = 0; i < order.size(); ++i) sorted[i] = values[order[i]];
    values = std::move(sorted);
  };
  reorder(rows.times);
  reorder(rows.entries);
  for (ChunkRows::Column& column : rows.columns) {
    reorder(column.tags);
    reorder(column.values);
  }
}

}  // namespace

void strip_readings(Samples& op, std::span<const std::int64_t> places) {
  if (op.rows.empty()) return;
  Rows stripped(1);
  const auto add = [&stripped](std::int64_t number) {
    stripped.begin_row(0);
    stripped.add_integer(number);
  };
  add(to_signed(op.rows.size()));
  add(to_signed(op.rows.fields()));
  if (std::ranges::count(places, 0) < std::ssize(places)) std::ranges::for_each(places, add);
  op.rows = std::move(stripped);
}

Result<Bytes> encode_like(const SegmentHeader& header, std::span<const Entry> entries) {
  const std::vector<ChainLink> links(entries.size());
  DUNLIN_ASSIGN(const SegmentRecord record,
                build_signed_segment(header.log, header.before, header.needs, {entries, links},
                                     header.signature));
  return *record.bytes;
}

Result<void> Rebuilder::add_skeleton(ByteView skeleton) {
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(skeleton));
  DUNLIN_ASSIGN(std::vector<Entry> entries, decode_entries(header));
  for (const Entry& entry : entries) {
    for (const Op& op : entry.ops) {
      const auto* samples = std::get_if<Samples>(&op);
      cells_ += 16;
      if (samples == nullptr || samples->rows.empty()) continue;
      const ChunkShape shape{samples->stream, samples->boot, number_at(samples->rows, 1)};
      if (shape.fields > kFieldsMax) return {Errc::malformed, "a skeleton has too many fields"};
      const bool fresh = readings_.try_emplace(shape, shape).second;
      cells_ += (number_at(samples->rows, 0) + (fresh ? 16 : 0)) * (shape.fields + 2);
    }
  }
  segments_[header.first] = std::move(entries);
  return {};
}

bool Rebuilder::full() const {
  return cells_ >= kRebuiltCellsMax || segments_.size() >= kRebuiltSegmentsMax;
}

Result<void> Rebuilder::add_chunk(ByteView chunk) {
  if (segments_.empty()) return {};
  DUNLIN_ASSIGN(const ChunkReader reader, ChunkReader::open(chunk));
  const Interval wanted{segments_.begin()->first, segments_.rbegin()->second.back().seq};
  const auto readings = readings_.find(reader.shape());
  if (readings == readings_.end()) return {};
  return readings->second.rows.add_chunk(reader, wanted);
}

Result<std::vector<Entry>> Rebuilder::take(Seq first) {
  auto segment = segments_.extract(first);
  if (segment.empty()) return {Errc::malformed, "a skeleton has another place than its row"};
  for (Entry& entry : segment.mapped()) DUNLIN_TRY(fill(entry));
  return std::move(segment.mapped());
}

Result<void> Rebuilder::fill(Entry& entry) {
  const Error misfit{Errc::malformed,
                     "the chunks do not fit the skeleton of entry " + std::to_string(entry.seq)};
  std::map<const Readings*, std::uint64_t> filled;
  for (Op& op : entry.ops) {
    auto* samples = std::get_if<Samples>(&op);
    if (samples == nullptr || samples->rows.empty()) continue;
    const Rows stripped = std::move(samples->rows);
    const auto found = readings_.find({samples->stream, samples->boot, number_at(stripped, 1)});
    if (found == readings_.end()) return misfit;
    ChunkRows& rows = found->second.rows;
    if (!std::exchange(found->second.sorted, true)) sort_by_entry(rows);
    const auto [begin, end] =
        std::equal_range(rows.entries.begin(), rows.entries.end(), to_signed(entry.seq));
    const auto first = static_cast<std::size_t>(begin - rows.entries.begin());
    const auto of_entry = static_cast<std::size_t>(end - begin);
    const std::uint64_t count = number_at(stripped, 0);
    if (count > of_entry) return misfit;
    samples->rows = Rows(rows.columns.size());
    samples->rows.reserve(static_cast<std::size_t>(count));
    std::uint64_t& next = filled[&found->second];
    for (std::size_t i = 0; i < count; ++i) {
      const std::uint64_t place = next++ + number_at(stripped, kFirstPlace + i);
      if (place >= of_entry) return misfit;
      rows.copy_row(first + static_cast<std::size_t>(place), samples->rows);
    }
  }
  return {};
}

}  // namespace dunlin
