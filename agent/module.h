#pragma once

#include <memory>
#include <string>

#include "common/api/http_api.h"
#include "common/daemon/node_config.h"
#include "common/inputs/http/http.h"
#include "common/node/change_log.h"

namespace dunlin::agent {

// HTTP and tables are in a loadable module, which saves memory on agents that use neither. Each
// function loads lib/dunlin/dunlin-agent.so beside bin/, and returns `io` if that fails.

// Starts the HTTP endpoints.
Result<api::HttpApi*> load_http_api(feature::Context& context);
// Calls http::open_sensor_port(). Any thread may call it.
Result<std::shared_ptr<void>> load_sensor_port(const http::SensorPort& port);
// Starts the service for the tables of `log`, which must outlive it.
Result<std::unique_ptr<SharedTables>> load_tables(node::ChangeLog& log,
                                                  const daemon::NodeConfig& config);

}  // namespace dunlin::agent
