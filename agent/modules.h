#pragma once

#include <memory>
#include <string>

#include "common/daemon/node_config.h"
#include "common/inputs/http/http.h"
#include "common/node/change_log.h"
#include "common/web/api/http_api.h"

namespace dunlin::agent {

// HTTP and tables are loadable modules, which saves memory on agents that use neither. The modules
// are in lib/dunlin beside bin/. All functions return `io` when their module is missing.

// Loads dunlin-agent-http.so and starts the HTTP endpoints.
Result<api::HttpApi*> load_http_api(feature::Context& context);
// Loads dunlin-agent-http.so and calls http::open_sensor_port(). Any thread may call it.
Result<std::shared_ptr<void>> load_sensor_port(const http::SensorPort& port);
// Loads dunlin-agent-tables.so and starts the service for the tables of `log`, which must outlive
// it.
Result<std::unique_ptr<SharedTables>> load_tables(node::ChangeLog& log,
                                                  const daemon::NodeConfig& config);

}  // namespace dunlin::agent
