#pragma once

#include <string>

#include "common/daemon/node_config.h"
#include "common/node/local_socket.h"
#include "common/node/node_view.h"

namespace dunlin::daemon {

// Serves the `healthcheck` command over the Unix socket `health.sock` in the data directory. Any
// process with write access to that directory can connect. Starts no thread.
class HealthSocket {
 public:
  // Starts listening, replacing any stale socket. Returns `io` if the socket cannot be created.
  static Result<HealthSocket> listen(const std::string& data_dir);

  int fd() const { return socket_.fd(); }  // readable when a client connects
  // Serves one client. Waits for the node's event loop, so that a hung node fails the check.
  // `warning` is included in the reply if the broker is connected.
  void answer(node::NodeView& node, const NodeConfig& config, const std::string& warning) const;

 private:
  explicit HealthSocket(node::LocalSocket socket) : socket_(std::move(socket)) {}

  node::LocalSocket socket_;
};

struct Health {
  bool store_writable = false;
  bool broker_connected = false;       // a node without a broker still counts as healthy
  std::string broker_reason = {};      // why the broker is not connected, or else a warning
  std::uint64_t readings_refused = 0;  // readings refused since the program started
  bool broker_configured = true;
  bool member = false;  // the node runs with a certificate of a fleet
  // Only such an agent tells the rest.
  bool hears_gateway = false;        // or it has connected, and rests until its next send
  bool awaits_ack = false;           // it has sent entries that no gateway has acknowledged
  std::uint64_t acked_entries = 0;   // its entries with readings that gateways have stored
  bool certificate_refused = false;  // by the broker
};

// Queries the health of the node that uses `data_dir`. Returns `closed` if it is not running, or
// `timeout` if it does not reply within 5 s.
Result<Health> ask_health(const std::string& data_dir);

}  // namespace dunlin::daemon
