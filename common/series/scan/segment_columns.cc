#include "common/series/scan/segment_columns.h"

#include <algorithm>

#include "common/core/codec/segment_codec.h"
#include "common/core/codec/wrapping.h"

namespace dunlin::series {

namespace {

template <typename Item>
std::size_t heap_bytes(const std::vector<Item>& items) {
  constexpr std::size_t kBlockOverhead = 24;
  return items.capacity() == 0 ? 0 : items.capacity() * sizeof(Item) + kBlockOverhead;
}

template <typename Item>
void append_all(std::vector<Item>& to, const std::vector<Item>& from) {
  to.insert(to.end(), from.begin(), from.end());
}

// Returns the place of a text in a dictionary. Tags have few values, and should keep one place for
// each. Other texts may repeat in the dictionary, which keeps the search short.
std::int64_t place_of(std::string_view text, std::vector<std::string_view>& dictionary) {
  constexpr std::ptrdiff_t kSearchedMax = 32;
  const auto end = dictionary.begin() + std::min(std::ssize(dictionary), kSearchedMax);
  const auto found = std::find(dictionary.begin(), end, text);
  if (found != end) return found - dictionary.begin();
  dictionary.push_back(text);
  return std::ssize(dictionary) - 1;
}

void append_readings(SegmentColumns::Readings& all, const SegmentColumns::Readings& later) {
  const std::size_t known = all.times.size(), added = later.times.size();
  append_all(all.times, later.times);
  std::vector<std::int64_t> places;
  for (std::size_t i = 0; i < later.fields.size(); ++i) {
    CellColumn& to = all.fields[i];
    const CellColumn& from = later.fields[i];
    if (to.only && to.only != from.only) {
      to.tags.assign(known, *to.only);
      to.only.reset();
    }
    if (!to.only && from.only) to.tags.insert(to.tags.end(), added, *from.only);
    if (!from.only) append_all(to.tags, from.tags);
    append_all(to.integers, from.integers);
    append_all(to.reals, from.reals);
    places.clear();
    for (const std::string_view text : from.dictionary)
      places.push_back(place_of(text, to.dictionary));
    for (const std::int64_t text : from.texts)
      to.texts.push_back(places[static_cast<std::size_t>(text)]);
  }
}

}  // namespace

std::vector<StoredBatch> list_batches(std::span<const ColumnReader::Operation> operations,
                                      std::span<const ColumnReader::SamplesColumns> common,
                                      Seq first) {
  std::vector<StoredBatch> batches;
  batches.reserve(operations.size());
  std::vector<std::size_t> next(common.size());
  for (const ColumnReader::Operation& op : operations) {
    if (op.shape == ColumnReader::kRaw) continue;
    const ColumnReader::SamplesColumns& of_shape = common[op.shape];
    const std::size_t nth = next[op.shape]++;
    batches.push_back({first + op.entry, static_cast<std::uint32_t>(op.shape),
                       static_cast<std::uint32_t>(of_shape.counts[nth]),
                       of_shape.boots.empty() ? 0 : to_unsigned(of_shape.boots[nth])});
  }
  return batches;
}

Result<Bytes> stored_payload(ByteView body, const LogId& log, Interval entries) {
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(body));
  if (header.log != log || header.first != entries.first || header.last != entries.last)
    return {Errc::corrupt, "its row has another segment"};
  return payload_of(header);
}

Result<SegmentColumns> SegmentColumns::decode(ByteView body, const LogId& log, Interval entries) {
  SegmentColumns out;
  DUNLIN_ASSIGN(Bytes payload, stored_payload(body, log, entries));
  out.payloads.push_back(std::make_shared<const Bytes>(std::move(payload)));
  ColumnReader in(*out.payloads[0], static_cast<std::size_t>(entries.last - entries.first + 1));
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
  out.batches = list_batches(operations, common, entries.first);
  return out;
}

void SegmentColumns::append(const SegmentColumns& later) {
  joined = true;
  append_all(payloads, later.payloads);
  std::vector<std::uint32_t> places;
  for (std::size_t i = 0; i < later.shapes.size(); ++i) {
    const auto place = std::ranges::find(shapes, later.shapes[i]) - shapes.begin();
    places.push_back(static_cast<std::uint32_t>(place));
    if (place == std::ssize(shapes)) {
      shapes.push_back(later.shapes[i]);
      readings.emplace_back();
    }
    Readings& all = readings[places.back()];
    if (all.times.empty()) {
      all = later.readings[i];
    } else {
      append_readings(all, later.readings[i]);
    }
  }
  for (const StoredBatch& batch : later.batches)
    batches.emplace_back(batch).shape = places[batch.shape];
}

std::size_t SegmentColumns::bytes() const {
  std::size_t all = sizeof *this + heap_bytes(payloads) + heap_bytes(shapes) +
                    heap_bytes(readings) + heap_bytes(batches);
  for (const auto& payload : payloads) all += 2 * sizeof(Bytes) + heap_bytes(*payload);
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
