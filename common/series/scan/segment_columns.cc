#include "common/series/scan/segment_columns.h"

#include "common/core/codec/segment_codec.h"
#include "common/core/codec/wrapping.h"

namespace dunlin::series {

namespace {

template <typename Item>
std::size_t heap_bytes(const std::vector<Item>& items) {
  constexpr std::size_t kBlockOverhead = 24;
  return items.capacity() == 0 ? 0 : items.capacity() * sizeof(Item) + kBlockOverhead;
}

}  // namespace

std::vector<StoredBatch> list_batches(std::span<const ColumnReader::Operation> operations,
                                      std::span<const ColumnReader::SamplesColumns> common) {
  std::vector<StoredBatch> batches;
  batches.reserve(operations.size());
  std::vector<std::size_t> next(common.size());
  for (const ColumnReader::Operation& op : operations) {
    if (op.shape == ColumnReader::kRaw) continue;
    const ColumnReader::SamplesColumns& of_shape = common[op.shape];
    const std::size_t nth = next[op.shape]++;
    batches.push_back({static_cast<std::uint32_t>(op.entry), static_cast<std::uint32_t>(op.shape),
                       static_cast<std::size_t>(of_shape.counts[nth]),
                       of_shape.boots.empty() ? 0 : to_unsigned(of_shape.boots[nth])});
  }
  return batches;
}

Result<Bytes> stored_payload(ByteView body, const LogId& log, Seq first, Seq last) {
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(body));
  if (header.log != log || header.first != first || header.last != last)
    return {Errc::corrupt, "its row has another segment"};
  return payload_of(header);
}

Result<SegmentColumns> SegmentColumns::decode(ByteView body, const LogId& log, Seq first,
                                              Seq last) {
  SegmentColumns out;
  out.first = first;
  DUNLIN_ASSIGN(out.payload, stored_payload(body, log, first, last));
  ColumnReader in(out.payload, static_cast<std::size_t>(last - first + 1));
  DUNLIN_ASSIGN(const std::vector<ColumnReader::Operation> operations, in.operations());
  out.shapes = in.shapes();
  out.readings.resize(out.shapes.size());
  std::vector<ColumnReader::SamplesColumns> common(out.shapes.size());
  for (std::size_t i = 0; i < common.size(); ++i) {
    DUNLIN_TRY(in.samples(i, common[i]));
    if (common[i].rows == 0) continue;
    Readings& readings = out.readings[i];
    readings.times = std::move(common[i].times);
    readings.fields.resize(static_cast<std::size_t>(out.shapes[i].fields));
    for (CellColumn& field : readings.fields) DUNLIN_TRY(in.field(common[i].rows, field));
  }
  out.batches = list_batches(operations, common);
  return out;
}

std::size_t SegmentColumns::bytes() const {
  std::size_t all = sizeof *this + heap_bytes(payload) + heap_bytes(shapes) + heap_bytes(readings) +
                    heap_bytes(batches);
  for (const Readings& each : readings) {
    all += heap_bytes(each.times) + heap_bytes(each.fields);
    for (const CellColumn& field : each.fields) {
      all += heap_bytes(field.tags) + heap_bytes(field.integers) + heap_bytes(field.reals) +
             heap_bytes(field.texts) + heap_bytes(field.dictionary);
    }
  }
  return all;
}

}  // namespace dunlin::series
