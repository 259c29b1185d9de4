#include "common/node/disk.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "common/base/check.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/node/process_clock.h"

namespace dunlin::node {

namespace {

using replication::ListOldest;
using replication::Read;
using replication::Retire;
using replication::Write;
using std::chrono::steady_clock;

// How long the checkpoint at shutdown waits for readers.
constexpr auto kStopCheckpoint = std::chrono::milliseconds(250);
constexpr auto kCheckEvery = std::chrono::seconds(1);
constexpr auto kCheckIdle = std::chrono::seconds(10);  // interval between disk checks while idle
constexpr std::uint64_t kRetireShare = 32;       // delete at least 1/32 of a size limit at a time
constexpr std::uint64_t kRoomLeast = 64 * 1024;  // with fewer free bytes, the disk counts as full
constexpr std::uint64_t kDropBytesMax = 32 << 20, kTightBytes = 4 << 20;
constexpr auto kShrinkTime = std::chrono::milliseconds(200);
constexpr auto kArrivalSpacing = std::chrono::hours(1);
constexpr int kAgeParts = 16;
constexpr auto kReconsiderAgain = std::chrono::minutes(10);
constexpr int kRestsPerStep = 40;
constexpr Duration kRestMax = std::chrono::seconds(1);
// Pause at least this many times as long as a merge step took: a slow step means a busy disk.
constexpr int kRestsOfSlowStep = 4;
constexpr std::size_t kLogsDueMax = 64;  // if more logs await a merge, merge even while busy
constexpr auto kMergeAgain = std::chrono::seconds(60);  // retry delay after a merge fails

// Bytes that each background integrity check (scrub) verifies. It covers at least one segment.
constexpr std::uint64_t kScrubBytes = 16 * 1024;

// Returns the free disk space. Uses a descriptor, which survives renames and permission changes.
Result<std::uint64_t> free_bytes(const FileDescriptor& folder, std::uint64_t* size = nullptr) {
  struct statvfs info{};
  if (::fstatvfs(folder.get(), &info) == 0) {
    if (size != nullptr) *size = std::uint64_t{info.f_blocks} * info.f_frsize;
    return std::uint64_t{info.f_bavail} * info.f_frsize;
  }
  return {Errc::io, std::string("cannot determine the free space: ") + std::strerror(errno)};
}

FileDescriptor folder_of(const std::string& path) {
  const std::string folder = std::filesystem::path(path).parent_path();
  return FileDescriptor(
      ::open(folder.empty() ? "." : folder.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
}

// Returns the inode of `path`, 0 if the file does not exist, or nothing on other stat() errors.
std::optional<ino_t> file_at(const std::string& path) {
  struct stat info{};
  if (::stat(path.c_str(), &info) == 0) return info.st_ino;
  return errno == ENOENT || errno == ENOTDIR ? std::optional<ino_t>(0) : std::nullopt;
}

// Returns how many bytes to delete if `bytes` exceeds the limit `bound`, else 0. Deleting at least
// bound / kRetireShare at a time keeps deletions infrequent.
std::uint64_t excess_of(std::uint64_t bytes, std::uint64_t bound) {
  return bytes > bound ? std::max(bytes - bound, bound / kRetireShare) : 0;
}

// Without a confirmed clock, we cannot tell whether a stamp lies in the future.
Hlc latest_credible_stamp() {
  const Moment now = process_clock::now();
  return now.confirmed() ? Hlc::of(static_cast<std::uint64_t>(now.utc + kUtcDay) / 1000, 0)
                         : Hlc{~std::uint64_t{0}};
}

// Returns the total bytes that this process has written to storage, according to /proc/self/io.
std::uint64_t bytes_written() {
  std::ifstream file("/proc/self/io");
  std::string key;
  std::uint64_t value = 0;
  while (file >> key >> value) {
    if (key == "write_bytes:") return value;
  }
  return 0;
}

// Returns how much of min_free_bytes a write must leave free. No other node has our own entries, so
// they may use a part. So may tables, which hold the deletions and rules that make room again.
std::uint64_t reserve_for(const Changes& changes, const DiskOptions& options) {
  std::uint64_t reserve = changes.refused.empty() ? 0 : options.free_min;
  for (const SegmentRecord& segment : changes.segments) {
    const bool own = segment.info.log.node == options.node;
    const std::uint64_t of_readings = own ? options.free_min / 4 : options.free_min;
    const std::uint64_t of_metadata = own ? 0 : options.free_min / 2;
    reserve = std::max(reserve, is_kept_whole(segment.info.log.track) ? of_metadata : of_readings);
  }
  return reserve;
}

}  // namespace

Duration merge_rest(Duration step, std::size_t logs_due) {
  const auto share = static_cast<Duration::rep>(std::max<std::size_t>(logs_due, 1));
  return std::max(std::min(kRestsPerStep * step, kRestMax), kRestsOfSlowStep * step) / share;
}

Disk::Disk(DiskOptions options, storage::LogStore store, Verifier& verifier, Reply reply)
    : options_(std::move(options)),
      file_(store.options()),
      folder_(folder_of(file_.path)),
      inode_(file_at(file_.path)),
      store_(std::move(store)),
      verifier_(verifier),
      reply_(std::move(reply)),
      epoch_(store_->epoch()) {
  thread_ = std::thread([this] { run(); });
}

Disk::~Disk() {
  stop();
}

void Disk::submit(replication::Output request) {
  {
    const std::lock_guard lock(mutex_);
    if (auto* write = std::get_if<Write>(&request)) {
      requests_.push(std::move(*write));
    } else if (auto* read = std::get_if<Read>(&request)) {
      requests_.push(std::move(*read));
    } else {
      requests_.push(std::move(std::get<ListOldest>(request)));
    }
    if (held_) return;
  }
  wake_.notify_one();
}

void Disk::hold(bool held) {
  {
    const std::lock_guard lock(mutex_);
    held_ = held && requests_.empty();  // or holds in quick succession would starve requests
  }
  if (!held) wake_.notify_one();
}

void Disk::flush_after(Duration delay) {
  {
    const std::lock_guard lock(mutex_);
    flush_at_ = steady_clock::now() + delay;
  }
  wake_.notify_one();
}

void Disk::post(std::function<void()> task) {
  {
    const std::lock_guard lock(mutex_);
    if (stopping_) return;
    tasks_.emplace_back([task = std::move(task)] {
      task();
      return Result<void>();
    });
  }
  wake_.notify_one();
}

Result<void> Disk::use_store(const Task& task, bool grows) {
  const auto run = [&]() -> Result<void> {
    if (!store_) return {Errc::io, "the database is not open"};
    check_place();
    if (grows && options_.free_min > 0) {
      DUNLIN_ASSIGN(const bool room, has_room());
      if (!room) {
        const std::lock_guard lock(mutex_);
        state_.writable = false;
        return {Errc::storage_full, "the disk has less free space than storage.min_free_bytes"};
      }
    }
    const Result<void> done = task(*store_);
    if (!done.ok() && (done.error().code == Errc::io || done.error().code == Errc::corrupt))
      reopen_after(done.error());
    return done;
  };
  std::unique_lock lock(mutex_);
  if (stopping_) return {Errc::closed, "the node is stopping"};
  std::future<Result<void>> done = tasks_.emplace_back(run).get_future();
  lock.unlock();
  wake_.notify_one();
  return done.get();
}

Result<void> Disk::truncate(std::vector<OldSegment> segments) {
  const auto ask = [&](storage::LogStore&) -> Result<void> {
    reply_(Retire{std::move(segments), Retire::Reason::compacted});
    return {};
  };
  return use_store(ask, false);
}

void Disk::run_task() {
  std::unique_lock lock(mutex_);
  if (tasks_.empty()) return;
  std::packaged_task<Result<void>()> task = std::move(tasks_.front());
  tasks_.pop_front();
  lock.unlock();
  task();
}

void Disk::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_one();
  if (thread_.joinable()) thread_.join();
}

DiskState Disk::state() const {
  const std::lock_guard lock(mutex_);
  DiskState state = state_;
  state.waiting = requests_.size();
  state.waiting_bytes = requests_.bytes();
  return state;
}

// Waits for requests, tasks or the next chore. Returns true if the wait ends with a due Flush.
bool Disk::await_work(std::unique_lock<std::mutex>& lock) {
  auto until =
      steady_clock::now() + (written_since_check_ > 0 || tight_ ? kCheckEvery : kCheckIdle);
  if (store_ && store_->merges_due() > 0) until = std::min(until, merge_at_);
  while (true) {
    const auto now = steady_clock::now();
    if (flush_at_ && *flush_at_ <= now) {
      flush_at_.reset();
      return true;
    }
    if (stopping_ || (!requests_.empty() && !held_) || !tasks_.empty() || now >= until)
      return false;
    wake_.wait_until(lock, std::min(until, flush_at_.value_or(until)));
  }
}

void Disk::run() {
  checked_at_ = steady_clock::now();
  check_space(true);
  while (true) {
    std::unique_lock lock(mutex_);
    const bool flushes = await_work(lock);
    if (flushes) {
      lock.unlock();
      reply_(replication::Flush{});
      lock.lock();
    }
    if (requests_.empty() && tasks_.empty() && stopping_) break;
    std::deque<DiskQueue::Request> round = requests_.next_round();
    const bool idle = round.empty() && !flushes && !flush_at_;
    lock.unlock();
    handle(std::move(round));
    run_task();
    check_space(false);
    if (idle || (store_ && store_->merges_due() > kLogsDueMax)) merge_segments();
  }
  // Checkpoint the WAL, so that the database file can be copied on its own. If a reader blocks the
  // checkpoint, it happens at the next startup.
  if (store_) {
    (void)store_->pass(std::chrono::duration_cast<Duration>(steady_clock::now() - checked_at_), {});
    (void)store_->checkpoint(kStopCheckpoint);
  }
  store_.reset();
  storage::LogStore::hold_room(file_);
}

void Disk::handle(std::deque<DiskQueue::Request> round) {
  std::vector<Write> batch;
  const auto finish_batch = [&] {
    if (!batch.empty()) write(std::exchange(batch, {}));
  };
  for (DiskQueue::Request& request : round) {
    if (auto* item = std::get_if<Write>(&request)) {
      if (const Result<void> admitted = admit(*item); admitted.ok()) {
        batch.push_back(std::move(*item));
      } else {
        reply_(replication::WriteFinished{item->token, admitted.error()});
      }
      continue;
    }
    finish_batch();
    const Error closed{Errc::io, "the database is not open"};
    if (const auto* read = std::get_if<Read>(&request)) {
      Result<std::vector<StoredSegment>> found =
          store_ ? store_->read(read->log, read->interval, read->bytes_max)
                 : Result<std::vector<StoredSegment>>(closed);
      if (!found.ok() && found.error().code == Errc::corrupt) reopen_after(found.error());
      reply_(replication::ReadFinished{read->token, std::move(found)});
    } else {
      const auto& list = std::get<ListOldest>(request);
      reply_(replication::OldestListed{list.token,
                                       store_ ? store_->oldest(list.log, list.bytes_min, list.from)
                                              : Result<std::vector<OldSegment>>(closed)});
    }
  }
  finish_batch();
}

Result<std::vector<WriteOutcome>> Disk::commit(const std::vector<Write>& batch) {
  if (!store_) reopen_after({Errc::io, "the database is not open"});
  if (!store_) return {Errc::io, "the database cannot be opened"};
  check_place();
  Changes joined;
  if (batch.size() > 1) joined = batch.front();
  for (std::size_t i = 1; i < batch.size(); ++i) joined.append(batch[i]);
  const Changes& changes = batch.size() > 1 ? joined : static_cast<const Changes&>(batch.front());
  if (options_.free_min > 0 && (!changes.segments.empty() || !changes.refused.empty())) {
    DUNLIN_ASSIGN(const bool room, has_room());
    if (!room) {
      full_ = true;
      DUNLIN_ASSIGN(const replication::StorageUsed used, measure());
      if (used.room(reserve_for(changes, options_)) < kRoomLeast)
        return {Errc::storage_full, "the disk has less free space than storage.min_free_bytes"};
    }
  }
  if (changes.epoch) next_epoch_ = changes.epoch;
  if (options_.role != Role::agent) {
    // A gateway that waits for its clock tells no device the time, but its charts must go on.
    const Moment now = process_clock::now();
    store_->set_arrival(!now.synchronised() && now.plausible() ? std::optional(now.utc)
                                                               : std::nullopt);
  }
  Result<std::vector<WriteOutcome>> outcomes = store_->commit(changes);
  if (outcomes.ok() && changes.epoch) epoch_ = *changes.epoch;
  return outcomes;
}

// A file that is too large for another reason than fresh segments stalls no write, since waiting
// would not help.
Result<void> Disk::check_stall() {
  const std::uint64_t bound = options_.retain_bytes;
  if (bound == 0 || state().database_bytes <= bound) return {};
  const std::uint64_t slack = std::max<std::uint64_t>(bound / 4, 2 << 20);
  std::uint64_t logged = 0;
  for (const auto& [track, bytes] : store_->track_bytes())
    logged += is_kept_whole(track) ? 0 : bytes;
  const Result<std::uint64_t> used = store_->used_bytes();  // commit() deals with a disk that fails
  if (logged <= slack || !used.ok() || *used <= bound + slack) return {};
  return Error{Errc::backpressure, "readings arrive faster than max_bytes can make room; try again",
               kWriteStall};
}

// Other nodes keep their entries, within their size limits, so we can refuse them for now.
Result<void> Disk::admit(const Write& item) {
  const auto has_foreign_readings = [this](const SegmentRecord& segment) {
    return segment.info.log.node != options_.node && !is_kept_whole(segment.info.log.track);
  };
  if (options_.role != Role::gateway || !store_ ||
      std::ranges::none_of(item.segments, has_foreign_readings))
    return {};
  return check_stall();
}

bool Disk::is_ample(std::uint64_t free) const {
  constexpr std::uint64_t kMarginBytes = 256 << 20;  // more than the WAL may still take
  const std::uint64_t bound = options_.retain_bytes;
  return free >= options_.free_min + kMarginBytes &&
         (bound == 0 || state().database_bytes <= bound);
}

// If the disk has filled up since, a small request still fits into the reserve for own entries.
bool Disk::has_ample_room() const {
  const DiskState last = state();
  return last.writable && is_ample(last.disk_free);
}

// An append cannot be taken back, and the last measurement may be ten seconds old.
Result<void> Disk::admit_client() {
  std::error_code unknown;
  const std::uint64_t free = std::filesystem::space(file_.path, unknown).available;
  if (!unknown && is_ample(free)) return {};
  return use_store([this](storage::LogStore&) { return check_stall(); }, /*grows=*/true);
}

// Checks the file system first, because measuring the database takes five SQL statements.
Result<bool> Disk::has_room() {
  DUNLIN_ASSIGN(const std::uint64_t free, free_bytes(folder_));
  if (free - std::min(free, options_.free_min) >= file_.wal_bytes_max + kRoomLeast) return true;
  DUNLIN_ASSIGN(const replication::StorageUsed used, measure());
  const std::lock_guard lock(mutex_);
  state_.disk_free = used.disk_free;  // so that it explains a change of `writable`
  return used.room(options_.free_min) >= kRoomLeast;
}

// Measures disk usage. The reported free space excludes a reserve for WAL growth, because even
// deletions must write to the WAL.
Result<replication::StorageUsed> Disk::measure() {
  replication::StorageUsed used;
  DUNLIN_ASSIGN(used.bytes, store_->used_bytes());
  DUNLIN_ASSIGN(used.spare, store_->spare_bytes());
  std::error_code none;
  const std::uintmax_t wal = std::filesystem::file_size(file_.path + "-wal", none);
  const std::uint64_t grown = none ? 0 : wal;
  const std::uint64_t reserved = file_.wal_bytes_max - std::min(file_.wal_bytes_max, grown);
  std::uint64_t disk_size = 0;
  DUNLIN_ASSIGN(const std::uint64_t free, free_bytes(folder_, &disk_size));
  used.disk_free = free - std::min(free, reserved);
  if (options_.stretches) used.free_beyond_limit = disk_size / 2;
  return used;
}

// Aborts if the database file was deleted or replaced. Writes to an unlinked file are lost on exit,
// so we must not report them as durable.
void Disk::check_place() const {
  const std::optional<ino_t> now = file_at(file_.path);
  if (!now || !inode_ || *now == *inode_) return;
  telemetry::error("database_replaced",
                   {{"path", file_.path},
                    {"now", *now == 0 ? "no such file" : "another file"},
                    {"next", "put the original file back before the program restarts"}});
  detail::fail_check(__FILE__, __LINE__, "the database was moved or replaced while running");
}

// Returns the resolution at which segment arrival times are recorded for age-based retention.
Duration Disk::arrival_spacing() const {
  Duration spacing = kArrivalSpacing;
  for (const auto& [track, age] : options_.retain_age) spacing = std::min(spacing, age / kAgeParts);
  return spacing;
}

void Disk::write(std::vector<Write> batch) {
  Result<std::vector<WriteOutcome>> outcomes = commit(batch);
  // Never write again on a handle whose fsync failed.
  const bool damaged = !outcomes.ok() && (outcomes.error().code == Errc::io ||
                                          outcomes.error().code == Errc::corrupt);
  if (damaged) reopen_after(outcomes.error());
  const auto stores = [](const Write& item) { return !item.segments.empty(); };
  const auto storing = std::count_if(batch.begin(), batch.end(), stores);
  const auto may_fit = [&](const Write& item) {
    return !stores(item) ||
           reserve_for(item, options_) < std::max<std::uint64_t>(options_.free_min, 1);
  };
  if (!outcomes.ok() && batch.size() > 1 &&
      (outcomes.error().code != Errc::storage_full || std::ranges::any_of(batch, may_fit))) {
    // Retry the writes individually, so that one failure does not fail the whole batch. In
    // particular, deletions must still succeed on a full disk.
    for (Write& item : batch) write({std::move(item)});
    return;
  }
  // A small write may still fit into the last page, so its success alone says nothing about room.
  const auto deletes = [](const Write& item) { return !item.releases.empty(); };
  if (!outcomes.ok()) {
    full_ = outcomes.error().code == Errc::storage_full;
    // The next check makes room on a peer, and a writer may be waiting.
    if (full_ && options_.role == Role::peer) written_since_check_ += options_.check_bytes;
  } else if (full_) {
    const Result<bool> room = has_room();
    full_ = !(room.ok() && *room) && std::ranges::none_of(batch, deletes);
  }
  if (!outcomes.ok() || storing > 0) {
    const std::lock_guard lock(mutex_);
    state_.writable = outcomes.ok() && !full_;
    // A full disk is a transient failure: the periodic space check sets `writable` again.
    last_write_ok_ = outcomes.ok() || full_;
  }
  std::size_t next = 0;
  for (const Write& item : batch) {
    if (!outcomes.ok()) {
      reply_(replication::WriteFinished{item.token, outcomes.error()});
      continue;
    }
    const auto begin = outcomes->begin() + static_cast<std::ptrdiff_t>(next);
    next += item.segments.size();
    const auto end = outcomes->begin() + static_cast<std::ptrdiff_t>(next);
    reply_(replication::WriteFinished{item.token, std::vector<WriteOutcome>(begin, end)});
    // A snapshot of table changes makes older log entries obsolete. Count it as a large write,
    // which triggers the next search for entries to delete at once.
    for (const SegmentRecord& segment : item.segments)
      written_since_check_ += segment.info.snapshot ? options_.check_bytes : segment.bytes->size();
    // The replica refuses changes of tables until a measurement shows the room that was freed.
    const auto of_tables = [](const auto& release) { return holds_tables(release.log.track); };
    if (std::ranges::any_of(item.releases, of_tables)) written_since_check_ += options_.check_bytes;
    tight_ = tight_ || !item.releases.empty();  // more may be due
  }
}

// Closes and reopens the database, because cached pages cannot be trusted after a failed fsync.
void Disk::reopen_after(const Error& error) {
  store_.reset();
  check_place();  // opening a deleted file would create an empty database
  if (error.code == Errc::corrupt) storage::LogStore::suspect(file_.path);
  // If the reopened file is still empty, it must not choose new ids for this node's logs, because
  // the running node continues to append under the old ids.
  file_.fresh_epoch = epoch_;
  Result<storage::LogStore> store =
      storage::LogStore::open(file_, options_.node, verifier_, nullptr);
  if (!store.ok() && store.error().code == Errc::corrupt) {
    telemetry::error("database_damaged",
                     {{"error", store.error().message()},
                      {"next", "the program stops; its next start salvages the readings"}});
    detail::fail_check(__FILE__, __LINE__, "the database is damaged; restart");
  }
  if (!store.ok()) {
    // Rate-limit this message, because every write tries to reopen the file.
    if (const auto repeated = warnings_.pass("reopen", steady_now())) {
      telemetry::error("database_reopen_failed", {{"after", error.message()},
                                                  {"error", store.error().message()},
                                                  {"repeated", *repeated}});
    }
    return;
  }
  if (store->epoch() == next_epoch_) epoch_ = store->epoch();
  if (store->epoch() != epoch_) {
    // Another database has taken this file's place. Stop, or we would append to the wrong logs.
    detail::fail_check(__FILE__, __LINE__, "the database was replaced while running; restart");
  }
  telemetry::warn("database_reopened", {{"after", error.message()}});
  store_ = *std::move(store);
  folder_ = folder_of(file_.path);
  inode_ = file_at(file_.path);
}

void Disk::merge_segments() {
  const auto begin = steady_clock::now();
  if (!store_ || store_->merges_due() == 0 || begin < merge_at_) return;
  const Result<std::uint64_t> merged = store_->merge_step();
  const auto end = steady_clock::now();
  const auto step = std::chrono::duration_cast<Duration>(end - begin);
  merge_at_ = end + (merged.ok() ? merge_rest(step, store_->merges_due()) : kMergeAgain);
  if (merged.ok()) {
    const std::lock_guard lock(mutex_);
    state_.segments_merged += *merged;
    return;
  }
  telemetry::warn("merge_failed", {{"error", merged.error().message()}});
  if (merged.error().code != Errc::storage_full && merged.error().code != Errc::backpressure)
    reopen_after(merged.error());
}

// Applies retention: asks the replica to delete expired segments. If none have expired and a size
// limit is exceeded, selects the segments that arrived first instead.
void Disk::retire(const replication::StorageUsed& used, std::uint64_t written) {
  std::vector<OldSegment> due;
  const auto add = [&](Result<std::vector<OldSegment>> found) {
    if (found.ok()) std::move(found->begin(), found->end(), std::back_inserter(due));
    if (!found.ok()) telemetry::warn("retention_failed", {{"error", found.error().message()}});
  };
  const auto ask = [&](Retire::Reason reason) {
    if (due.empty()) return false;
    reply_(Retire{std::exchange(due, {}), reason});
    return true;
  };
  add(store_->obsolete_segments(options_.has_broker ? options_.role : Role::peer));
  ask(Retire::Reason::compacted);
  if (options_.role == Role::gateway) return;  // its readings expire in its history
  if (options_.role == Role::peer) {
    add(store_->overtaken());
    add(oldest_of_group(used, written));
    return void(ask(Retire::Reason::bytes));
  }
  for (const LogId& id : store_->logs()) {
    const auto age = options_.retain_age.find(id.track);
    if (age != options_.retain_age.end()) add(store_->held_for(id, age->second));
  }
  const bool aged = ask(Retire::Reason::age);
  if (options_.retain_bytes > 0) {
    add(store_->overtaken());
    const std::uint64_t excess = excess_of(used.bytes, options_.retain_bytes);
    if (!aged && excess > 0) add(store_->first_arrived(excess));
  }
  ask(Retire::Reason::bytes);
}

void Disk::set_confirmed(std::map<LogId, IntervalSet> confirmed) {
  const std::lock_guard lock(mutex_);
  confirmed_ = std::move(confirmed);
}

// Returns the segments that a peer must drop. `written` is the file's last growth on a low disk.
Result<std::vector<OldSegment>> Disk::oldest_of_group(const replication::StorageUsed& used,
                                                      std::uint64_t written) {
  // Another program may have filled the disk only for a moment, so free no more than new entries
  // need. They use the free pages of the file.
  const std::uint64_t room = used.room(options_.drop_below);
  const std::uint64_t wanted = full_ ? room + kRoomLeast : 2 * written;
  const std::uint64_t needed =
      std::max(used.excess(options_.retain_bytes), wanted - std::min(wanted, room));
  if (needed > 0) return store_->first_written(needed, latest_credible_stamp());
  if (options_.retain_bytes == 0 || used.bytes <= options_.retain_bytes)
    return std::vector<OldSegment>();

  std::unique_lock lock(mutex_);
  const std::map<LogId, IntervalSet> confirmed = confirmed_;
  lock.unlock();
  const auto is_only_copy = [&](const LogId& log, Interval entries) {
    const auto acked = confirmed.find(log);
    return log.node == options_.node &&
           (acked == confirmed.end() || !acked->second.contains(entries));
  };
  // Finding a segment's stamp is slow, so a long backlog goes in parts.
  const std::uint64_t excess =
      std::min(excess_of(used.bytes, options_.retain_bytes), kDropBytesMax);
  return store_->first_written(excess, latest_credible_stamp(), is_only_copy);
}

// Gives back the room that the file has taken beyond its limit, for a short while at each call.
void Disk::shrink(const replication::StorageUsed& used) {
  const std::uint64_t limit = options_.size_limit;
  // Up to an eighth of free pages stays in a file that is still too large, for its next entries.
  const std::uint64_t target = used.bytes <= limit ? limit : used.bytes + used.bytes / 8;
  const auto end = steady_clock::now() + kShrinkTime;
  for (std::uint64_t spare = used.spare; limit > 0 && used.bytes + spare > target;) {
    const Result<bool> shrunk = store_->shrink();
    if (!shrunk.ok())
      return telemetry::warn("retention_failed", {{"error", shrunk.error().message()}});
    if (!*shrunk) return;
    tight_ = true;
    if (steady_clock::now() > end) return;
    spare = store_->spare_bytes().value_or(0);
  }
}

// An operator can release rejected segments from the quarantine. This function submits them for
// validation again, and repeats that after kReconsiderAgain if no outcome has been stored.
void Disk::reconsider() {
  const auto now = steady_clock::now();
  if (now >= reconsider_at_) {
    reconsidered_.clear();
    reconsider_at_ = now + kReconsiderAgain;
  }
  Result<std::vector<Quarantined>> released = store_->quarantine().released();
  if (!released.ok())
    return telemetry::warn("quarantine_failed", {{"error", released.error().message()}});
  // Stop tracking the resubmitted segments whose second validation has finished.
  std::erase_if(reconsidered_, [&](std::int64_t id) {
    return std::ranges::none_of(*released, [&](const Quarantined& item) { return item.id == id; });
  });
  std::erase_if(*released,
                [&](const Quarantined& item) { return !reconsidered_.insert(item.id).second; });
  if (!released->empty()) reply_(replication::Reconsider{*std::move(released)});
}

void Disk::check_space(bool force) {
  const auto now = steady_clock::now();
  // A check visits every log, so it runs less often in a large fleet.
  const auto pause = kCheckEvery * (1 + static_cast<int>(logs_ / 3000));
  if (!force && written_since_check_ < options_.check_bytes && now - checked_at_ < pause) return;
  if (!store_) return;
  check_place();
  // A scrub costs more than storing a reading, so writes do not make it run more often.
  const bool scrubs =
      force || now.time_since_epoch() / kCheckIdle != checked_at_.time_since_epoch() / kCheckIdle;
  if (const Result<void> sound = scrubs ? store_->scrub(kScrubBytes) : Result<void>();
      !sound.ok()) {
    // Rate-limit this message, because each integrity check finds the same corruption again.
    if (const auto repeated = warnings_.pass("scrub", steady_now())) {
      telemetry::error(
          "segment_damaged",
          {{"error", sound.error().message()},
           {"next",
            "restart the program: it keeps the undamaged segments and fetches the others again"},
           {"repeated", *repeated}});
    }
    if (sound.error().code == Errc::corrupt) storage::LogStore::suspect(file_.path);
  }
  const Result<void> passed =
      store_->pass(std::chrono::duration_cast<Duration>(now - checked_at_), arrival_spacing());
  if (!passed.ok()) telemetry::warn("retention_failed", {{"error", passed.error().message()}});
  checked_at_ = now;
  written_since_check_ = 0;
  const Result<std::uint64_t> refused = store_->quarantine().count();
  Result<replication::StorageUsed> used = measure();
  if (used.ok()) used->written = bytes_written();
  const DiskState before = state();
  {
    const std::lock_guard lock(mutex_);
    if (refused.ok()) state_.quarantined = *refused;
    // Report a full disk now rather than at the next write, which may be a long time away.
    // Without a reserve, only a failed write shows that the disk is full.
    const bool assume_room = options_.free_min == 0 && state_.writable;
    state_.writable =
        last_write_ok_ && used.ok() && (assume_room || used->room(options_.free_min) >= kRoomLeast);
    if (used.ok()) {
      state_.database_bytes = used->bytes;
      state_.bytes_max = used->stretched(options_.size_limit);
      state_.disk_free = used->disk_free;
      state_.bytes_written = used->written;
    }
  }
  if (!used.ok()) return telemetry::warn("disk_not_measured", {{"error", used.error().message()}});
  const std::vector<LogId> logs = store_->logs();
  logs_ = logs.size();
  if (options_.role != Role::gateway) used->own_tables = 0;
  for (const LogId& id : logs) {
    if (id.node != options_.node && holds_tables(id.track))
      used->tables[id.node] += store_->log_bytes(id);
    if (id.node == options_.node && holds_tables(id.track) && used->own_tables)
      *used->own_tables += store_->log_bytes(id);
    const bool own = id.node == options_.node || options_.former_nodes.contains(id.node);
    if (own && !is_kept_whole(id.track)) used->own[id] = store_->log_bytes(id);
  }
  reply_(*used);
  const bool was_low = before.database_bytes > 0 && before.disk_free < options_.drop_below;
  retire(*used, was_low ? used->bytes - std::min(used->bytes, before.database_bytes) : 0);
  tight_ = used->disk_free < kTightBytes;  // a writer that was refused may be waiting for room
  shrink(*used);
  reconsider();
}

}  // namespace dunlin::node
