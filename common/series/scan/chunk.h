#pragma once

#include "common/series/catalog.h"
#include "common/storage/history/history_records.h"

// The series and chunks of a gateway's history, as one catalog sees them.
namespace dunlin::series {

// What the corrections may do to one written series.
struct SeriesCorrections {
  Tags tags;                       // as they were written
  std::vector<std::size_t> steps;  // the places of the shapes' steps that may select the series
  std::vector<Tags> outcomes;      // the tags that its readings may have in the end; never empty
  storage::Stamp stamp = 0;        // changes whenever the stamp of one of its chunks may
};

struct StoredSeries {
  const Catalog::Log* log = nullptr;      // any log of its author
  const Catalog::Shape* shape = nullptr;  // any schema of its written stream
  std::int64_t id = 0, span_max = 0;      // as in storage::SeriesInfo
  UtcMicros time_max = 0;
  bool mixed = false, untimed = false;  // see storage::SeriesKey
  // Null if the series is mixed, or its stream has no corrections.
  std::shared_ptr<const SeriesCorrections> corrections = {};
  // Corrections may split a series. If this is one of its outcomes, only those readings count.
  const Tags* only = nullptr;

  storage::Stamp stamp() const { return corrections ? corrections->stamp : log->stamp; }
};

struct Chunk {
  storage::ChunkInfo info;
  StoredSeries series;
  const Catalog::Log* log = nullptr;
  const Catalog::Shape* shape = nullptr;
  bool resolved = false;  // what compaction has derived from it holds for this reader

  TimeSpan times() const { return series.untimed ? kAllTimes : info.times; }
  bool has_readings() const { return info.has_readings(); }
};

}  // namespace dunlin::series
