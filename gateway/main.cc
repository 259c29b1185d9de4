#include <malloc.h>

#include "common/api/http_api.h"
#include "common/daemon/program.h"
#include "common/node/node.h"
#include "common/table/service/table_service.h"
#include "gateway/feature.h"
#include "gateway/list.h"

namespace dunlin::gateway {

#define DUNLIN_DECLARE(name) Feature name##_feature(config::Table& root);
DUNLIN_FOR_EACH_FEATURE(DUNLIN_DECLARE)

namespace {

// Replicates the agents' logs and runs the features until `stop` is requested.
Result<void> serve(daemon::NodeConfig config, const std::vector<Feature>& features,
                   const std::stop_token& stop) {
  Setup setup{config.database};
  for (const Feature& feature : features) {
    if (feature.prepare) feature.prepare(setup);
  }
  DUNLIN_ASSIGN(const std::unique_ptr<Database> database, Database::open(config.database));
  const auto tables =
      table::TableService::start(database->node(), config.database.data_dir, setup.agreement);
  Context context({database->node(), config, database->path(), tables.get(), database.get()});
  for (const Feature& feature : features) DUNLIN_TRY(feature.start(context));
  DUNLIN_ASSIGN(api::HttpApi* const http, api::HttpApi::start(context));
  if (!config.http_listen.empty()) DUNLIN_TRY(http->listen(config.http_listen));
  const auto answer_commands = [&](FileDescriptor listener) {
    http->answer_commands(std::move(listener));
    return Result<void>();
  };
  daemon::serve_until(stop, *database, config, {http->port(), http->https_port(), answer_commands});
  return {};
}

daemon::Program::Run configure(config::Table& root) {
#define DUNLIN_READ(name) name##_feature(root),
  const std::vector<Feature> features{DUNLIN_FOR_EACH_FEATURE(DUNLIN_READ)};
  return [features](const daemon::NodeConfig& config, const std::stop_token& stop) {
    const Result<void> served = serve(config, features, stop);
    return served.ok() ? 0 : daemon::fail_to_start(served.error());
  };
}

}  // namespace
}  // namespace dunlin::gateway

int main(int argc, char** argv) {
  using namespace dunlin;
  // Fix malloc's thresholds. Otherwise glibc raises them, and each thread keeps as much memory as
  // its largest response needed.
  mallopt(M_MMAP_THRESHOLD, 256 * 1024);
  mallopt(M_TRIM_THRESHOLD, 256 * 1024);
  const daemon::Program program{"dunlin-gateway", Role::gateway, gateway::configure};
  return daemon::run_program(program, argc, argv);
}
