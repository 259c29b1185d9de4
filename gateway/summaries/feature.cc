#include "gateway/feature.h"

#include <condition_variable>

#include "common/base/background_thread.h"
#include "common/telemetry/log.h"
#include "gateway/summaries/summary_writer.h"

namespace dunlin::gateway {

namespace {

// Interval between passes. It is long because each pass rewrites today's summary of every field.
constexpr auto kPause = std::chrono::minutes(15);
constexpr int kPassesPerReport = 4;

// Queries fall back to raw readings where summaries are missing, so a failure only slows them down.
void summarise(const std::string& database, const std::stop_token& stop) {
  std::mutex mutex;
  std::condition_variable_any wake;
  std::optional<query::SummaryWriter> writer;
  int failures = 0;
  while (!stop.stop_requested()) {
    const auto update = [&]() -> Result<void> {
      if (!writer) {
        DUNLIN_ASSIGN(writer, query::SummaryWriter::open(database));
        if (!writer->damaged_file().empty())
          log::error("summaries_damaged", {{"set_aside", writer->damaged_file()}});
      }
      DUNLIN_TRY(writer->update(stop));
      return writer->trim();
    };
    const Result<void> updated = update();
    if (updated.ok()) {
      failures = 0;
    } else {
      writer.reset();  // a damaged file is replaced when it is opened again
      if (failures++ % kPassesPerReport == 0)
        log::warn("summaries_behind", {{"reason", updated.error().message()}});
    }
    std::unique_lock lock(mutex);
    wake.wait_for(lock, stop, kPause, [] { return false; });
  }
}

}  // namespace

// Updates the summaries of the readings (common/query/summary_file.h) on a low-priority thread.
Feature summaries_feature(config::Table&) {
  return {.start = [](Context& context) -> Result<void> {
    context.keep(std::make_unique<std::jthread>(
        background_thread(std::bind_front(summarise, context.log_path()))));
    return {};
  }};
}

}  // namespace dunlin::gateway
