#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/file_descriptor.h"
#include "common/http/tls.h"
#include "common/node/node_view.h"
#include "common/query/history.h"
#include "common/telemetry/log.h"
#include "common/telemetry/snapshot.h"
#include "dunlin/tables.h"

namespace dunlin::http {
class Server;
}

namespace dunlin::api {

class Guard;

// Failure counts of the agent's sensor inputs, which the agent supplies for /metrics.
struct InputCounts {
  std::map<std::string, std::uint64_t> errors;  // malformed lines and files, by input type
  std::map<std::string, std::uint64_t> down;    // inputs that hang or wait after a failure, by type
};

// Readings that a client posted.
struct PostedReadings {
  StreamSchema schema;
  Rows rows;
  bool timed = false;       // false: the client sent no timestamps, so use the current time
  bool skip_known = false;  // do not store readings that the log has already
  // For each row, the number of identical rows in earlier batches; see Database::append_new().
  std::vector<std::uint32_t> copies = {};
};

struct HttpApiOptions {
  std::string listen;    // HOST:PORT for plain HTTP; port 0 = any free port; "" = no HTTP
  std::string database;  // path of the SQLite file, for /v1/sql
  std::string version;
  std::string revision;
  std::function<InputCounts()> input_counts;  // supplies the inputs' error counts; may be empty
  // The agent loads its HTTP code as a module with a separate logger, which needs these settings.
  log::Level log_level = log::Level::info;
  log::Format log_format = log::Format::logfmt;
  // Set if other machines can reach the plain HTTP port. The node then logs a warning.
  bool http_exposed = false;
  std::vector<std::string> http_hosts = {};  // names of this machine that HTTP clients may use
  bool anonymous_writes = false;  // every program on this machine may write over plain HTTP
  std::string https_listen = {};  // HTTPS for members of the fleet; "" = none
  http::TlsFiles tls = {};        // certificate and key files for HTTPS
  // The cells (groups of nodes) that this node stores. An HTTPS client needs access to all of them.
  std::vector<std::string> cells = {};
  std::string issuer = {};  // http://HOST:PORT that serves /v1/enrol; "" = none
  // Maps a stream's name to the fields whose newest values appear in /metrics.
  std::map<std::string, std::vector<std::string>> readings = {};
  SharedTables* tables = nullptr;  // runs SQL writes; null if the node has no shared tables
  // This many writes may wait for etcd at a time. They get threads of their own.
  std::size_t agreed_writes_max = 0;
  // Stores readings durably and returns how many were new. Gateways leave this function empty.
  std::function<Result<std::size_t>(PostedReadings)> append = {};
  // Adds further endpoints to each server. Their handlers must ask the guard before they write.
  std::function<void(http::Server&, Guard&)> add_routes = {};
  // Adds a gateway's sinks and consensus state to /metrics and /v1/status. May be empty.
  telemetry::AddEngines add_engines = {};
  query::History history = {};  // lets /v1/series ask an engine for older readings; may be empty
  // Runs when queries can see new readings; must not block.
  std::function<void()> on_readings = {};
  OnEvent on_event = {};  // also receives the events of the tables; must not block
};

// The HTTP endpoints of a node (docs/reference/http.md). Serves until it is destroyed; `node` and
// the tables must outlive it.
class HttpApi {
 public:
  static Result<std::unique_ptr<HttpApi>> start(node::NodeView& node, HttpApiOptions options);
  virtual ~HttpApi() = default;
  // Starts plain HTTP if HttpApiOptions::listen was empty. After an error, you may try again.
  virtual Result<void> listen(const std::string& address) = 0;
  // Serves the same endpoints on a listening Unix socket, whose clients may all write. Call it
  // once.
  virtual void answer_commands(FileDescriptor listener) = 0;
  virtual int port() const = 0;        // returns 0 if HTTP is off
  virtual int https_port() const = 0;  // returns 0 if HTTPS is off
};

}  // namespace dunlin::api
