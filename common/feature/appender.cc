#include "common/feature/appender.h"

#include <algorithm>
#include <atomic>
#include <future>
#include <mutex>

#include "common/core/log/limits.h"
#include "common/core/log/stream_quota.h"
#include "common/ingest/series_keys.h"
#include "common/node/new_rows.h"
#include "common/node/node.h"
#include "common/node/quotas.h"

namespace dunlin::feature {

namespace {

// Estimates what readings take on the disk. Most readings repeat the tags and texts of their
// series, and those take little.
class SizeEstimate {
 public:
  std::uint64_t of(const StreamSchema& schema, const Rows& rows) {
    constexpr std::size_t kSeriesSlots = 1 << 16, kRepeatedBytesMax = 1024;
    constexpr std::uint64_t kTimeBytes = 4, kNumberBytes = 8;
    last_texts_.resize(kSeriesSlots);
    const ingest::SeriesKeys keys(schema, rows);
    std::vector<std::uint64_t> names;  // 0 for a tag, which the key covers
    names.reserve(schema.fields.size());
    for (const Field& field : schema.fields)
      names.push_back(field.type == FieldType::tag ? 0 : ingest::name_hash(field.name));
    std::uint64_t bytes = rows.size() * kTimeBytes;
    for (std::size_t row = 0; row < rows.size(); ++row) {
      const std::uint64_t series = keys.series(row);
      std::uint64_t texts = series, text_bytes = 0;
      for (std::size_t field = 0; field < rows.fields(); ++field) {
        const Cell& cell = rows.cell(row, field);
        if (cell.kind == Cell::Kind::missing) continue;
        bytes += cell.kind == Cell::Kind::text ? 1 : kNumberBytes;
        if (cell.kind != Cell::Kind::text) continue;
        // A sum of hashes does not depend on the order of the fields, which varies between
        // requests.
        if (names[field] != 0) texts += ingest::tag_key(names[field], rows.text(cell));
        text_bytes += cell.text_size;
      }
      const bool repeats = std::exchange(last_texts_[series % kSeriesSlots], texts) == texts;
      if (!repeats || text_bytes > kRepeatedBytesMax) bytes += text_bytes;
    }
    return bytes;
  }

 private:
  std::vector<std::uint64_t> last_texts_;  // a hash of a series' last texts, by a hash of its tags
};

class OwnLog final : public Appender {
 public:
  OwnLog(LogDatabase& database, node::Node& node, const LogDatabaseOptions& options,
         OnPosted on_readings, std::stop_token stop)
      : database_(database),
        node_(node),
        options_(options),
        on_readings_(std::move(on_readings)),
        stop_(std::move(stop)) {}

  Now now() override {
    const std::lock_guard lock(clock_mutex_);
    const Moment clock = node::Node::now();
    Now now{clock.utc, !clock.synchronised()};
    // A clock that was set back by more than this counts as it is.
    constexpr std::int64_t kAheadMax = 1'000'000;
    if (now.time_us <= last_us_ && now.time_us > last_us_ - kAheadMax) now.time_us = last_us_ + 1;
    last_us_ = now.time_us;
    return now;
  }

  Result<void> check_tags(const PostedReadings& posted) override {
    DUNLIN_ASSIGN(const NodeId self, NodeId::from_string(database_.node_id()));
    return node::check_tags(database_.path(), self, posted.schema, posted.token);
  }

  // The streams are not known yet, so store() checks the other tracks.
  Result<void> check_room() override { return check_room_in(options_.tracks.front()); }

  Result<std::size_t> append(PostedReadings posted) override {
    if (!posted.rows.complete() || posted.rows.fields() != posted.schema.fields.size())
      return {Errc::invalid_argument, "a row has too few or too many values"};
    if (posted.waits && options_.role == Role::gateway) DUNLIN_TRY(await_room());
    if (on_readings_) ingest::add_series_keys(posted.schema, posted.rows);
    // An append waits for the disk. So only one thread of a server may get stuck here.
    std::unique_lock turn(append_mutex_, std::defer_lock);
    if (posted.waits) {
      (void)turn.try_lock_until(std::chrono::system_clock::now() + std::chrono::seconds(3));
    } else if (needs_no_file(posted)) {
      (void)turn.try_lock();
    }
    if (!turn.owns_lock())
      return Error{Errc::backpressure, "the disk is behind; try again", "busy"};
    const Writer writer{node_.disk().options().node, posted.token};
    const bool has_quota = options_.role == Role::gateway && !writer.token.empty();
    if (has_quota && !node_.disk().options().quotas->admits(writer))
      return {Errc::storage_full,
              "this token has used up its quota; the gateway sets it with quota.bytes_per_day"};
    // The steps below must not happen twice, so an append that may have to be repeated comes first.
    std::optional<Result<std::size_t>> tried;
    if (!posted.waits) tried = try_store(posted);
    if (tried && !tried->ok() && tried->error().code == Errc::backpressure) return *tried;
    const std::uint64_t bytes = has_quota ? size_.of(posted.schema, posted.rows) : 0;
    if (on_readings_)
      on_readings_(posted.schema, posted.rows, posted.provisional, posted.import != 0);
    const Result<std::size_t> stored = tried ? *tried : store(std::move(posted));
    if (has_quota && stored.ok() && *stored > 0)
      node_.disk().options().quotas->charge(writer, bytes);
    if (!stored.ok() && stored.error().reason == kDefinitionsShare) {
      node_.problems().share_exceeded(
          {writer.token.empty() ? "this node" : "the token " + writer.token,
           "the streams and fields",
           "If the readings are junk, revoke their writer. Then delete and purge them with "
           "`dunlin reading delete --token`."});
    }
    return stored;
  }

  Result<void> flush() override {
    const auto flushed = std::make_shared<std::promise<Result<void>>>();
    std::future<Result<void>> result = flushed->get_future();
    node_.when_durable(stop_, [flushed](const Result<void>& done) { flushed->set_value(done); });
    return result.get();
  }

  void after_flush(OnFlushed done, bool uses_disk) override {
    if (!uses_disk) return node_.when_durable(stop_, std::move(done));
    node_.when_durable(stop_,
                       [&disk = node_.disk(), done = std::move(done)](const Result<void>& flushed) {
                         flushed.ok() ? disk.post([done] { done({}); }) : done(flushed);
                       });
  }

  std::uint64_t journal_id() const override { return node_.journal_id(); }

 private:
  Result<void> check_room_in(const TrackOptions& track) {
    if (options_.role == Role::gateway) return {};
    DUNLIN_TRY(flush());
    const node::NodeReport report = node_.report();
    const std::uint64_t used = report.disk.database_bytes, free = report.disk.disk_free;
    std::uint64_t room = used + free - std::min(free, options_.disk_free_min);
    if (report.disk.bytes_max > 0) room = std::min(room, report.disk.bytes_max);
    const Track id = replication::track_of(track.name);
    std::uint64_t unacked = 0, in_track = 0;
    for (const auto& node : report.nodes) {
      for (const auto& log : node.logs) {
        unacked += log.unacked_entries;
        if (log.log.track == id) in_track += log.unacked_entries;
      }
    }
    const auto fits = [used](std::uint64_t entries, std::uint64_t bytes_max) {
      return std::min<std::uint64_t>(used, entries * kEntryBytesMax) <= bytes_max / 2;
    };
    if (fits(unacked, room) && (track.bytes_max == 0 || fits(in_track, track.bytes_max))) return {};
    return {Errc::storage_full, "half of the agent's log holds readings that no gateway has yet"};
  }

  bool needs_no_file(const PostedReadings& posted) const {
    return posted.flushes && posted.import == 0 && !posted.skip_known &&
           (options_.role != Role::gateway || node_.disk().has_ample_room());
  }

  Result<std::size_t> try_store(const PostedReadings& posted) {
    DUNLIN_TRY(node_.try_append(posted.schema, posted.rows,
                                {.provisional = posted.provisional, .token = posted.token}));
    return posted.rows.size();
  }

  Result<std::size_t> store(PostedReadings posted) {
    const bool imports = !posted.provisional && (posted.import != 0 || posted.skip_known);
    const auto named = options_.stream_tracks.find(posted.schema.name);
    if (imports && named != options_.stream_tracks.end()) {
      for (const TrackOptions& track : options_.tracks) {
        if (track.name == named->second && track.bytes_max > 0) DUNLIN_TRY(check_room_in(track));
      }
    }
    if (imports && posted.skip_known) {
      DUNLIN_TRY(flush());
      DUNLIN_ASSIGN(const NodeId self, NodeId::from_string(database_.node_id()));
      DUNLIN_ASSIGN(posted.rows, node::new_rows(database_.path(), self, posted.schema, posted.rows,
                                                posted.copies, stop_, posted.uncertain));
    }
    const std::size_t count = posted.rows.size();
    if (imports && count == 0) return count;
    DUNLIN_TRY(node_.append(std::move(posted.schema), std::move(posted.rows),
                            {.provisional = posted.provisional,
                             .import = imports ? posted.import : 0,
                             .token = std::move(posted.token),
                             .flushes = posted.flushes},
                            stop_));
    return count;
  }

  // Waits before it refuses, because a client would have to send its whole request again.
  Result<void> await_room() {
    constexpr int kTries = 400;
    // Asking the file system costs more than a small batch, and a request may have a hundred.
    constexpr auto kAdmittedFor = std::chrono::milliseconds(1);
    for (int tries = 1;; ++tries) {
      if (!writable()) return no_room();
      const auto now = std::chrono::steady_clock::now();
      if (now < admitted_until_.load()) return {};
      const Result<void> done = node_.disk().admit_client();
      if (done.ok()) admitted_until_ = now + kAdmittedFor;
      if (done.ok() || done.error().reason != node::kWriteStall || tries == kTries ||
          stop_.stop_requested())
        return done;
      std::this_thread::sleep_for(std::chrono::milliseconds(50));
    }
  }

  bool writable() const { return node_.disk_state().writable; }
  static Error no_room() {
    return {Errc::storage_full, "the disk is full up to min_free_bytes, or cannot be written"};
  }

  LogDatabase& database_;
  node::Node& node_;
  const LogDatabaseOptions& options_;
  const OnPosted on_readings_;
  const std::stop_token stop_;
  std::atomic<std::chrono::steady_clock::time_point> admitted_until_{};
  std::timed_mutex append_mutex_;
  SizeEstimate size_;  // guarded by append_mutex_
  std::mutex clock_mutex_;
  std::int64_t last_us_ = 0;
};

}  // namespace

std::unique_ptr<Appender> make_appender(LogDatabase& database, node::Node& node,
                                        const LogDatabaseOptions& options, OnPosted on_readings,
                                        std::stop_token stop) {
  return std::make_unique<OwnLog>(database, node, options, std::move(on_readings), std::move(stop));
}

}  // namespace dunlin::feature
