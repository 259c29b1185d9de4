#include "gateway/feature.h"

#include <unistd.h>

#include <atomic>
#include <condition_variable>
#include <cstdlib>

#include "common/base/background_thread.h"
#include "common/base/telemetry/log.h"
#include "common/node/node.h"
#include "gateway/blocks/packer.h"

namespace dunlin::gateway {

namespace {

// tests/queries names a file, to choose which readings are packed. The gateway then packs only when
// that file appears, merges no blocks, and removes the file.
const char* test_pack_file() {
  return std::getenv("DUNLIN_TEST_PACK_FILE");
}

blocks::Limits limits_of(const DatabaseOptions& options) {
  constexpr int kAgeShare = 8;
  blocks::Limits limits;
  if (test_pack_file() != nullptr) limits.block_bytes = 1;
  limits.bound_to(options.size_limit());
  for (const TrackOptions& track : options.tracks) {
    limits.bound_to(track.bytes_max);
    if (track.age_max.count() > 0)
      limits.span[replication::track_of(track.name)] = track.age_max / kAgeShare;
  }
  return limits;
}

// Runs the packer on a thread of low priority.
class Packing {
 public:
  Packing(Context& context, blocks::Limits limits)
      : context_(context),
        limits_(std::move(limits)),
        thread_(background_thread(std::bind_front(&Packing::run, this))) {}
  std::size_t pending() const { return pending_; }

 private:
  Result<void> tick(const std::stop_token& stop) {
    if (!packer_) {
      node::Disk& disk = context_.disk();
      DUNLIN_ASSIGN(packer_, blocks::Packer::open(context_.log_path(), limits_,
                                                  std::bind_front(&node::Disk::use_store, &disk),
                                                  std::bind_front(&node::Disk::purge, &disk)));
    }
    const char* const file = test_pack_file();
    if (file == nullptr) return packer_->tick(node::Node::now().mono, stop);
    if (::access(file, F_OK) != 0) return {};
    DUNLIN_TRY(packer_->pack_everything());
    ::unlink(file);
    return {};
  }

  void run(const std::stop_token& stop) {
    std::mutex mutex;
    std::condition_variable_any wake;
    for (bool failed = false; !stop.stop_requested();) {
      const Result<void> done = tick(stop);
      if (stop.stop_requested()) return;
      std::vector<Problem> problems = packer_ ? packer_->problems() : std::vector<Problem>();
      if (!done.ok()) {
        if (!failed) log::warn("packing_failed", {{"error", done.error().message()}});
        problems.push_back({Problem::Severity::warning, "packing_failed",
                            "Dunlin cannot pack or delete readings: " + done.error().context,
                            "Check the disk. If it has room, restart Dunlin, which"
                            " checks its files."});
      }
      failed = !done.ok();
      context_.problems().set("blocks", std::move(problems));
      pending_ = packer_ ? packer_->pending() : 0;
      std::unique_lock lock(mutex);
      const Duration more = node::routine_pause(packer_ ? packer_->logs() / 4 : 0);
      wake.wait_for(lock, stop, std::chrono::seconds(failed ? 10 : 1) + more, [] { return false; });
    }
  }

  Context& context_;
  const blocks::Limits limits_;
  std::optional<blocks::Packer> packer_;
  std::atomic<std::size_t> pending_ = 0;
  std::jthread thread_;
};

}  // namespace

// Stores readings by series and time (docs/reference/log_format.md, "Blocks").
Feature blocks_feature(config::Table&) {
  const auto limits = std::make_shared<blocks::Limits>();
  return {.prepare = [limits](Setup& setup) { *limits = limits_of(setup.database); },
          .start = [limits](Context& context) -> Result<void> {
            Packing& packing = context.keep(std::make_unique<Packing>(context, *limits));
            context.on_metrics([&packing](telemetry::MetricsPage& page) {
              page.gauge("dunlin_compaction_pending", "Logs whose readings wait to be packed.")
                  .add(packing.pending());
            });
            return {};
          }};
}

}  // namespace dunlin::gateway
