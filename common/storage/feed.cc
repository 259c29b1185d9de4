#include "common/storage/feed.h"

#include <algorithm>
#include <cstdlib>

#include "common/storage/meta.h"
#include "common/storage/row_values.h"
#include "common/storage/shard_files.h"

namespace dunlin::storage {

namespace {

// Returns the key under which the table `meta` records how often and how far a log was rolled back.
std::string rollbacks_key(std::int64_t log) {
  return "rollbacks " + std::to_string(log);
}

Rollbacks parse_rollbacks(const std::string& text) {
  Rollbacks out;
  char* end = nullptr;
  out.times = std::strtoull(text.c_str(), &end, 10);
  if (*end == ' ') out.kept = std::strtoull(end, nullptr, 10);
  return out;
}

}  // namespace

Result<void> note_rollback(Connection& db, std::int64_t log, Seq last) {
  DUNLIN_ASSIGN(const std::string known, read_meta(db, rollbacks_key(log)));
  const Rollbacks before = parse_rollbacks(known);
  return write_meta(
      db, rollbacks_key(log),
      std::to_string(before.times + 1) + ' ' + std::to_string(std::min(before.kept, last)));
}

Result<std::map<std::int64_t, Rollbacks>> read_rollbacks(Connection& db,
                                                         const std::vector<std::string>& schemas) {
  std::map<std::int64_t, Rollbacks> rollbacks;
  for (const std::string& schema : schemas) {
    DUNLIN_ASSIGN(Statement select,
                  db.prepare("SELECT substr(key, 11), value FROM " + schema +
                             ".meta WHERE key > 'rollbacks ' AND key < 'rollbacks!'"));
    while (true) {
      DUNLIN_ASSIGN(const bool more, select.step());
      if (!more) break;
      rollbacks[select.integer(0)] = parse_rollbacks(std::string(select.text(1)));
    }
  }
  return rollbacks;
}

Result<std::string> read_branches(LogFiles& files) {
  std::string sql = "SELECT ''";
  for (const std::string& schema : files.schemas)
    sql += " || ' ' || (SELECT ifnull(group_concat(value), '') FROM " + schema +
           ".meta WHERE key = 'redefined' OR key > 'rollbacks ' AND key < 'rollbacks!')";
  return files.db.query_text(sql);
}

Result<std::vector<Entry>> FeedSegment::entries() const {
  DUNLIN_ASSIGN(std::vector<Entry> all, entries_of(body));
  std::erase_if(all, [this](const Entry& entry) { return !fresh.contains(entry.seq); });
  return all;
}

Result<std::vector<FeedLog>> Feed::changed() {
  DUNLIN_ASSIGN(const auto rollbacks, read_rollbacks(files_->db, files_->schemas));
  std::vector<FeedLog> logs;
  for (const std::string& schema : files_->schemas) {
    DUNLIN_ASSIGN(
        const std::int64_t newest,
        files_->db.query_integer("SELECT ifnull(max(id), 0) FROM " + schema + ".segments"));
    std::int64_t& known = newest_[schema];
    if (newest == known) continue;
    DUNLIN_ASSIGN(Statement select,
                  files_->db.prepare("SELECT id, node, epoch, track FROM " + schema +
                                     ".logs WHERE ?1 = 0 OR id IN (SELECT log FROM " + schema +
                                     ".segments WHERE id > ?1)"));
    select.bind(1, known);
    while (true) {
      DUNLIN_ASSIGN(const bool more, select.step());
      if (!more) break;
      FeedLog& log = logs.emplace_back(FeedLog{.id = select.integer(0)});
      DUNLIN_ASSIGN(log.log, read_log_id(select, 1));
      if (const auto found = rollbacks.find(log.id); found != rollbacks.end())
        log.rollbacks = found->second;
    }
    known = newest;
  }
  return logs;
}

Result<std::optional<FeedSegment>> Feed::next(const FeedLog& log, const IntervalSet& taken) {
  const std::string schema = schema_of(shard_of_id(log.id));
  Statement& select = select_[schema];
  if (!select.prepared()) {
    DUNLIN_ASSIGN(
        select,
        files_->db.prepare("SELECT first, last, readings, time_min, time_max, body FROM " + schema +
                           ".segments WHERE log = ?1 AND first >= ?2 AND last >= ?3"
                           " ORDER BY first, last LIMIT 1"));
  }
  for (Seq seq = taken.first_absent(1);;) {
    // A segment that contains `seq` starts at most kSegmentEntriesMax entries earlier.
    select.bind(1, log.id).bind(2, stored(seq > kSegmentEntriesMax ? seq - kSegmentEntriesMax : 0));
    DUNLIN_ASSIGN(const bool found, select.bind(3, stored(seq)).step());
    if (!found) return {std::nullopt};
    FeedSegment segment;
    segment.interval = {loaded(select.integer(0)), loaded(select.integer(1))};
    segment.fresh =
        taken.complement({std::max(seq, segment.interval.first), segment.interval.last});
    segment.readings = loaded(select.integer(2));
    segment.time_min = select.integer(3);
    segment.time_max = select.integer(4);
    if (!segment.fresh.empty()) {
      const ByteView body = select.blob(5);
      // Copy the body so that the statement can be reset. An open statement blocks WAL checkpoints.
      body_.assign(body.begin(), body.end());
      segment.body = body_;
    }
    select.reset();
    if (!segment.fresh.empty()) return {std::move(segment)};
    seq = taken.first_absent(segment.interval.last + 1);
  }
}

}  // namespace dunlin::storage
