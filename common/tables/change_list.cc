#include "common/tables/change_list.h"

namespace dunlin::tables {

namespace {

// Records in the table dunlin_changes are numbered like byte offsets: a record of 100 bytes that
// follows number 500 gets number 600. Subtracting two numbers thus gives the bytes between two
// records.
constexpr std::int64_t kLineBytes = 64;  // size of a record without its row data
constexpr std::int64_t kListBytesMax = 8 << 20;
constexpr std::int64_t kTrimEach = 256 << 10;
constexpr std::size_t kRowsBytesMax = 64 << 10;  // limit on the row data in one record

// Encodes a row as [name, value, name, value, ...]. Leaves `out` empty if `values` is null.
void encode_row(const Table& table, const std::vector<Value>& key, const std::vector<Value>* values,
                Bytes& out) {
  out.clear();
  if (values == nullptr) return;
  CborWriter writer(out);
  writer.array(2 * (key.size() + table.shown));
  for (std::size_t i = 0; i < key.size(); ++i) {
    writer.text(table.definition.key[i].name);
    encode_value(writer, key[i]);
  }
  for (std::size_t i = 0; i < table.shown; ++i) {
    writer.text(table.sql_columns[i].name);
    encode_value(writer, (*values)[i]);
  }
}

}  // namespace

Result<void> ChangeList::begin(std::uint32_t mark, UtcMicros now) {
  mark_ = mark;
  // Record 0 of dunlin_changes holds the creation time of tables.db. If the clock has since been
  // set back before that time, use `now` instead.
  DUNLIN_TRY(
      db_->run("INSERT INTO dunlin_changes(number, time) VALUES(0, ?1)"
               " ON CONFLICT DO UPDATE SET time = min(time, ?1)",
               now));
  DUNLIN_ASSIGN(since_, db_->query_integer("SELECT time FROM dunlin_changes WHERE number = 0"));
  DUNLIN_ASSIGN(newest_, db_->query_integer("SELECT max(number) FROM dunlin_changes"));
  DUNLIN_ASSIGN(insert_,
                db_->prepare("INSERT INTO dunlin_changes VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7)"));
  // Add an empty record, so that a reader has a position to start from before any row changes.
  return insert("", {}, {}, 0, now);
}

Result<void> ChangeList::add(const Table& table, const std::vector<Value>& key,
                             const std::vector<Value>* before, const std::vector<Value>* after,
                             std::uint32_t log, UtcMicros time) {
  if (!insert_.prepared()) return {};
  encode_row(table, key, before, before_);
  encode_row(table, key, after, after_);
  if (before_.size() + after_.size() > kRowsBytesMax) return add_reset(table);
  return insert(table.name, before_, after_, log, time);
}

Result<void> ChangeList::insert(std::string_view table, ByteView before, ByteView after,
                                std::uint32_t log, UtcMicros time) {
  if (!insert_.prepared()) return {};
  const std::int64_t last = newest_;
  newest_ += kLineBytes + static_cast<std::int64_t>(before.size() + after.size());
  DUNLIN_TRY(insert_.run(newest_, mark_, table, before, after, log, time));
  if (last / kTrimEach == newest_ / kTrimEach) return {};
  const std::string trim = "DELETE FROM dunlin_changes WHERE number BETWEEN 1 AND " +
                           std::to_string(newest_ - kListBytesMax);
  return db_->run(trim);
}

}  // namespace dunlin::tables
