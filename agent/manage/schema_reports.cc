#include "agent/manage/schema_reports.h"

#include "common/base/wall_clock.h"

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
  // SharedTables::schema_version() is in the loadable module, so only query() can be called.
  const Result<SqlResult> rows = tables_->query("SELECT max(version) FROM dunlin_schema");
  if (!rows.ok()) {
    changed_ = true;
    return std::chrono::seconds(10);
  }
  const auto* const version = std::get_if<std::int64_t>(&rows->rows.at(0).at(0));
  if (version == nullptr || (*version == reported_ && !repeats)) return kIdle;
  reported_ = *version;
  repeat_at_ = steady_now() + std::chrono::hours(24);
  device_.report({"schema", "", "applied", "", reported_});
  return kIdle;
}

}  // namespace dunlin::agent
