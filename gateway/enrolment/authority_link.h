#pragma once

#include <atomic>
#include <nlohmann/json.hpp>
#include <thread>

#include "common/client/node_client.h"
#include "common/http/waiting.h"
#include "common/security/bundle.h"
#include "gateway/enrolment/refusals.h"
#include "gateway/enrolment/server_link.h"
#include "gateway/feature.h"

namespace dunlin::gateway {

// The gateway's side of joining, revoking and readmitting (docs/reference/http.md, "Enrolment").
// It passes requests to the authority's socket, and lists the devices that the authority or the
// broker refuses. Without `[authority]` it only lists those of the broker. Thread-safe.
class AuthorityLink {
 public:
  // `membership` is empty in a fleet without certificates. `own_url` goes into join tokens if the
  // authority knows no gateway's address. A further server passes joins on through `servers`.
  AuthorityLink(Context& context, std::optional<security::Membership> membership,
                std::string own_url, ServerLink* servers);
  ~AuthorityLink();

  // Answers later, from a thread of its own, so that anonymous clients hold no thread of the
  // server.
  http::Response enrol(const http::Request& request);
  // Removes the valid join tokens that a person has made.
  Result<void> remove_tokens_of(const std::string& person, const std::string& user);

  // These handlers return the body of the answer, or null for 204.
  using Answer = Result<nlohmann::json>;
  Answer list_tokens(const http::Request& request);
  Answer add_token(const http::Request& request);
  Answer remove_token(const http::Request& request);
  Answer revoke(const http::Request& request);  // also replaces
  Answer readmit(const http::Request& request);
  Answer approve(const http::Request& request);  // also dismisses
  Answer list_refusals(const http::Request& request);

 private:
  Result<client::Answer> send(client::Request request) const;
  Answer call(const http::Request& request, nlohmann::json body = {}) const;
  http::Response relay(const std::string& body, const std::string& sender);
  Result<void> welcome(const NodeId& node, const nlohmann::json& device);
  // `name` is that of a new device. Without one, the copy replaces `replaced`.
  Answer admit_copy(const http::Request& request, const RefusedDevice& copy,
                    const RefusedDevice::Original& replaced, const std::string& name,
                    bool confirmed);
  Answer dismiss_copy(const http::Request& request, const RefusedDevice& copy);
  void note_broker_refusal(const std::string& report);
  // Tells the authority the names of renamed devices, unless it has them since its start `run`.
  Result<void> send_names(const std::string& run);
  // Sends the authority our copy of its logs, if that or the authority's `run` has changed.
  Result<void> return_log(const std::string& run);
  // Lets in the devices that a restore has made the authority forget, but not another server.
  void readmit_known(const node::NodeReport& report);
  // Ends the recovery of a restored authority, once we have the members of a further server.
  Result<void> recover(const std::string& run);
  void watch();
  void show_refusals();

  Context& context_;
  const std::optional<security::Membership> membership_;
  const std::string own_url_;
  ServerLink* const servers_;      // null without `membership_`
  std::string topic_;              // on which the broker reports refusals
  std::string returned_;           // describes what return_log() has sent
  std::mutex names_mutex_;         // guards `names_sent_`
  std::string names_sent_;         // describes what send_names() has sent
  std::optional<Instant> met_at_;  // since when recover() has heard all further servers
  RefusedDevices refused_;
  std::mutex mutex_;  // guards `reports_`, and orders the changes of the status
  std::vector<std::string> reports_;
  http::Waiting waiting_;
  std::atomic<int> queued_ = 0;
  std::stop_source stop_;
  std::vector<std::jthread> threads_;
};

}  // namespace dunlin::gateway
