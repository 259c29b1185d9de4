#include "common/storage/history/unused_definitions.h"

#include <sstream>

#include "common/core/codec/cbor.h"
#include "common/core/log/limits.h"
#include "common/storage/history/history.h"
#include "common/storage/meta.h"
#include "common/storage/row_values.h"

namespace dunlin::storage {

namespace {

constexpr char kUnusedMark[] = "unused ", kPurgedMark[] = "purged ";

std::string mark_prefix(const char* mark, const NodeId& node) {
  return mark + node.to_string() + " ";
}

IntervalSet parse_unused(std::string_view value) {
  IntervalSet ids;
  std::istringstream in{std::string(value)};
  for (Interval each; in >> each.first >> each.last && each.first <= each.last;) ids.insert(each);
  return ids;
}

// Lets `change` edit the marks of one epoch.
Result<void> change_marks(Connection& db, const char* mark, const NodeId& node, Epoch epoch,
                          const auto& change) {
  const std::string key = mark_prefix(mark, node) + std::to_string(stored(epoch.value));
  DUNLIN_ASSIGN(Statement select, db.cached("SELECT value FROM meta WHERE key = ?1"));
  DUNLIN_ASSIGN(const bool found, select.with(key).step());
  const IntervalSet before = found ? parse_unused(select.text(0)) : IntervalSet();
  select.reset();
  IntervalSet ids = before;
  change(ids);
  if (ids == before) return {};
  DUNLIN_TRY(note_redefined(db));
  if (ids.empty()) return db.run("DELETE FROM meta WHERE key = ?1", key);
  std::string value;
  for (const Interval& each : ids.intervals())
    value += std::to_string(each.first) + " " + std::to_string(each.last) + " ";
  value.pop_back();
  return write_meta(db, key, value);
}

void erase_definition(IntervalSet& ids, std::uint64_t id) {
  if (ids.contains(id)) ids.erase(Interval{id, id});
}

Result<DefinitionIds> read_marks(Connection& db, const std::string& prefix) {
  DUNLIN_ASSIGN(Statement select, db.cached("SELECT substr(key, length(?1) + 1), value FROM meta"
                                            " WHERE key > ?1 AND key < ?1 || ':'"));
  DefinitionIds ids;
  select.with(prefix);
  DUNLIN_FOR_EACH_ROW(select) {
    ids[Epoch{loaded(select.integer(0))}] = parse_unused(select.text(1));
  }
  return ids;
}

}  // namespace

Result<DefinitionIds> unused_definitions(Connection& db, const NodeId& node) {
  return read_marks(db, mark_prefix(kUnusedMark, node));
}

Result<DefinitionIds> purged_definitions(Connection& db, const NodeId& node) {
  return read_marks(db, mark_prefix(kPurgedMark, node));
}

Result<DefinitionIds> definitions_without_chunks(Connection& db, const NodeId& node) {
  // Each arriving segment reads the marks, so a node with scattered ids must not make them long.
  constexpr std::size_t kIntervalsMax = 32'768;
  DefinitionIds ids;
  DUNLIN_ASSIGN(Statement select,
                db.prepare("SELECT epoch, id FROM streams WHERE node = ?1 AND id > 0", node.bytes));
  std::size_t intervals = 0;
  DUNLIN_FOR_EACH_ROW(select) {
    IntervalSet& of_epoch = ids[Epoch{loaded(select.integer(0))}];
    const std::uint64_t id = loaded(select.integer(1));
    if (of_epoch.contains(id - 1) || ++intervals <= kIntervalsMax)
      of_epoch.insert(Interval{id, id});
  }
  const auto take = [&ids](const ChunkInfo& chunk) {
    erase_definition(ids[chunk.log.epoch], chunk.definition);
    return Result<void>();
  };
  DUNLIN_TRY(History(db).for_each<ChunkInfo>(
      take,
      "SELECT i.record FROM history_series s CROSS JOIN history_index i ON i.series = s.id"
      " WHERE s.node = ?1",
      node.bytes));
  return ids;
}

Result<void> mark_unused(Connection& db, const NodeId& node, DefinitionIds without_chunks) {
  DUNLIN_ASSIGN(Statement head,
                db.prepare("SELECT epoch, streams FROM logs l CROSS JOIN segments INDEXED BY"
                           " segments_head WHERE log = l.id AND node = ?1 AND track <> 0"
                           " AND compacted = 0",
                           node.bytes));
  DUNLIN_FOR_EACH_ROW(head) {
    CborReader in(head.blob(1));
    DUNLIN_ASSIGN(std::uint64_t count, in.array());
    for (; count > 0; --count) {
      DUNLIN_ASSIGN(const std::uint64_t id, in.uint());
      erase_definition(without_chunks[Epoch{loaded(head.integer(0))}], id);
    }
  }
  for (const auto& each : without_chunks)
    DUNLIN_TRY(change_marks(db, kUnusedMark, node, each.first,
                            [&](IntervalSet& ids) { ids = each.second; }));
  return {};
}

Result<void> mark_purged(Connection& db, const NodeId& node, const DefinitionIds& ids) {
  DUNLIN_ASSIGN(DefinitionIds unused, unused_definitions(db, node));
  for (const auto& each : ids) {
    const auto add = [&](IntervalSet& purged) {
      purged.insert(each.second);
      purged.erase(unused[each.first].complement({1, kSeqMax}));
    };
    DUNLIN_TRY(change_marks(db, kPurgedMark, node, each.first, add));
  }
  return {};
}

Result<void> mark_used(Connection& db, const LogId& log, std::span<const std::uint64_t> ids) {
  bool has_marks = false;
  const auto unmark = [&](IntervalSet& marked) {
    has_marks = !marked.empty();
    for (const std::uint64_t id : ids) erase_definition(marked, id);
  };
  DUNLIN_TRY(change_marks(db, kUnusedMark, log.node, log.epoch, unmark));
  return has_marks ? change_marks(db, kPurgedMark, log.node, log.epoch, unmark) : Result<void>();
}

}  // namespace dunlin::storage
