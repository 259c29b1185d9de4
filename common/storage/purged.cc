#include "common/storage/purged.h"

#include "common/core/codec/log_state_codec.h"
#include "common/storage/meta.h"
#include "common/storage/row_values.h"

namespace dunlin::storage {

std::string intervals_text(const IntervalSet& entries) {
  Bytes bytes;
  CborWriter writer(bytes);
  encode_intervals(writer, entries);
  return to_hex(bytes);
}

Result<IntervalSet> intervals_from(std::string_view text) {
  const Result<Bytes> bytes = from_hex(text);
  if (!bytes.ok()) return as_corrupt(bytes.error());
  CborReader reader(*bytes);
  const Result<IntervalSet> entries = decode_intervals(reader);
  return entries.ok() ? entries : as_corrupt(entries.error());
}

Result<std::map<LogId, IntervalSet>> read_purged(Connection& db) {
  DUNLIN_ASSIGN(Statement select, db.cached("SELECT substr(key, 8), value FROM meta"
                                            " WHERE key > 'purged ' AND key < 'purged!'"));
  std::map<LogId, IntervalSet> purged;
  DUNLIN_FOR_EACH_ROW(select) {
    const Result<LogId> log = LogId::from_string(select.text(0));
    if (!log.ok()) return as_corrupt(log.error());
    DUNLIN_ASSIGN(purged[*log], intervals_from(select.text(1)));
  }
  return purged;
}

Result<void> write_purged(Connection& db, const LogId& log, const IntervalSet& entries) {
  return write_meta(db, "purged " + log.to_string(), intervals_text(entries));
}

}  // namespace dunlin::storage
