#pragma once

#include <atomic>
#include <map>
#include <mutex>
#include <string>

#include "common/base/telemetry/rate_limit.h"
#include "common/http/message.h"
#include "gateway/server/authority/join_tokens.h"

namespace dunlin::server {

// Lets each client fail 20 times at once, and then once a second. Thread-safe.
class FailureLimit {
 public:
  bool allows(const std::string& client, Instant now);
  void count_failure(const std::string& client, Instant now);

 private:
  std::mutex mutex_;
  std::map<std::string, Instant> forgiven_at_;
};

// Answers the requests of a gateway with the authority's key (docs/reference/http.md, "Enrolment").
// All input is untrusted, because the gateway may be hostile. It can admit and revoke ordinary
// devices alone, and the room that it takes in the fleet's folder is bounded. Thread-safe.
class Issuer {
 public:
  // Certificates last `days`.
  Issuer(std::string folder, int days, Fleet::Passphrase passphrase = {})
      : folder_(std::move(folder)), days_(days), passphrase_(std::move(passphrase)) {}

  // Answers POST /v1/enrol. `client` names the sender, for the limit on failures. A stranger never
  // takes the folder's lock. Unless the sender is a stranger, the body has the further member
  // `device`, which tells the gateway who was admitted or refused.
  http::Response answer(const std::string& body, UtcMicros now, const std::string& client = "");
  // Answers a request for /v1/join-tokens, /v1/members or /v1/servers/sync.
  http::Response administer(const http::Request& request, UtcMicros now);
  // Returns whether a gateway has asked for a revocation since the last call.
  bool take_unpublished() { return unpublished_.exchange(false); }

 private:
  const std::string folder_;
  const int days_;
  const Fleet::Passphrase passphrase_;
  FailureLimit failures_;
  RateLimit logged_;
  std::atomic<bool> unpublished_ = false;
};

// Runs an Issuer on a Unix socket until SIGINT or SIGTERM, and returns an exit code. Whoever may
// enter the socket's folder may ask. Publishes the revocations at the start, after each new one,
// and when a broker on this machine has restarted. Asks for the passphrase once, at the start.
// On a further server, it runs a Follower instead.
// Drops the capabilities of the process, which must have no other thread.
int serve_authority(const std::string& folder, const std::string& socket, int days,
                    const Fleet::Passphrase& passphrase);

}  // namespace dunlin::server
