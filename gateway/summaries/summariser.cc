#include "gateway/summaries/summariser.h"

#include <condition_variable>
#include <mutex>
#include <optional>

#include "common/base/background_thread.h"
#include "common/base/time.h"
#include "common/query/summary_writer.h"
#include "common/telemetry/log.h"

namespace dunlin::gateway {

namespace {

// Interval between passes. It is long because each pass rewrites today's summary of every field.
constexpr auto kPause = std::chrono::minutes(15);
constexpr int kPassesPerReport = 4;

}  // namespace

Summariser::Summariser(std::string database)
    : database_(std::move(database)),
      thread_(background_thread([this](const std::stop_token& stop) { run(stop); })) {}

void Summariser::run(const std::stop_token& stop) const {
  std::mutex mutex;
  std::condition_variable_any wake;
  std::optional<query::SummaryWriter> writer;
  int failures = 0;
  while (!stop.stop_requested()) {
    const auto update = [&]() -> Result<void> {
      if (!writer) {
        DUNLIN_ASSIGN(writer, query::SummaryWriter::open(database_));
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

}  // namespace dunlin::gateway
