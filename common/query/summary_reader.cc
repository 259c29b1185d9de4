#include "common/query/summary_reader.h"

#include <filesystem>
#include <limits>

#include "common/codec/log_state_codec.h"
#include "common/query/summary_file.h"
#include "common/storage/row_values.h"
#include "common/storage/schema.h"

namespace dunlin::query {

std::optional<SummaryReader> SummaryReader::open(const std::string& database) {
  const std::string path = summary_file(database);
  std::error_code ignored;
  if (!std::filesystem::exists(path, ignored)) return std::nullopt;
  Result<storage::Connection> db = storage::Connection::open(path, SQLITE_OPEN_READONLY);
  if (!db.ok()) return std::nullopt;
  SummaryReader reader(*std::move(db));
  return reader.prepare().ok() ? std::optional(std::move(reader)) : std::nullopt;
}

Result<void> SummaryReader::prepare() {
  DUNLIN_ASSIGN(const std::int64_t version, db_.query_integer("PRAGMA user_version"));
  if (version != kSummaryVersion) return {Errc::unsupported, "summaries of another version"};
  DUNLIN_ASSIGN(select_log_, db_.prepare("SELECT id, taken, rollbacks FROM logs"
                                         " WHERE node = ?1 AND epoch = ?2 AND track = ?3"));
  DUNLIN_ASSIGN(select_field_,
                db_.prepare("SELECT id FROM fields WHERE stream = ?1 AND name = ?2"));
  DUNLIN_ASSIGN(select_days_,
                db_.prepare("SELECT day, hours FROM days WHERE log = ?1 AND field = ?2"
                            " AND day BETWEEN ?3 AND ?4 ORDER BY day"));
  return {};
}

Result<void> SummaryReader::start() {
  logs_.clear();
  DUNLIN_TRY(db_.execute("BEGIN"));
  const Result<std::int64_t> day = db_.query_integer("SELECT ifnull(max(day), -1e9) FROM begins");
  if (!day.ok()) {
    end();
    return day.error();
  }
  begin_ = *day <= -1'000'000'000 ? std::numeric_limits<std::int64_t>::min() : *day * kDayMicros;
  return {};
}

void SummaryReader::end() {
  (void)db_.execute("ROLLBACK");
}

Result<const SummaryReader::Log*> SummaryReader::find(
    const Catalog::Log& log, const std::map<std::int64_t, storage::Rollbacks>& rollbacks) {
  DUNLIN_ASSIGN(const bool found, select_log_.with(log.log).step());
  if (!found) return nullptr;
  Log out{.id = select_log_.integer(0)};
  CborReader reader(select_log_.blob(1));
  const Result<IntervalSet> taken = decode_intervals(reader);
  const std::uint64_t rolled_back = storage::loaded(select_log_.integer(2));
  select_log_.reset();
  if (!taken.ok()) return storage::as_corrupt(taken.error());
  const auto now = rollbacks.find(log.id);
  if (rolled_back != (now == rollbacks.end() ? 0 : now->second.times)) return nullptr;
  // The summaries are stale if they include entries that a revocation has since invalidated.
  if (taken->last().value_or(0) > log.last) return nullptr;
  out.taken = *taken;
  return &(logs_[log.log] = std::move(out));
}

Result<std::optional<SummaryReader::Days>> SummaryReader::days_of(const std::string& stream) {
  // The subqueries let SQLite find each min() and max() with one primary key lookup.
  DUNLIN_ASSIGN(
      storage::Statement select,
      db_.prepare("SELECT min((SELECT min(day) FROM days WHERE log = l.id AND field = f.id)),"
                  " max((SELECT max(day) FROM days WHERE log = l.id AND field = f.id))"
                  " FROM fields f, logs l WHERE f.stream = ?1"));
  DUNLIN_TRY(select.with(stream).step());
  if (sqlite3_column_type(select.raw(), 0) == SQLITE_NULL) return {std::nullopt};
  return std::optional(Days{select.integer(0), select.integer(1)});
}

Result<void> SummaryReader::read(const Log& log, const SummaryField& field, Range range,
                                 const TakeHour& take) {
  DUNLIN_ASSIGN(const bool known, select_field_.with(field.stream, field.name).step());
  if (!known) return {};
  const std::int64_t id = select_field_.integer(0);
  select_field_.reset();
  select_days_.with(log.id, id, day_of(range.first), day_of(range.last));
  DUNLIN_FOR_EACH_ROW(select_days_) {
    const UtcMicros begin = select_days_.integer(0) * kDayMicros;
    const Result<DayTotals> day = decode_day(select_days_.blob(1));
    if (!day.ok()) {
      select_days_.reset();
      return storage::as_corrupt(day.error());
    }
    for (std::size_t hour = 0; hour < day->size(); ++hour) {
      const UtcMicros start = begin + static_cast<std::int64_t>(hour) * kHourMicros;
      if ((*day)[hour].count == 0 || start < range.first || start > range.last) continue;
      const Result<void> taken = take(start, (*day)[hour]);
      if (!taken.ok()) {
        select_days_.reset();
        return taken.error();
      }
    }
  }
  return {};
}

}  // namespace dunlin::query
