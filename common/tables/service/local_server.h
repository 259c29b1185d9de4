#pragma once

#include "common/node/missing_readings.h"
#include "common/tables/service/table_service.h"

namespace dunlin::tables {

// Lets other processes use the tables of a node that has no HTTP API, until `service` ends. Serves
// the handlers of table_endpoints.h on dunlin.sock. Returns `io` if it cannot make that socket.
Result<void> serve_locally(TableService& service, const std::string& data_dir,
                           const std::shared_ptr<node::MissingReadingsWatch>& missing);

}  // namespace dunlin::tables
