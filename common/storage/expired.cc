#include "common/storage/expired.h"

#include <sstream>

#include "common/core/codec/cbor.h"
#include "common/storage/meta.h"

namespace dunlin::storage {

namespace {

std::string expired_key(std::int64_t log) {
  return "expired " + std::to_string(log);
}

Result<std::uint64_t> bits_of_streams(ByteView ids) {
  CborReader reader(ids);
  DUNLIN_ASSIGN(const std::uint64_t count, reader.array());
  std::uint64_t bits = 0;
  for (std::uint64_t i = 0; i < count; ++i) {
    DUNLIN_ASSIGN(const std::uint64_t id, reader.uint());
    bits |= ExpiredReadings::bit_of(id);
  }
  return bits;
}

}  // namespace

Result<ExpiredReadings> read_expired(Connection& db, std::int64_t log) {
  DUNLIN_ASSIGN(const std::string text, read_meta(db, expired_key(log)));
  ExpiredReadings out;
  if (!text.empty()) std::istringstream(text) >> out.times.first >> out.times.last >> out.streams;
  return out;
}

Result<void> note_expired(Connection& db, std::int64_t log, Interval entries) {
  DUNLIN_ASSIGN(ExpiredReadings all, read_expired(db, log));
  DUNLIN_ASSIGN(Statement rows, db.cached(R"sql(
SELECT streams, time_min, time_max,
  (SELECT ifnull(min(time_min), 1) FROM anchored_spans WHERE segment = gone.id),
  (SELECT ifnull(max(time_max), 0) FROM anchored_spans WHERE segment = gone.id)
FROM segments gone WHERE log = ?1 AND first BETWEEN ?2 AND ?3 AND last <= ?3 AND readings > 0)sql"));
  rows.with(log, entries.first, entries.last);
  DUNLIN_FOR_EACH_ROW(rows) {
    const Result<std::uint64_t> bits = bits_of_streams(rows.blob(0));
    all.streams |= bits.ok() ? *bits : ~std::uint64_t{0};  // damage must not stop retention
    TimeSpan times;
    times.extend({rows.integer(1), rows.integer(2)});
    times.extend({rows.integer(3), rows.integer(4)});
    all.times.extend(times.empty() ? TimeSpan{kAllTimes.first, kAllTimes.first} : times);
  }
  if (all.times.empty()) return {};
  return write_meta(db, expired_key(log),
                    std::to_string(all.times.first) + " " + std::to_string(all.times.last) + " " +
                        std::to_string(all.streams));
}

}  // namespace dunlin::storage
