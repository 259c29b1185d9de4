#include <malloc.h>

#include "common/api/http_api.h"
#include "common/base/version.h"
#include "common/daemon/program.h"
#include "common/node/node.h"
#include "common/table/service/table_service.h"
#include "gateway/consensus/consensus.h"
#include "gateway/manage/device_endpoints.h"
#include "gateway/manage/releases.h"
#include "gateway/rules/alerts.h"
#include "gateway/sinks/sinks.h"
#include "gateway/summaries/summariser.h"

namespace {

using namespace dunlin;

api::HttpApiOptions api_options(const daemon::NodeConfig& config, const Database& database,
                                SharedTables& tables) {
  return {.listen = config.http_listen,
          .database = database.path(),
          .version = kVersion,
          .revision = kRevision,
          .log_level = config.log_level,
          .log_format = config.log_format,
          .http_exposed = config.http_exposed,
          .http_hosts = config.http_hosts,
          .anonymous_writes = config.http_anonymous_writes,
          .https_listen = config.https_listen,
          .tls = {config.member_files.certificate, config.member_files.key,
                  config.member_files.authority, config.browser_certificate, config.browser_key},
          .cells = config.database.cells,
          .issuer = config.issuer,
          .readings = config.http_readings,
          .tables = &tables};
}

// Replicates the agents' logs, manages the devices and serves HTTP until `stop` is requested. The
// parts end in the reverse order of their start, so each can use the earlier ones until its end.
Result<void> serve(daemon::NodeConfig config, const gateway::Channels& channels,
                   const std::vector<gateway::SinkConfig>& sink_configs,
                   const std::optional<gateway::Etcd>& etcd, const std::stop_token& stop) {
  if (!channels.empty()) config.database.capabilities.push_back(gateway::capability_of(channels));
  gateway::Sinks sinks(sink_configs, config.database);
  config.database.may_expire = std::bind_front(&gateway::Sinks::are_settled, &sinks);
  DUNLIN_ASSIGN(const std::unique_ptr<Database> database, Database::open(config.database));
  gateway::ConsensusHealth consensus;
  const auto tables = table::TableService::start(
      database->node(), config.database.data_dir,
      gateway::consensus_through(etcd, config.database.fleet, consensus));
  DUNLIN_ASSIGN(const auto controller, gateway::Controller::start(*database, *tables, config));
  gateway::Alerts alerts(*database, *tables, *controller, config, channels);
  DUNLIN_ASSIGN(const auto releases, gateway::Releases::start(*database, config));
  api::HttpApiOptions options = api_options(config, *database, *tables);
  if (etcd) options.agreed_writes_max = table::Agreement::kWaitingMax;
  options.add_engines = [&](telemetry::Snapshot& snapshot) {
    if (etcd) snapshot.consensus = consensus.snapshot();
  };
  options.on_event = [&](const Event& event) {
    controller->on_event(event);
    alerts.on_event(event);
    if (event.subject == "fleet_rollouts") releases->reread_rollouts();
  };
  options.add_routes = [&](http::Server& server, api::Guard& guard) {
    releases->add_endpoints(server, guard);
    gateway::add_device_endpoints(server, *controller);
    server.route("GET", "/v1/rules", [&](const http::Request&) {
      const Result<SqlResult> rules = alerts.list();
      if (!rules.ok()) return http::problem(rules.error());
      return http::Response{.body = query::format_json(*rules) + "\n"};
    });
  };
  sinks.add_to(options);
  DUNLIN_ASSIGN(const auto http, api::HttpApi::start(database->node(), std::move(options)));
  controller->reread_plan();  // the tables may have changed before on_event was installed
  alerts.reread_tables();
  releases->reread_rollouts();
  const std::vector<std::jthread> feeding = sinks.start(*database);
  const gateway::Summariser summariser(database->path());
  const auto answer_commands = [&](FileDescriptor listener) {
    http->answer_commands(std::move(listener));
    return Result<void>();
  };
  daemon::serve_until(stop, *database, config, {http->port(), http->https_port(), answer_commands});
  return {};
}

daemon::Program::Run configure(config::Table& root) {
  return [channels = gateway::read_channels(root), sinks = gateway::read_sinks(root),
          etcd = gateway::Etcd::read(root)](const daemon::NodeConfig& config,
                                            const std::stop_token& stop) {
    const Result<void> served = serve(config, channels, sinks, etcd, stop);
    return served.ok() ? 0 : daemon::fail_to_start(served.error());
  };
}

}  // namespace

int main(int argc, char** argv) {
  // Fix malloc's thresholds. Otherwise glibc raises them, and each thread keeps as much memory as
  // its largest response needed.
  mallopt(M_MMAP_THRESHOLD, 256 * 1024);
  mallopt(M_TRIM_THRESHOLD, 256 * 1024);
  const daemon::Program program{"dunlin-gateway", Role::gateway, configure};
  return daemon::run_program(program, argc, argv);
}
