#include "common/node/journal.h"

#include <unistd.h>

#include <algorithm>
#include <set>

#include "common/base/check.h"
#include "common/base/telemetry/log.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/varint.h"
#include "common/core/log/limits.h"
#include "common/node/journal_records.h"
#include "common/security/keys.h"

namespace dunlin::node {

namespace {

// Encoding a larger append would cost more than waiting for its commit.
constexpr std::size_t kJournalCellsMax = 100'000;

journal::Kind kind_of(ByteView record) {
  return static_cast<journal::Kind>(record.front());
}

// Adds an append for each run of `rows` that is `missing`.
void add_missing_runs(const replication::Append& source, const Rows& rows, Interval numbers,
                      const IntervalSet& missing, std::vector<replication::Append>& out) {
  for (Seq number = numbers.first; number <= numbers.last; ++number) {
    if (!missing.contains(number)) continue;
    if (number == numbers.first || !missing.contains(number - 1)) {
      out.push_back(source);
      out.back().rows = Rows(rows.fields());
      out.back().first_row = number;
    }
    out.back().rows.add_row(rows, static_cast<std::size_t>(number - numbers.first));
  }
}

// The boot of provisional readings needs an anchor, even if none of them had reached the disk.
void add_unanchored_boot(const replication::Append& append, storage::Contents& contents) {
  if (!append.boot) return;
  std::vector<UnanchoredBoot>& boots = contents.unanchored;
  auto at = std::ranges::lower_bound(boots, *append.boot, {}, &UnanchoredBoot::boot);
  if (at == boots.end() || at->boot != *append.boot) {
    const auto after = static_cast<UtcMicros>(contents.own_hlc.millis()) * 1000;
    at = boots.insert(at, {.boot = *append.boot, .after = after});
  }
  for (const UtcMicros time : append.rows.times()) at->times.extend({time, time});
}

}  // namespace

void Journal::OwnLogs::advance(Track track, const Hash& head) {
  begun = true;
  if (!is_kept_whole(track)) heads[track] = load_le64(head.data());
}

std::uint64_t Journal::OwnLogs::fingerprint(const NodeId& node) const {
  std::uint64_t sum = xxh64(node.bytes, begun ? epoch.value : 0);
  for (const auto& [track, head] : heads) sum += head;
  return sum;
}

Journal::Journal(std::string path, JournalOptions options, const NodeId& node)
    : path_(std::move(path)), options_(options), node_(node), id_(security::random_u64()) {}

Result<std::unique_ptr<Journal>> Journal::open(std::string path, JournalOptions options,
                                               const NodeId& node, storage::Contents& contents,
                                               std::vector<replication::Append>& replay) {
  std::unique_ptr<Journal> out(new Journal(std::move(path), options, node));
  out->logs_.epoch = contents.epoch;
  for (const LogState& log : contents.logs) {
    if (log.id().node == node && log.id().epoch == contents.epoch && log.head() > 0)
      out->logs_.advance(log.id().track, log.head_hash());
  }
  const Result<void> opened = out->open_file();
  if (!opened.ok() && opened.error().code == Errc::unsupported) return opened.error();
  Result<std::vector<replication::Append>> found = opened.ok() ? out->recover() : opened.error();
  if (found.ok()) {
    replay = *std::move(found);
  } else {
    telemetry::warn("journal_not_read", {{"error", found.error().message()}});
  }
  for (const replication::Append& append : replay) add_unanchored_boot(append, contents);
  out->compact();
  return out;
}

Result<void> Journal::open_file() {
  DUNLIN_ASSIGN(auto file, storage::MappedRecords::open(path_, options_.bytes_max));
  file_identity_ = file.identity();
  file_.emplace(std::move(file));
  return {};
}

// Takes over the state of the last run, and returns the appends that the logs lack.
Result<std::vector<replication::Append>> Journal::recover() {
  DUNLIN_CHECK(file_.has_value());
  std::optional<journal::Checkpoint> fitting;
  std::map<std::uint64_t, replication::Append> sources;
  std::vector<ByteView> appended;
  for (const ByteView record : file_->records()) {
    if (kind_of(record) == journal::Kind::checkpoint) {
      DUNLIN_ASSIGN(journal::Checkpoint each, journal::decode_checkpoint(record));
      if (each.logs == logs_.fingerprint(node_)) fitting = std::move(each);
    } else if (kind_of(record) == journal::Kind::source) {
      DUNLIN_ASSIGN(const std::uint64_t id, journal::decode_source_id(record));
      DUNLIN_ASSIGN(sources[id], journal::decode_source(record));
    } else {
      appended.push_back(record);
    }
  }
  std::vector<replication::Append> replay;
  const bool copied = fitting && fitting->file != file_identity_;
  if (!fitting) return replay;

  IntervalSet missing = fitting->missing;
  missing.insert({fitting->next_row, kSeqMax});
  Seq next_row = fitting->next_row;
  for (const ByteView record : appended) {
    DUNLIN_ASSIGN(const journal::RowsHead head, journal::decode_rows_head(record));
    const auto source = sources.find(head.source);
    if (source == sources.end()) return {Errc::corrupt, path_ + " has rows without a schema"};
    DUNLIN_ASSIGN(const Rows rows,
                  journal::decode_rows(record, source->second.schema.fields.size()));
    add_missing_runs(source->second, rows, head.numbers, missing, replay);
    next_row = std::max(next_row, head.numbers.last + 1);
  }
  for (const replication::Append& append : replay) missing_.insert(append.row_numbers());
  if (copied && !options_.replays_copies && !replay.empty()) {
    telemetry::warn("readings_not_stored",
                    {{"readings", std::exchange(missing_, {}).count()},
                     {"error", "the folder is a copy, and its original may have sent them"},
                     {"next", "start and stop the original once, if it has not run since"}});
    replay.clear();
  }
  next_row_ = next_row;
  next_source_ = sources.empty() ? 1 : sources.rbegin()->first + 1;
  if (!copied) id_ = fitting->journal;
  return replay;
}

bool Journal::add(const replication::Append& append, std::uint64_t boot) {
  const Interval numbers = append.row_numbers();
  next_row_ = numbers.last + 1;
  if (append.rows.size() * append.rows.fields() > kJournalCellsMax) return false;
  if (!file_ && !(open_file().ok() && compact())) file_.reset();
  if (!file_) return false;

  scratch_.clear();
  journal::put_source_body(scratch_, append, boot);
  const auto [source, fresh] = sources_.try_emplace(std::string(as_text(scratch_)), next_source_);
  if (fresh) {
    Bytes record;
    journal::put_source_head(record, next_source_++);
    record.insert(record.end(), scratch_.begin(), scratch_.end());
    if (!file_->append(record)) {
      sources_.erase(source);
      return false;
    }
  }
  scratch_.clear();
  journal::put_rows(scratch_, {source->second, numbers}, append.rows);
  const bool kept = file_->append(scratch_);
  if (scratch_.capacity() > 64 * 1024) scratch_ = Bytes();
  if (kept) missing_.insert(numbers);
  return kept;
}

void Journal::refused(const replication::Append& append, const Error& error) {
  telemetry::error("readings_not_stored", {{"stream", append.schema.name},
                                           {"readings", append.rows.size()},
                                           {"error", error.message()}});
  if (error.code == Errc::storage_full) return;
  missing_.erase(append.row_numbers());
  id_ = security::random_u64();
  compact();
}

Bytes Journal::checkpoint(const OwnLogs& logs, const IntervalSet& stored) const {
  IntervalSet missing = missing_;
  missing.erase(stored);
  return journal::encode({logs.fingerprint(node_), file_identity_, id_, next_row_, missing});
}

void Journal::on_write(const replication::Write& write) {
  Commit commit{write.token, write.epoch ? OwnLogs{*write.epoch} : logs_, write.rows};
  for (const SegmentRecord& segment : write.segments) {
    const LogId& log = segment.info.log;
    if (log.node == node_ && log.epoch == commit.logs.epoch)
      commit.logs.advance(log.track, segment.info.after);
  }
  if (commit.logs.fingerprint(node_) == logs_.fingerprint(node_)) return;
  commit_ = std::move(commit);
  // If neither finds room, a start after this commit replays nothing.
  if (file_ && !file_->append(checkpoint(commit_->logs, commit_->rows))) compact();
}

void Journal::on_write_finished(const replication::WriteFinished& finished) {
  if (!commit_ || commit_->token != finished.token || !finished.outcomes.ok()) return;
  logs_ = std::move(commit_->logs);
  missing_.erase(commit_->rows);
  commit_.reset();
  compact();
}

// Rewrites the file with the missing rows alone, so that it keeps to its first pages.
bool Journal::compact() {
  if (!file_) return false;
  const Bytes present = checkpoint(logs_, {});
  const Bytes coming = commit_ ? checkpoint(commit_->logs, commit_->rows) : Bytes();
  std::vector<ByteView> kept, sources;
  std::set<std::uint64_t> used;
  for (const ByteView record : missing_.empty() ? std::vector<ByteView>() : file_->records()) {
    if (kind_of(record) == journal::Kind::source) sources.push_back(record);
    if (kind_of(record) != journal::Kind::rows) continue;
    const Result<journal::RowsHead> head = journal::decode_rows_head(record);
    if (!head.ok() || !missing_.intersects(head->numbers)) continue;
    kept.push_back(record);
    used.insert(head->source);
  }
  std::erase_if(sources, [&](ByteView record) {
    return !used.contains(journal::decode_source_id(record).value_or(0));
  });
  kept.insert(kept.begin(), sources.begin(), sources.end());
  kept.emplace_back(present);
  if (commit_) kept.emplace_back(coming);
  if (!file_->replace(kept)) return false;
  std::erase_if(sources_, [&](const auto& source) { return !used.contains(source.second); });
  return true;
}

void Journal::close() {
  if (file_ && missing_.empty()) {
    file_.reset();
    ::unlink(path_.c_str());
    if (open_file().ok()) compact();
  }
  file_.reset();
}

}  // namespace dunlin::node
