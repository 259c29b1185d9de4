#pragma once

#include "common/client/node_client.h"

namespace dunlin::client {

// Returns the transport to the Unix socket at `path`. A request waits for a node that is just
// opening its socket. `name` describes the node in errors. Returns `untrusted` with advice if the
// user may not use the socket.
Result<Transport> local_transport(const std::string& path, const std::string& name);

}  // namespace dunlin::client
