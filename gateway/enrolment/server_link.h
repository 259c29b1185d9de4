#pragma once

#include <condition_variable>
#include <map>
#include <nlohmann/json.hpp>
#include <thread>

#include "common/client/node_client.h"
#include "common/feature/credential_backups.h"
#include "common/security/bundle.h"
#include "gateway/enrolment/shared_credentials.h"
#include "gateway/feature.h"

namespace dunlin::gateway {

// A gateway's part in a fleet with servers (docs/internals/servers.md). Every such gateway watches
// the bridges between the brokers. That of a further server fetches the state of the first one,
// whose gateway hands it out. Thread-safe.
class ServerLink {
 public:
  ServerLink(Context& context, security::Membership membership);
  ~ServerLink();
  // Starts the threads, which run until the result is destroyed. Call it once all ServerCopies are
  // there.
  std::vector<std::jthread> start();

  // These handlers return the body of the answer.
  Result<nlohmann::json> describe(const http::Request& request);
  Result<nlohmann::json> answer_sync(const http::Request& request);  // on the first server
  Result<nlohmann::json> take_list(const http::Request& request);    // on a further one

  security::ServerList servers() const;  // reads the file that the node keeps current
  bool is_from_server(const http::Request& request) const;  // by its client certificate
  // Returns whether a further server has handed back its credentials since our start.
  bool has_returned_copy(const NodeId& server);
  // Sends a request to the first server's gateway with our certificate. Blocks for up to 20 s for
  // each of its addresses. The error is `not_connected`.
  Result<client::Answer> send_to_first(const client::Request& request);

 private:
  Result<client::Answer> send_to(const security::Server& server, const client::Request& request);
  Result<nlohmann::json> ask_socket(const std::string& method, const std::string& path,
                                    const nlohmann::json& body = {}) const;
  Result<void> adopt_list(const std::string& text);
  Result<void> adopt(const nlohmann::json& answer);
  bool is_bridged(const NodeId& server);

  void watch(const std::stop_token& stop);
  void watch_bridges();
  Result<void> lead(const security::ServerList& list);
  void show_unaware_devices(const security::ServerList& list);
  void show_unusable_servers(const security::ServerList& list);
  void find_lost_servers(const std::stop_token& stop);
  void follow(const std::stop_token& stop);
  Result<void> retire();
  Result<void> sync(const std::stop_token& stop);
  // Returns false after a stop.
  bool pause(const std::stop_token& stop, Duration time);

  Context& context_;
  const security::Membership membership_;
  const NodeId self_ = membership_.certificate.node();
  const std::string& fleet_ = context_.config().database.fleet;
  SharedCredentials credentials_{*context_.find<feature::ServerCopies>(),
                                 context_.config().database.data_dir,
                                 [this] { feature::update_backups_soon(context_); }};
  bool subscribed_ = false;  // belongs to watch(), as do the next two members
  std::string own_stamp_;    // the authority's stamp at our last own sync
  Instant review_at_{};
  std::string installed_;  // the signature of our credentials; belongs to follow()

  std::mutex mutex_;  // guards the remaining members
  std::condition_variable_any never_;
  UtcMicros published_ = membership_.addresses.servers.version;
  std::map<NodeId, bool> bridged_;
  // How often in a row none of a server's hosts has led to it, while it reached us.
  std::map<NodeId, int> unreachable_;
  std::pair<std::string, Instant> unlisted_;  // the last unknown server that asked us, and when
  std::optional<Instant> reconnect_at_;
  bool asked_to_sync_ = false;
  std::map<NodeId, std::string> handed_out_;  // describes what each further server got last
  std::set<NodeId> returned_;
  std::map<NodeId, std::string> working_urls_;
};

}  // namespace dunlin::gateway
