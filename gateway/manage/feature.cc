#include "gateway/feature.h"

#include "gateway/manage/configurations.h"
#include "gateway/manage/device_endpoints.h"
#include "gateway/manage/releases.h"

namespace dunlin::gateway {

Feature manage_feature(config::Table&) {
  return {.start = [](Context& context) -> Result<void> {
    DUNLIN_ASSIGN(auto started, Controller::start(context.node(), context.control_channel(),
                                                  *context.tables(), context.config()));
    Controller& controller = context.keep(std::move(started));
    context.on_event(std::bind_front(&Controller::on_event, &controller));
    add_device_endpoints(context, controller);
    attach_configurations(context, controller);
    DUNLIN_ASSIGN(auto releases, Releases::start(context.database().node_id(),
                                                 context.control_channel(), context.config()));
    context.keep(std::move(releases)).attach(context);
    return {};
  }};
}

}  // namespace dunlin::gateway
