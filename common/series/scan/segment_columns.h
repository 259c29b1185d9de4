#pragma once

#include <memory>
#include <span>
#include <vector>

#include "common/core/codec/column_reader.h"
#include "common/core/log/interval_set.h"

namespace dunlin::series {

// The readings that one operation of a segment has appended.
struct StoredBatch {
  Seq seq;
  std::uint32_t shape;  // a place in ColumnReader::shapes()
  std::uint32_t rows;
  std::uint64_t boot;  // 0 if the shape has none
};
// Returns the batches in log order. `common` has the columns of each shape, and `first` is the
// first entry of the segment.
std::vector<StoredBatch> list_batches(std::span<const ColumnReader::Operation> operations,
                                      std::span<const ColumnReader::SamplesColumns> common,
                                      Seq first);

// Returns the payload of a stored segment, or an error unless it holds these entries of `log`.
Result<Bytes> stored_payload(ByteView body, const LogId& log, Interval entries);

// All readings of one or more segments, decoded as they were written. They depend on no catalog, so
// any reader can take its fields from them (SegmentRows::select()).
struct SegmentColumns {
  struct Readings {
    IntColumn times;
    std::vector<CellColumn> fields;  // empty if there are no readings
  };

  // Errors are those of stored_payload() and ColumnReader.
  static Result<SegmentColumns> decode(ByteView body, const LogId& log, Interval entries);
  void append(const SegmentColumns& later);
  std::size_t bytes() const;  // estimates its memory

  bool joined = false;                                 // append() has filled it
  std::vector<std::shared_ptr<const Bytes>> payloads;  // the texts point into these
  std::vector<ColumnShape> shapes;
  std::vector<Readings> readings;  // for each shape
  std::vector<StoredBatch> batches;
};

}  // namespace dunlin::series
