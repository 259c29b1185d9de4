#include "agent/manage/schema_reports.h"

#include "common/base/time/wall_clock.h"

namespace dunlin::agent {

void SchemaReports::attach(feature::Context& context) {
  tables_ = context.tables();
  if (!device_.config().managed) return;
  context.on_event([this](const Event& event) {
    // An error may stand for events that were dropped.
    if (event.kind != Event::Kind::schema && event.kind != Event::Kind::error) return;
    changed_ = true;
    device_.wake();
  });
}

Duration SchemaReports::work() {
  const bool repeats = reported_ > 0 && steady_now() >= repeat_at_;
  if (tables_ == nullptr || (!changed_.exchange(false) && !repeats)) return kIdle;
  const Result<std::int64_t> version = tables_->schema_version();
  if (!version.ok()) {
    changed_ = true;
    return std::chrono::seconds(10);
  }
  if (*version == 0 || (*version == reported_ && !repeats)) return kIdle;
  reported_ = *version;
  repeat_at_ = steady_now() + std::chrono::hours(24);
  device_.report({"schema", "", "applied", "", reported_});
  return kIdle;
}

}  // namespace dunlin::agent
