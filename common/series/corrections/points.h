#pragma once

#include <deque>

#include "common/series/corrections/corrector.h"
#include "common/series/corrections/rewrite.h"

namespace dunlin::series {

// Makes points replace each other (log/points.h), and applies corrections, in the order in which
// all that happened. Before each correction, the writes that it covers merge, so that it sees what
// its author saw. Writes merge if they have the same device, time and present names. The latest
// write takes the values that it lacks from the earlier ones, which disappear. But an earlier write
// of the same node takes the values if its schema has the same fields and more.
//
// An object changes the readings of one segment or chunk, and looks at those of its neighbours.
// All readings must be decoded with everything(). Errors are those of Corrector.
class PointReplay {
 public:
  static WantedFields everything(const WantedFields& of_stream);

  // The arguments must outlive the object. run() calls `on_rewrite`, unless that is empty.
  PointReplay(Corrector& corrector, const Catalog::Log& log, SegmentRows& own,
              const OnRewrite& on_rewrite);

  // Returns whether a neighbour with these times may matter.
  bool needs(TimeSpan times) const;
  // Copies the points of a neighbour that matter.
  Result<void> add(const Catalog::Log& log, SegmentRows& neighbour);
  // Changes the own readings. Returns the rows that purged deletions have removed.
  // With `copy`, a value that a later write inherits also stays where it is. That is for readers
  // that may take the later write as it was written.
  Result<std::vector<std::size_t>> run(bool copy);
  // Returns a stream in which run() has left a point of one node as several rows, or null.
  const Catalog::Stream* split() const { return split_; }

 private:
  struct Source {
    const Catalog::Log* log;
    SegmentRows* rows;
    std::vector<SegmentRows::Change> changes = {};
  };
  struct Write {
    UtcMicros time;
    std::int64_t nanos;
    std::uint64_t series;  // see series_hash(); 0 if the reading is no point
    Source* source;
    const SegmentRows::Columns* columns;
    std::size_t row;
    bool gone = false, purged = false;
    const Write* heir = nullptr;  // the write that it has merged into
    std::size_t change = 0;       // its place in Source::changes, during a merge

    Seq seq() const { return static_cast<Seq>(columns->entries[row]); }
    bool has(std::size_t field) const {
      return columns->fields[field].tag(row) != CellTag::missing;
    }
  };

  static void list(Source& source, std::vector<Write>& out);
  bool is_earlier(const Write& a, const Write& b);
  const std::vector<int>& names_of(const SegmentRows::Columns& columns);
  int place_in(const Write& write, int name);
  bool matters(const Write& other, Write& own);
  void refresh(bool purged);
  Result<void> merge(const Correction* before, bool copy);
  bool can_hold(const Write& wide, const Write& narrow);
  std::vector<Write*> heirs_among(std::span<Write* const> writes);
  void merge_point(std::span<Write* const> writes, bool copy);

  Corrector& corrector_;
  const OnRewrite& on_rewrite_;
  std::deque<Source> sources_;  // the own one comes first
  std::deque<SegmentRows> copies_;
  std::vector<const Correction*> corrections_;  // those that may matter, in their order
  std::vector<Write> writes_;  // sorted by time and series; only the own ones until run()
  std::size_t replaced_ = 0;   // so many own writes are sure to disappear
  std::map<std::string, int> names_;
  std::map<std::pair<const Catalog::Shape*, std::size_t>, std::vector<int>> names_of_;
  const Catalog::Stream* split_ = nullptr;
  std::optional<Error> failure_;
};

}  // namespace dunlin::series
