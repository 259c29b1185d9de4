#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <typeindex>
#include <vector>

#include "common/base/shared_tables.h"
#include "common/base/telemetry/metrics_page.h"
#include "common/daemon/node_config.h"
#include "common/feature/appender.h"
#include "common/http/router.h"
#include "common/node/node_view.h"
#include "common/series/follow/follower.h"
#include "common/series/scan/archive.h"

namespace dunlin::node {
class ChangeLog;
class ControlChannel;
class Disk;
}  // namespace dunlin::node

namespace dunlin::feature {

// What a client needs to use a route. The HTTP API checks it before the handler runs.
enum class Permission {
  anybody,  // nothing; over HTTPS, not even a certificate
  // The right to read, which may be limited to labels. The handler must then show only what the
  // Reader of its QueryPool gives, or what api::scope_of() has.
  read_own,
  read,    // the right to read everything
  append,  // the right to write readings, and nothing else
  write,   // the right to write; the handler finds the client's name in Request::user
  admin,   // like `write`, with the right to admit and remove devices, people and tokens
};

// Stands for all parameters in Route::parameters.
inline constexpr const char* kAnyParameter = "*";

struct Route {
  // A path that ends with "/*" stands for all paths below it. `anybody` reaches only one level.
  std::string method, path;
  Permission permission;
  http::Handler handler;  // runs on several threads at once, and must return soon
  // The parameters that the URL may have; "tag.KEY" stands for all that begin with "tag.". A route
  // under /v1 refuses all others, because a mistyped filter would select everything.
  std::vector<std::string> parameters = {};
};

// What the features add to one answer of /v1/status.
struct Status {
  std::vector<Problem> problems;
  std::map<std::string, std::string> members;  // further members of the answer, as JSON
};

// The one place where features attach to a running node. The node publishes its events here, and
// any number of features subscribe. Features offer routes, metrics and problems here, and the HTTP
// API serves them.
//
// Attach from one thread, before the HTTP API starts. The destructor ends all subscriptions first,
// and then destroys the objects of keep() in reverse order. So a callback may use any kept object.
class Context {
 public:
  // Everything here must outlive the context.
  struct Parts {
    node::NodeView& node;
    const daemon::NodeConfig& config;
    std::string log_path;             // the SQLite file with the logs
    SharedTables* tables = nullptr;   // null on an agent without [tables]
    LogDatabase* database = nullptr;  // null only in tests
    // Only a gateway has the remaining parts.
    node::ControlChannel* control_channel = nullptr;
    node::Disk* disk = nullptr;
    node::ChangeLog* change_log = nullptr;
  };
  explicit Context(Parts parts) : parts_(std::move(parts)) {}
  ~Context();

  node::NodeView& node() const { return parts_.node; }
  const daemon::NodeConfig& config() const { return parts_.config; }
  const std::string& log_path() const { return parts_.log_path; }
  SharedTables* tables() const { return parts_.tables; }
  LogDatabase& database() const { return *parts_.database; }
  node::ControlChannel& control_channel() const { return *parts_.control_channel; }
  node::Disk& disk() const { return *parts_.disk; }
  node::ChangeLog& change_log() const { return *parts_.change_log; }
  // Signals that the context ends. Slow handlers must then return.
  std::stop_token stopping() const { return stopping_.get_token(); }

  // Takes ownership of a part of a feature, and returns it.
  template <typename Part>
  Part& keep(std::unique_ptr<Part> part) {
    Part& kept = *part;
    kept_.emplace_back(typeid(Part), std::move(part));
    return kept;
  }
  // Returns the kept part of this type; null if no earlier feature has one.
  template <typename Part>
  Part* find() const {
    for (const auto& [type, part] : kept_) {
      if (type == typeid(Part)) return static_cast<Part*>(part.get());
    }
    return nullptr;
  }

  // Subscribes to the events of peers and tables; a node without tables has none. The first event
  // comes at once and has the kind `schema`, which means that any table may have changed. So a
  // subscriber misses no change. The callback must not block.
  void on_event(OnEvent callback);
  // Subscribes to new readings, which queries and followers can see from then on. The callback runs
  // on any thread that runs the node, and must not block; see node::Node.
  void on_readings(node::NodeView::OnReadings callback);

  // Serves a path on the port, the socket and HTTPS. Route explains the arguments.
  void route(std::string method, std::string path, Permission permission, http::Handler handler,
             std::vector<std::string> parameters = {});
  // Returns the list of problems that `dunlin status` shows. Use on_status() for a problem that you
  // would have to poll for.
  ProblemList& problems() const { return node().problems(); }
  // These callbacks run for each scrape of /metrics and each status, on any thread.
  void on_metrics(std::function<void(telemetry::MetricsPage&)> callback);
  void on_status(std::function<void(Status&)> callback);

  // The program sets the next members, which the HTTP API uses.
  std::unique_ptr<Appender> appender;  // stores what clients post; null only in tests
  // Returns a number that grows with each change of the tables, before a write returns. Optional.
  std::function<std::uint64_t()> tables_version;
  std::function<std::string()> inputs;  // describes the own inputs, as fleet::inputs_text() does
  std::function<void(std::chrono::seconds)> set_link_unmetered;  // only an agent has it

  // The HTTP API calls these functions.
  const std::vector<Route>& routes() const { return routes_; }
  void add_metrics(telemetry::MetricsPage& page) const;
  Status status() const;

 private:
  const Parts parts_;
  std::stop_source stopping_;
  std::vector<std::pair<std::type_index, std::shared_ptr<void>>> kept_;
  std::vector<Route> routes_;
  std::vector<std::function<void(telemetry::MetricsPage&)>> on_metrics_;
  std::vector<std::function<void(Status&)>> on_status_;
  // The node publishes while features subscribe, so each list of subscribers has a mutex.
  std::mutex events_mutex_, readings_mutex_;
  std::vector<OnEvent> on_event_;
  std::vector<node::NodeView::OnReadings> on_readings_;
};

}  // namespace dunlin::feature
