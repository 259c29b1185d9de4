#include "gateway/feature.h"

#include "gateway/rules/alerts.h"
#include "gateway/rules/past_episodes.h"

namespace dunlin::gateway {

Feature rules_feature(config::Table& root) {
  const Channels channels = read_channels(root);
  return {.prepare =
              [=](Setup& setup) {
                if (!channels.empty())
                  setup.database.capabilities.push_back(capability_of(channels));
              },
          .start = [=](Context& context) -> Result<void> {
            Alerts& alerts = context.keep(
                std::make_unique<Alerts>(context.database(), context.node(), *context.tables(),
                                         *context.find<Controller>(), context.config(), channels));
            context.on_event(std::bind_front(&Alerts::on_event, &alerts));
            context.route("GET", "/v1/rules", Permission::read,
                          [&alerts](const http::Request&) { return respond(alerts.list()); });
            context.route("GET", "/v1/alerts", Permission::read,
                          [&alerts](const http::Request& request) {
                            return respond(alerts.list_series(request));
                          });
            context.route("GET", "/v1/channels", Permission::read,
                          [&alerts, &node = context.node()](const http::Request&) {
                            return respond(alerts.list_channels(node.report()));
                          });
            PastEpisodes& past = context.keep(std::make_unique<PastEpisodes>(context));
            context.route("GET", "/v1/episodes", Permission::read,
                          std::bind_front(&PastEpisodes::answer, &past));
            return {};
          }};
}

}  // namespace dunlin::gateway
