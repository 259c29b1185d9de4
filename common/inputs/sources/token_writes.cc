#include "common/inputs/sources/token_writes.h"

#include <cstdint>
#include <mutex>
#include <set>
#include <string>
#include <utility>

#include "common/base/ids.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/entry_codec.h"
#include "common/inputs/sources/stable_hash.h"
#include "common/storage/logs/log_file.h"

namespace dunlin::inputs {

namespace {

class InputGuard final : public feature::Appender {
 public:
  InputGuard(std::unique_ptr<Appender> next, SeriesOwners& owners, LogDatabase& database)
      : next_(std::move(next)), owners_(owners), database_(database) {}

  Result<std::size_t> append(feature::PostedReadings posted) override {
    if (!posted.token.empty()) {
      DUNLIN_TRY(owners_.admit({posted.token, posted.schema, posted.rows, utc_now(), posted.waits},
                               [&] { return has_written(posted); }));
    }
    return next_->append(std::move(posted));
  }

  Now now() override { return next_->now(); }
  Result<void> check_tags(const feature::PostedReadings& posted) override {
    return next_->check_tags(posted);
  }
  Result<void> check_room() override { return next_->check_room(); }
  Result<void> flush() override { return next_->flush(); }
  std::uint64_t journal_id() const override { return next_->journal_id(); }
  void after_flush(OnFlushed done, bool uses_disk) override {
    next_->after_flush(std::move(done), uses_disk);
  }

 private:
  // Each token has its own definitions of streams, and they outlast its readings.
  Result<bool> has_written(const feature::PostedReadings& posted) {
    const std::uint64_t key = stable_hash(posted.token, stable_hash(posted.schema.name));
    const std::lock_guard lock(mutex_);
    if (written_.contains(key)) return true;
    DUNLIN_ASSIGN(const NodeId self, NodeId::from_string(database_.node_id()));
    DUNLIN_ASSIGN(storage::Connection log, storage::open_log_file(database_.path()));
    DUNLIN_ASSIGN(storage::Statement select,
                  log.prepare("SELECT definition FROM streams WHERE node = ?1 AND name = ?2",
                              self.bytes, posted.schema.name));
    do {
      DUNLIN_ASSIGN(const bool found, select.step());
      if (!found) return false;
    } while (split_define(select.blob(0)).token != posted.token);
    written_.insert(key);
    return true;
  }

  const std::unique_ptr<Appender> next_;
  SeriesOwners& owners_;
  LogDatabase& database_;
  std::mutex mutex_;
  std::set<std::uint64_t> written_;  // hashes of token and stream; the log's quota bounds them
};

}  // namespace

std::unique_ptr<feature::Appender> guard_inputs(std::unique_ptr<feature::Appender> next,
                                                SeriesOwners& owners, LogDatabase& database) {
  return std::make_unique<InputGuard>(std::move(next), owners, database);
}

}  // namespace dunlin::inputs
