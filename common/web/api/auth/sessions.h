#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>

#include "common/base/sha256.h"
#include "common/base/time.h"

namespace dunlin::api {

// Who is behind a request. At most one member is set.
struct Identity {
  Bytes certificate = {};       // of a client of HTTPS, as DER
  std::string local_user = {};  // USER@HOST of a client of the Unix socket
  bool operator==(const Identity&) const = default;
};

// Lets a browser stand in for an identity. The identity's holder requests a ticket, and the browser
// exchanges that ticket for a session. Tickets and sessions are random secrets, of which this class
// keeps only hashes, in memory. Thread-safe.
class Sessions {
 public:
  static constexpr Duration kTicketLifetime = std::chrono::minutes(5);
  static constexpr Duration kSessionLifetime = std::chrono::hours(12);
  // Each identity may have this many tickets and this many sessions. A further one replaces the
  // oldest.
  static constexpr std::size_t kPerIdentityMax = 32;

  std::string issue_ticket(const Identity& holder, Instant now);
  // Uses up a ticket, and returns the secret of a session that is valid for this `host` only.
  // Returns nothing if the ticket is unknown, used or expired.
  std::optional<std::string> open(const std::string& ticket, const std::string& host, Instant now);
  // Returns the identity behind a session; empty if the session is unknown or expired.
  Identity holder_of(const std::string& session, const std::string& host, Instant now) const;
  void close(const std::string& session, const std::string& host);

 private:
  struct Grant {
    Identity holder;
    Instant until;
  };
  using Grants = std::map<Hash, Grant>;
  static std::string add(Grants& grants, const std::string& host, Grant grant, Instant now);

  mutable std::mutex mutex_;
  Grants tickets_, sessions_;
};

}  // namespace dunlin::api
