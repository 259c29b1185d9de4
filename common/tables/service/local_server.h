#pragma once

#include "common/tables/service/table_service.h"

namespace dunlin::table {

// Lets other processes use the tables of a node that has no HTTP API, until `service` ends. Serves
// the handlers of table_endpoints.h on dunlin.sock. Returns `io` if it cannot make that socket.
Result<void> serve_locally(TableService& service, const std::string& data_dir);

}  // namespace dunlin::table
