#include "agent/agent.h"

#include <memory>
#include <utility>
#include <vector>

#include "agent/footprint.h"
#include "agent/import.h"
#include "agent/inputs/input.h"
#include "agent/modules.h"
#include "agent/posted.h"
#include "agent/sampler.h"
#include "agent/stream_types.h"
#include "common/runtime/node.h"
#include "common/runtime/version.h"
#include "common/telemetry/log.h"

namespace dunlin::agent {

namespace {

struct ConfiguredInput {
  std::string type;
  std::unique_ptr<Input> input;
};

api::HttpApiOptions api_options(const runtime::NodeConfig& config, Database& database,
                                Sampler& sampler, SharedTables* tables, std::stop_token stop) {
  return {.database = database.path(),
          .version = kVersion,
          .revision = kRevision,
          .input_counts = [&sampler] { return sampler.counts(); },
          .log_level = config.log_level,
          .log_format = config.log_format,
          .http_exposed = config.http_exposed,
          .http_hosts = config.http_hosts,
          .tls = {config.member_files.certificate, {}, {}},
          .readings = config.http_readings,
          .tables = tables,
          .append =
              std::bind_front(store_posted, std::ref(database), std::cref(config.database), stop)};
}

int run(const runtime::NodeConfig& config, std::vector<ConfiguredInput>& inputs,
        std::stop_token stop) {
  keep_heap_small();
  Result<std::unique_ptr<Database>> database = Database::open(config.database);
  if (!database.ok()) return runtime::fail_to_start(database.error());
  std::unique_ptr<SharedTables> tables;
  if (config.database.tables) {
    auto started = load_tables((*database)->node(), config);
    if (!started.ok()) return runtime::fail_to_start(started.error());
    tables = *std::move(started);
  }
  Sampler sampler(**database);
  std::unique_ptr<api::HttpApi> http;
  const auto load_http = [&]() -> Result<void> {
    if (http) return {};
    DUNLIN_ASSIGN(http, load_http_api((*database)->node(), api_options(config, **database, sampler,
                                                                       tables.get(), stop)));
    return {};
  };
  bool told = false;
  // If the HTTP port is taken, the agent keeps recording readings and tries the port again later.
  const auto start_http = [&] {
    if (config.http_listen.empty() || (http && http->port() != 0)) return;
    Result<void> started = load_http();
    if (started.ok()) started = http->listen(config.http_listen);
    if (started.ok()) {
      if (told) log::info("http_started", {{"http_port", http->port()}});
    } else if (!std::exchange(told, true)) {
      log::error("http_not_started", {{"error", started.error().message()}});
    }
  };
  const auto answer_commands = [&](FileDescriptor listener) -> Result<void> {
    DUNLIN_TRY(load_http());
    http->answer_commands(std::move(listener));
    return {};
  };
  start_http();
  for (ConfiguredInput& input : inputs) sampler.start(input.type, std::move(input.input));
  drop_startup_pages();
  // A TLS handshake maps many pages of library code that are rarely needed later. Unmap them
  // whenever the agent connects, to keep its resident memory small.
  (*database)->node().on_connection(drop_startup_pages);
  runtime::serve_until(stop, **database, config, {http ? http->port() : 0, 0, answer_commands, [&] {
                                                    sampler.look_after(), start_http();
                                                  }});
  http.reset();
  sampler.stop();
  tables.reset();
  (*database)->close();
  return 0;
}

}  // namespace

runtime::Program program() {
  return {"dunlin-agent",
          Role::agent,
          [](config::Table& root) -> runtime::Program::Run {
            auto inputs = std::make_shared<std::vector<ConfiguredInput>>();
            for (config::Table& table : root.tables("input")) {
              const std::string type = table.required_text("type");
              Result<std::unique_ptr<Input>> input = make_input(table);
              if (!input.ok()) {
                table.mistake(input.error());
              } else {
                inputs->push_back({type, *std::move(input)});
              }
            }
            return [inputs](const runtime::NodeConfig& config, std::stop_token stop) {
              return run(config, *inputs, std::move(stop));
            };
          },
          {{"import", kImportHelp, import_file}, {"stream", kStreamTypesHelp, stream_types}}};
}

}  // namespace dunlin::agent
