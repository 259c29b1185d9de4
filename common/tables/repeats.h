#pragma once

#include <functional>
#include <optional>

#include "common/tables/store.h"

namespace dunlin::tables {

// Lets an insert win against an earlier delete that its author had not seen
// (docs/internals/tables.md, "Repeats").
//
// A higher generation always wins the merge. So the author of such an insert writes its row again
// in the next generation, with the first stamps. This class watches the merges for writes to
// repeat, and keeps them in the table `dunlin_repeats` until they are logged. Not thread-safe.
class Repeats {
 public:
  // `store` and `self` must outlive this object.
  Repeats(Store& store, const Author& self) : store_(store), self_(self) {}

  // Creates `dunlin_repeats` if the file lacks it.
  Result<void> prepare();
  // Tells whether a new file is still being built. The conflicts in stored logs cause no repeats.
  void set_building(bool building) { building_ = building; }

  // One row of a change in the log of `author`.
  struct Arrival {
    const Author& author;
    const Change& change;
    const Change::Row& row;
    const IncomingRow& in;
  };
  // Call it before each merge, with the present row. Returns RowState::own for the merged row.
  Result<OwnWrites> observe(const Table& table, const Bytes& key, const Arrival& arrival,
                            const RowState& state, const std::vector<Value>& values);

  // Returns false if next() has nothing.
  bool may_be_due() const { return may_be_due_ && !building_; }
  void look_again() { may_be_due_ = true; }
  // Returns the next change to log, which has one table. Applying it marks its rows as repeated.
  // `has_ended` tells whether this node's snapshots cover a log of one of its former epochs.
  using HasEnded = std::function<bool(const LogId&)>;
  Result<std::optional<Change>> next(const HasEnded& has_ended);

 private:
  struct Kept;
  struct Repeat;
  bool is_own(std::uint32_t log) const { return store_.logs()[log].node == self_.log.node; }
  OwnWrites own_writes(const Table& table, const Arrival& arrival, const RowState& state) const;
  bool displaces_extreme(const Table& table, const IncomingRow& in, const RowState& state) const;
  void follow(const Table& table, const Arrival& arrival, const RowState& state, Kept& kept) const;
  void prune(const Table& table, Kept& kept) const;
  Kept certain_of(const Table& table, Kept kept) const;
  Repeat repeat_of(const Table& table, const Kept& kept, const HasEnded& has_ended) const;
  Result<std::optional<Kept>> load(const Table& table, const Bytes& key);
  Result<void> save(const Table& table, const Bytes& key, const Kept& kept, bool is_due);
  Result<void> erase(std::uint32_t table, const Bytes& key);

  Store& store_;
  const Author& self_;
  bool building_ = true, may_be_due_ = true;
};

// Returns whether times decide between an insert and a delete in this table, through repeats.
bool has_repeats(const Table& table);

// Returns the stamp that the author's next write or snapshot must assume for a row. For a deleted
// row it covers the writes that the delete had seen, even if the deleting clock was behind.
UtcMicros latest_stamp(const Table& table, const RowState& state);

// Records a write of this node, whose cells have the stamp `time`.
void note_own_write(OwnWrites& own, const Change::Row& row, bool inserts, UtcMicros time);

}  // namespace dunlin::tables
