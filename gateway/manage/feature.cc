#include "gateway/feature.h"

#include <atomic>

#include "common/base/text.h"
#include "common/series/metadata.h"
#include "gateway/manage/configurations.h"
#include "gateway/manage/device_endpoints.h"
#include "gateway/manage/releases.h"

namespace dunlin::gateway {

namespace {

// Reports the rows of fleet_metadata that SQL has written wrongly.
void watch_metadata(Context& context) {
  struct Checked {
    std::atomic<bool> current = false;
    std::atomic<std::size_t> invalid = 0;
  };
  Checked& checked = context.keep(std::make_unique<Checked>());
  context.on_event([&checked](const Event& event) {
    if (event.kind == Event::Kind::schema || event.subject == "fleet_metadata")
      checked.current = false;
  });
  context.on_status([&context, &checked](feature::Status& status) {
    if (!checked.current.exchange(true)) {
      const Result<query::Metadata> metadata = query::Metadata::beside(context.log_path());
      if (metadata.ok()) checked.invalid = metadata->invalid();
      if (!metadata.ok()) checked.current = false;
    }
    if (checked.invalid == 0) return;
    status.problems.push_back(
        {Problem::Severity::notice, "metadata_invalid",
         "Dunlin ignores invalid cells in " + count_of(checked.invalid.load(), "row") +
             " of the table fleet_metadata.",
         "Delete the rows that `GET /v1/metadata` shows differently, or not at all."});
  });
}

}  // namespace

Feature manage_feature(config::Table&) {
  return {.start = [](Context& context) -> Result<void> {
    DUNLIN_ASSIGN(auto started, Controller::start(context.node(), context.control_channel(),
                                                  *context.tables(), context.config()));
    Controller& controller = context.keep(std::move(started));
    context.on_event(std::bind_front(&Controller::on_event, &controller));
    add_device_endpoints(context, controller);
    attach_configurations(context, controller);
    watch_metadata(context);
    DUNLIN_ASSIGN(auto releases, Releases::start(context.database().node_id(),
                                                 context.control_channel(), context.config()));
    context.keep(std::move(releases)).attach(context);
    return {};
  }};
}

}  // namespace dunlin::gateway
