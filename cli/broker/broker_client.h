#pragma once

#include <set>
#include <string>

#include "common/base/ids.h"
#include "dunlin/bytes.h"
#include "dunlin/transport.h"

namespace dunlin::cli {

// Publishes the authority's log of revocations as a retained MQTT message in each cell (group of
// nodes). `how` has the broker's address and the login. Returns when the broker has delivered the
// message back to us, or `timeout` after ten seconds.
Result<void> publish(TransportOptions how, const std::string& fleet, const NodeId& authority,
                     const std::set<std::string>& cells, const Bytes& message);

// Connects to the broker once, and returns the reason if that fails.
Result<void> try_broker(TransportOptions how);

// Makes a mosquitto on this machine reload its ACL, if the process in `pid_file` runs. Returns `io`
// when the signal fails.
Result<void> reload_broker(const std::string& pid_file);

}  // namespace dunlin::cli
