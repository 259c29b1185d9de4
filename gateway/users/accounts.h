#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/api/auth/users.h"
#include "common/base/problems/problem.h"
#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin::gateway {

using api::Account;

// The accounts and sessions of one gateway (docs/reference/http.md, "Users"). One file has the
// scrypt hashes of the passwords, and the SHA-256 of the sessions' random secrets.
//
// Thread-safe. Functions with a password take a quarter of a second, and 16 MiB, so call them
// through a PasswordQueue. If the disk fails, a change returns that error but holds in memory, and
// problems() says so. Only add() then changes nothing.
class Accounts final : public api::Users {
 public:
  static constexpr std::size_t kAccountsMax = 200;
  static constexpr std::size_t kSessionsMax = 32;  // of one account; the oldest makes room
  static constexpr UtcMicros kSessionLifetime = 30 * kUtcDay;

  // Loads the file, which may be missing. If it is damaged, no password or session is valid,
  // changes fail with `corrupt`, and problems() says so. `node_name` goes into the name of a
  // cookie.
  explicit Accounts(std::string file, const std::string& node_name = "");
  ~Accounts() override;

  // Errors: `invalid_argument` for a bad name, role or password, `exists` and `too_large`.
  Result<void> add(Account account, const std::string& password);
  struct Change {
    std::optional<std::string> role = {}, password = {};
    std::optional<std::set<std::string>> labels = {};
  };
  // Changes what is given. A demotion or other labels end all sessions, and a new password all but
  // `kept_session`. Errors: `invalid_argument`, also if anybody but a viewer would have labels, and
  // `not_found`.
  Result<void> set(const std::string& name, const Change& wanted, const std::string& kept_session);
  Result<void> remove(const std::string& name);
  // Returns all accounts without their sessions, for replace() on another server; "" if unused.
  Result<std::string> copy() const;
  // Keeps the sessions of the accounts whose password and rights stay. Errors: `corrupt`.
  Result<void> replace(const std::string& copy);

  // Returns `untrusted` for a wrong password or an unknown name, which takes as long.
  Result<void> verify(const std::string& name, const std::string& password) const;
  // Returns the secret of a new session, also on a full disk.
  std::string open_session(const std::string& name, UtcMicros now);
  // Restarts the lifetime of a viewer's valid session, so that a wall screen stays signed in.
  // Writes to the disk at most once a day for each session.
  void extend_session(const Account& holder, const std::string& secret, UtcMicros now) override;
  void close_session(const std::string& secret);
  std::optional<Account> holder_of(const std::string& session, UtcMicros now) const override;
  // Reads the bearer token, or else the cookie. A session never counts in a URL, which proxies log.
  std::string session_in(const http::Request& request) const override;
  // Returns the prefix for cookie_name() of the cookie that holds a session.
  std::string session_cookie(const http::Request& request) const;
  // Returns the secret by which a browser shows that it has signed in with the present password
  // before; "" for an unknown name. It gives no rights.
  std::string device_cookie(const std::string& name) const;

  // Returns the code that creates the first account; "" if one exists. A file beside the accounts
  // keeps it for a day. With `renew`, the code is valid for at least twelve hours more; without it,
  // a missing or expired code is "".
  Result<std::string> setup_code(UtcMicros now, bool renew);

  std::optional<Account> find(const std::string& name) const override;
  Result<std::vector<Account>> list() const override;
  bool empty() const;               // false for a damaged file
  bool were_used() const override;  // stays true after the last account is removed
  // Also tries again to save a change that the disk has refused.
  std::vector<Problem> problems();

 private:
  struct Password {
    std::uint64_t cost = 0;  // scrypt's N
    std::string salt = {}, hash = {};
  };
  struct Stored {
    Account account;
    Password password;
    std::map<std::string, UtcMicros> sessions = {};  // the expiry, by the hash of the secret
  };
  using ByName = std::map<std::string, Stored>;

  Result<ByName> load();
  Result<ByName> parse(const std::string& text) const;
  static std::string file_text(const ByName& all);
  Result<void> save(const ByName& all);
  Result<Password> hashed(const std::string& name, const std::string& password) const;
  Result<void> change(const std::string& name, const std::function<void(Stored&)>& edit);

  const std::string file_, code_file_, plain_cookie_;
  std::mutex change_mutex_;  // held while a change waits for the disk, so that readers need not
  mutable std::mutex mutex_;
  bool used_ = true, unsaved_ = false;
  Result<ByName> all_;
};

// Returns the name of a cookie for this server. Browsers share cookies among the ports of a host,
// so each port needs its own name.
std::string cookie_name(const http::Request& request, const std::string& prefix);
// Returns the value of that cookie, or "".
std::string cookie_of(const http::Request& request, const std::string& prefix);

// Compares two secrets in a time that reveals nothing about them. An empty one matches nothing.
bool is_same_secret(const std::string& given, const std::string& wanted);

}  // namespace dunlin::gateway
