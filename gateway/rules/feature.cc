#include "gateway/feature.h"

#include "common/api/auth/limited_clients.h"
#include "common/api/status/problems.h"
#include "common/api/status/replaced_nodes.h"
#include "common/security/bundle.h"
#include "gateway/manage/own_inputs.h"
#include "gateway/rules/channel_endpoints.h"
#include "gateway/rules/default_rules.h"
#include "gateway/rules/past_episodes.h"
#include "gateway/rules/rule_endpoints.h"

namespace dunlin::gateway {

namespace {

// Passes the gateway's problems to the alerts, and returns the pause before the next call.
Duration show_problems(Context& context, Alerts& alerts, const OwnInputs& inputs) {
  const node::NodeReport report = api::in_service(context.node().gaps_report(), context.log_path());
  std::vector<Problem> problems = api::own_problems(report);
  const auto self = std::ranges::find(report.nodes, report.self, &replication::NodeStatus::node);
  if (self != report.nodes.end())
    std::ranges::move(api::problems_of(*self, false, report), std::back_inserter(problems));
  std::ranges::move(context.status().problems, std::back_inserter(problems));
  std::ranges::copy(report.problems, std::back_inserter(problems));
  // After a restart, only a reading shows that an input works again.
  std::set<std::string> undecided;
  for (const fleet::InputState& input : inputs.states()) {
    if (input.readings == 0) undecided.insert("input " + input.id);
  }
  alerts.observe_problems(report, problems, std::move(undecided));
  return std::chrono::seconds(3) + node::routine_pause(report.nodes.size());
}

// Calls show_problems() periodically until `stop` is requested.
void watch_problems(Context& context, Alerts& alerts, const OwnInputs& inputs,
                    const std::stop_token& stop) {
  std::mutex mutex;
  std::condition_variable_any never;
  std::unique_lock lock(mutex);
  while (!stop.stop_requested())
    never.wait_for(lock, stop, show_problems(context, alerts, inputs), [] { return false; });
}

}  // namespace

Feature rules_feature(config::Table& root) {
  const Channels channels = read_channels(root);
  return {
      .prepare =
          [=](Setup& setup) {
            const ChannelStore store(channels, setup.database.data_dir, true);
            if (!store.channels().empty())
              setup.database.capabilities.push_back(capability_of(store.channels()));
          },
      .start = [=](Context& context) -> Result<void> {
        DUNLIN_ASSIGN(const auto membership,
                      security::load_membership(context.config().database.data_dir));
        const bool manages = !membership || membership->certificate.member()->may_manage();
        ChannelStore store(channels, context.config().database.data_dir, manages);
        if (manages && context.config().follower.empty())
          context.keep(std::make_unique<DefaultRules>(context));
        Alerts& alerts = context.keep(std::make_unique<Alerts>(
            context.database(), context.node(), *context.tables(), *context.find<Controller>(),
            context.config(), store.channels(), context.inputs));
        context.on_event(std::bind_front(&Alerts::on_event, &alerts));
        context.on_metrics(std::bind_front(&Alerts::add_metrics, &alerts));
        context.on_readings(std::bind_front(&Alerts::on_readings, &alerts));
        context.route("GET", "/v1/rules", Permission::read,
                      [&alerts](const http::Request&) { return respond(alerts.list()); });
        context.route("GET", "/v1/alerts", Permission::read_own,
                      [&alerts, &path = context.log_path()](const http::Request& request) {
                        return respond(alerts.list_series(request, api::scope_of(request, path)));
                      },
                      {"state", "rule"});
        context.route("GET", "/v1/limits", Permission::read_own,
                      [&alerts, &path = context.log_path()](const http::Request& request) {
                        return respond(alerts.list_limits(request, api::scope_of(request, path)));
                      },
                      {"node", "stream", "tag.KEY"});
        context.keep(std::make_unique<ResentAlerts>(
            ResentAlerts{std::bind_front(&Alerts::list_resent, &alerts)}));
        add_rule_endpoints(context);
        serve_channels(context, alerts, std::move(store));
        PastEpisodes& past = context.keep(std::make_unique<PastEpisodes>(context));
        context.route("GET", "/v1/episodes", Permission::read,
                      std::bind_front(&PastEpisodes::answer, &past),
                      {"condition", "rule", "device", "from", "to", "timezone"});
        return {};
      },
      .serve =
          [](Context& context) {
            context.keep(std::make_unique<std::jthread>(std::bind_front(
                watch_problems, std::ref(context), std::ref(*context.find<Alerts>()),
                std::cref(*context.find<OwnInputs>()))));
          }};
}

}  // namespace dunlin::gateway
