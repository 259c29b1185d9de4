#include "common/runtime/tables/table_feed.h"

#include "common/storage/set_aside.h"
#include "common/telemetry/log.h"

namespace dunlin::runtime {

using table::Author;

Result<TableFeed> TableFeed::open(Options options) {
  TableFeed feed(std::move(options));
  DUNLIN_ASSIGN(feed.stored_, TableLogs::open(feed.options_.data_dir));
  DUNLIN_TRY(feed.open_tables());
  return feed;
}

Result<void> TableFeed::open_tables() {
  DUNLIN_ASSIGN(const std::optional<Author> author, stored_->author_of(self()));
  if (!author) return {Errc::untrusted, "this node has no certificate"};
  DUNLIN_ASSIGN(tables_, table::Tables::open(path(), *author));
  DUNLIN_ASSIGN(building_, tables_->building());
  tables_->on_event(options_.on_event);
  return tables_->list_changes(static_cast<std::uint32_t>(options_.random()), options_.now());
}

Result<void> TableFeed::begin_anew(const Error& why) {
  log::warn("tables_rebuilt", {{"reason", why.message()}});
  tables_.reset();
  if (why.code == Errc::corrupt) {
    DUNLIN_TRY(storage::set_aside(path()));
  } else {
    DUNLIN_TRY(storage::delete_database(path()));
  }
  logs_.clear();
  due_.clear();
  batch_ = {};
  look_at_all();
  return open_tables();
}

Result<void> TableFeed::look() {
  DUNLIN_ASSIGN(std::string branches, storage::read_branches(stored_->files));
  if (std::exchange(all_, false) || branches != branches_) feed_.emplace(stored_->files);
  branches_ = std::move(branches);
  DUNLIN_ASSIGN(const std::vector<storage::FeedLog> changed, feed_->changed());
  for (const storage::FeedLog& log : changed) {
    if (log.log.track != kTablesTrack) continue;
    const Result<void> added = add(log);
    if (added.ok()) continue;
    if (added.error().code != Errc::revoked) return added;
    DUNLIN_TRY(begin_anew(added.error()));
    return look();
  }
  if (logs_.contains(self())) return {};
  DUNLIN_ASSIGN(const table::LogCursor own, tables_->cursor(self()));
  if (own.taken.empty()) return {};
  DUNLIN_TRY(begin_anew({Errc::revoked, "log.db has lost " + self().to_string()}));
  return look();
}

// Queues a log's new entries for applying to the tables. Returns `revoked` if the tables contain
// entries that the log no longer has, for example after a rollback or a certificate revocation.
Result<void> TableFeed::add(const storage::FeedLog& log) {
  DUNLIN_ASSIGN(const std::optional<Author> author, stored_->author_of(log.log));
  // The author's certificate may not have arrived yet. In that case, try this log again later.
  if (!author) return look_at_all(), Result<void>{};
  DUNLIN_ASSIGN(const table::LogCursor cursor, tables_->cursor(log.log));
  DUNLIN_ASSIGN(const Seq last, stored_->last_of(log));
  const bool replaced = !cursor.taken.empty() && cursor.rollbacks != log.rollbacks.times;
  if (replaced || cursor.taken.last().value_or(0) > last)
    return {Errc::revoked, "the tables have entries that " + log.log.to_string() + " has lost"};
  Log& known = logs_[log.log];
  known = {log, *author, cursor.taken};
  known.seen.insert({last + 1, kSeqMax});
  due_.insert(log.log);
  return {};
}

bool TableFeed::own_is_due() const {
  const auto own = due_.lower_bound({self().node, {}, {}});
  return (own != due_.end() && own->node == self().node) ||
         (batch_.log.node == self().node && batch_.next < batch_.entries.size());
}

// Loads the next unapplied segment, preferring this node's logs. Returns false if there is none.
Result<bool> TableFeed::next_batch() {
  while (!due_.empty()) {
    const auto own = due_.lower_bound({self().node, {}, {}});
    const LogId id = own != due_.end() && own->node == self().node ? *own : *due_.begin();
    Log& log = logs_.at(id);
    DUNLIN_ASSIGN(const std::optional<storage::FeedSegment> segment,
                  feed_->next(log.feed, log.seen));
    if (segment) {
      log.seen.insert(segment->fresh);
      DUNLIN_ASSIGN(std::vector<Entry> entries, segment->entries());
      batch_ = {id, std::move(entries)};
      return true;
    }
    due_.erase(id);
  }
  if (std::exchange(building_, false)) DUNLIN_TRY(tables_->finish_building());
  return false;
}

Result<bool> TableFeed::step() {
  if (batch_.next >= batch_.entries.size()) {
    DUNLIN_ASSIGN(const bool more, next_batch());
    if (!more) return false;
  }
  Log& log = logs_.at(batch_.log);
  const Result<table::Folded> folded = tables_->fold(
      log.author, log.feed.rollbacks.times, std::span(batch_.entries).subspan(batch_.next));
  if (!folded.ok()) {
    const Errc code = folded.error().code;
    if (code != Errc::revoked && code != Errc::corrupt) return folded.error();
    DUNLIN_TRY(begin_anew(folded.error()));
    DUNLIN_TRY(look());
    return true;
  }
  batch_.next += folded->next;
  log.waits = log.waits || folded->waiting > 0;
  if (!folded->defined) return true;
  for (auto& [id, each] : logs_) {
    if (!std::exchange(each.waits, false)) continue;
    DUNLIN_TRY(add(storage::FeedLog(each.feed)));
  }
  return true;
}

bool TableFeed::own_waits() const {
  const auto own = logs_.find(self());
  return own != logs_.end() && own->second.waits;
}

Result<void> TableFeed::complete_own(const std::stop_token& stop) {
  // Our own changes may wait for a table definition in another log, so apply the other logs too.
  while (building_ || own_is_due() || own_waits()) {
    if (stop.stop_requested())
      return {Errc::closed, "the program is stopping; nothing was written"};
    DUNLIN_ASSIGN(const bool more, step());
    if (!more && own_waits())
      return {Errc::backpressure,
              "the tables lack a change of this node, because its definition is not here yet"};
  }
  return {};
}

}  // namespace dunlin::runtime
