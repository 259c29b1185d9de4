#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "common/query/query.h"
#include "dunlin/result.h"
#include "tests/support/assert_ok.h"
#include "tests/support/http_client.h"
#include "tests/support/mosquitto.h"
#include "tests/support/process.h"
#include "tests/support/temp_dir.h"

namespace dunlin::test {

// A dunlin program of a fleet with its own configuration, database and log. Agents accept line
// protocol on a Unix socket. The kernel chooses the HTTP port.
class Member {
 public:
  struct Options {
    std::string name = {};
    bool gateway = false;
    bool mirror = false;       // an agent that keeps all logs of its cell
    bool of_operator = false;  // an agent with the operator's rights
    bool manages = false;      // a gateway with the right to manage devices
    // The member's groups of nodes. An agent joins only the first. Empty means the group "default".
    std::vector<std::string> cells = {};
    std::string device_class = {};  // in the certificate
    std::string broker_url = {};
    std::vector<std::string> more_urls = {};    // other addresses of the same broker
    std::string node_keys = {};                 // additional lines of [node]
    std::string broker_keys = {};               // additional lines of [broker]
    std::string storage_keys = {};              // additional lines of [storage]
    std::string track_keys = {};                // additional lines of [[track]] "samples"
    std::string more = {};                      // additional sections
    std::string data_dir = {};                  // "" = a folder beside the configuration
    std::vector<std::string> environment = {};  // NAME=value
    bool stdin_pipe = false;
    bool anonymous_writes = true;  // most tests write over plain HTTP
  };
  Member(const TempDir& folder, Options options);

  // Starts the program and waits until it logs its start. An error contains the program's output.
  Result<void> start();
  // Changes the options for the next start or reload().
  void configure(const std::function<void(Options&)>& change);
  // Makes the running program load its configuration; waits until it logs its start.
  Result<void> reload();
  void kill();                // sends SIGKILL, to simulate a crash
  std::optional<int> stop();  // sends SIGTERM and returns the exit code

  std::uint16_t http_port() const { return http_port_; }
  const std::string& name() const { return options_.name; }
  const std::vector<std::string>& cells() const { return options_.cells; }
  const std::string& data_dir() const { return options_.data_dir; }
  std::string database() const { return options_.data_dir + "/log.db"; }
  std::string config() const { return config_; }
  std::string node() const { return node_; }  // node id; known after the first start
  ChildProcess& process() { return process_; }

  // Writes lines to an agent's socket and waits until the agent has read them. Tries to connect for
  // up to `timeout`. Returns false if the agent did not listen or ended.
  bool say(const std::string& lines,
           std::chrono::milliseconds timeout = std::chrono::seconds(60)) const;

  // Runs the command `inspect`, and returns one column of its row about this node's readings.
  // Returns -1 if the node is unknown.
  std::int64_t status(const std::string& node, const std::string& column) const;

  // HTTP requests. The status is 0 without an answer; the JSON is null if it is invalid.
  HttpReply get(const std::string& path) const;
  nlohmann::json get_json(const std::string& path) const;
  // Returns the value of a series on /metrics, or 0. `series` is written as on the page, with
  // labels.
  double metric(const std::string& series) const;

  // Runs a query on the database from this process; returns an empty table on an error.
  query::Table sql(const std::string& query) const;
  std::int64_t sql_integer(const std::string& query) const;
  // Returns the readings of `node`, or of all nodes by default, independent of segment boundaries.
  std::vector<std::vector<series::Value>> samples(const std::string& node = {}) const;
  // Returns the number of different readings in the database.
  std::int64_t readings(const std::string& node = {}) const;

  // Returns the program's log output, accumulated across restarts.
  std::string log() const;
  std::vector<nlohmann::json> events(const std::string& event) const;

  // Returns the highest resident memory so far.
  std::uint64_t peak_rss() const;
  // Returns the same without the mapped files, which the kernel can reclaim.
  std::uint64_t peak_anonymous() const;

  // Runs the program with `--config` and other arguments; returns its exit code and output.
  struct Printed {
    int code = -1;
    std::string text;
  };
  Printed command(std::vector<std::string> args) const;
  // Runs the program `dunlin` with the member's data directory.
  Printed dunlin(std::vector<std::string> args) const;
  // Runs any program of this build.
  Printed run(const std::string& program, std::vector<std::string> args) const;

 private:
  std::string program() const;
  std::string configuration() const;
  Result<void> await_start(std::size_t started);

  const TempDir& folder_;
  Options options_;
  std::string config_;
  std::string node_;
  std::uint16_t http_port_ = 0;
  ChildProcess process_;
};

// Starts `dunlin server` on free ports, with its files in the subfolder `fleet_name`, and waits
// until it is ready. Devices reach it at `host`.
struct ServerOptions {
  std::string fleet_name;
  std::string host;
};
Result<ChildProcess> start_server(const TempDir& folder, const ServerOptions& options);

// A broker, gateways and agents in a temporary folder. By default the fleet has an authority: all
// members use TLS with certificates and have only the rights that they need. In an open fleet,
// everybody who reaches the broker is a member.
class Fleet {
 public:
  struct Secured {
    std::unique_ptr<TempDir> folder;  // the folder that `dunlin fleet init` made
    std::unique_ptr<Mosquitto> broker;
  };
  // `hosts`: names and addresses under which members reach the broker.
  static Result<Secured> secure(const std::vector<std::string>& hosts = {});

  explicit Fleet(Secured secured)
      : authority_(std::move(secured.folder)), broker_(std::move(secured.broker)) {}
  explicit Fleet(std::unique_ptr<Mosquitto> open) : broker_(std::move(open)) {}
  // Creates a fleet without certificates on an existing multi-node broker. Members connect to
  // different URLs first and use the other URLs as fallbacks.
  explicit Fleet(std::vector<std::string> urls) : urls_(std::move(urls)) {}

  Mosquitto& broker() { return *broker_; }
  const TempDir& folder() const { return folder_; }
  // Makes a certificate for a new member and returns its bundle; "" if the fleet uses no
  // certificates.
  Result<std::string> admit(const Member::Options& member);
  // Adds a member without starting it. Sets the options `broker_url` and `gateway`. A gateway's
  // name defaults to "gateway".
  Member& add_gateway(Member::Options options = {});
  Member& add_agent(const std::string& name, Member::Options options = {});
  Member& gateway() { return *gateways_.front(); }
  std::vector<std::unique_ptr<Member>>& gateways() { return gateways_; }
  std::vector<std::unique_ptr<Member>>& agents() { return agents_; }
  Result<void> start();  // starts all stopped members, gateways first

  // Describes entries that a running gateway still lacks according to its /v1/nodes. Returns "" if
  // all gateways have caught up.
  std::string behind() const;
  // Waits until every running gateway has caught up and holds exactly the readings of each agent.
  // Returns "" on success.
  std::string converge(std::chrono::seconds deadline = std::chrono::seconds(60)) const;
  // Returns "" when both members hold the same readings of the agent.
  static std::string difference(const Member& agent, const Member& gateway);

 private:
  Member make(Member::Options options);
  static std::string behind(const Member& gateway,
                            const std::vector<std::unique_ptr<Member>>& agents);
  std::vector<Member*> running() const;  // returns the running gateways

  TempDir folder_;
  std::unique_ptr<TempDir> authority_;  // null if the fleet uses no certificates
  std::unique_ptr<Mosquitto> broker_;
  std::vector<std::string> urls_;
  std::vector<std::unique_ptr<Member>> gateways_;
  std::vector<std::unique_ptr<Member>> agents_;
};

}  // namespace dunlin::test

// Starts a broker and declares a Fleet variable that uses it; see DUNLIN_START_MOSQUITTO.
#define DUNLIN_FLEET(fleet) DUNLIN_FLEET_ON(fleet, ::dunlin::test::Fleet::secure())
#define DUNLIN_OPEN_FLEET(fleet, ...) \
  DUNLIN_FLEET_ON(fleet, ::dunlin::test::Mosquitto::start(__VA_ARGS__))
#define DUNLIN_FLEET_ON(fleet, ...)                                                     \
  auto fleet##_broker = (__VA_ARGS__);                                                  \
  if (!fleet##_broker && fleet##_broker.error().code == ::dunlin::Errc::not_found &&    \
      !std::getenv("CI")) {                                                             \
    GTEST_SKIP() << "mosquitto is not installed: " << fleet##_broker.error().message(); \
  }                                                                                     \
  ASSERT_TRUE(fleet##_broker.ok()) << fleet##_broker.error().message();                 \
  ::dunlin::test::Fleet fleet(std::move(fleet##_broker).value())
