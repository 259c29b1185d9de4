#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/time/time.h"
#include "common/http/message.h"

namespace dunlin::api {

// A person who may sign in.
struct Account {
  std::string name;
  std::string role;  // "viewer", "operator" or "administrator"
  UtcMicros created = 0;
  // A random text that changes at each demotion. The tokens that the person makes depend on it.
  std::string generation = {};
  // If there are any, this viewer sees only the devices with one of these labels.
  std::set<std::string> labels = {};
};

// The secret of each session begins with this text.
inline constexpr std::string_view kSessionPrefix = "dunlin-session_";

// What the Guard needs to know about people. Only a gateway lets them sign in (gateway/users). All
// functions must be thread-safe.
class Users {
 public:
  virtual ~Users() = default;

  // Returns whether the node has ever had a user, or cannot tell. Local programs then need a token.
  virtual bool were_used() const = 0;
  virtual std::optional<Account> find(const std::string& name) const = 0;
  virtual Result<std::vector<Account>> list() const = 0;  // sorted by name

  // Returns the secret that a request presents as its session, valid or not; "" if it has none.
  virtual std::string session_in(const http::Request& request) const = 0;
  virtual std::optional<Account> holder_of(const std::string& session, UtcMicros now) const = 0;
  // Notes that a request has used a valid session. Only this function may wait for the disk.
  virtual void extend_session(const Account& holder, const std::string& session, UtcMicros now) = 0;
};

}  // namespace dunlin::api
