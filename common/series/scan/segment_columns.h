#pragma once

#include <span>
#include <vector>

#include "common/core/codec/column_reader.h"

namespace dunlin::series {

// The readings that one operation of a segment has appended.
struct StoredBatch {
  std::uint32_t entry;  // counts from the segment's first
  std::uint32_t shape;  // a place in ColumnReader::shapes()
  std::size_t rows;
  std::uint64_t boot;  // 0 if the shape has none
};
// Returns the batches in log order. `common` has the columns of each shape.
std::vector<StoredBatch> list_batches(std::span<const ColumnReader::Operation> operations,
                                      std::span<const ColumnReader::SamplesColumns> common);

// Returns the payload of a stored segment, or an error unless it holds these entries of `log`.
Result<Bytes> stored_payload(ByteView body, const LogId& log, Seq first, Seq last);

// All readings of a segment, decoded as they were written. They depend on no catalog, so any reader
// can take its fields from them (SegmentRows::select()). Do not copy it, because the texts point
// into `payload`.
struct SegmentColumns {
  struct Readings {
    IntColumn times;
    std::vector<CellColumn> fields;  // empty if there are no readings
  };

  // Errors are those of stored_payload() and ColumnReader.
  static Result<SegmentColumns> decode(ByteView body, const LogId& log, Seq first, Seq last);
  std::size_t bytes() const;  // estimates its memory

  Seq first = 0;
  Bytes payload;
  std::vector<ColumnShape> shapes;
  std::vector<Readings> readings;  // for each shape
  std::vector<StoredBatch> batches;
};

}  // namespace dunlin::series
