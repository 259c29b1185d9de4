#pragma once

#include <atomic>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/net/networks.h"
#include "common/base/problems/problem.h"
#include "common/base/time/time.h"
#include "common/http/message.h"

namespace dunlin::api {

// What the holder of an access token may do.
struct AccessToken {
  std::string name;
  bool read = false;    // may read everything that the node has, unless there are `labels`
  bool append = false;  // may write readings, and nothing else
  UtcMicros created = 0;
  // The certificate that made the token, which ends with it.
  std::optional<NodeId> maker = {};
  std::string by = {};          // the maker's name
  std::string generation = {};  // of the account that made the token, which ends with it; or ""
  // If not empty, this is a sensor's token. It has no random secret, only writes, and counts only
  // for clients at these addresses.
  Networks from = {};
  std::string salt = {};  // of the password that such a client must send; "" if it needs none
  // If there are any, the token only reads, and only the devices with one of these labels.
  std::set<std::string> labels = {};
};

// Lets people and scanners for leaked secrets recognise a token.
inline constexpr std::string_view kTokenPrefix = "dunlin_";

// The access tokens of one node (docs/reference/http.md, "Tokens"). A token's secret is random, so
// its SHA-256 is safe to store. The node keeps only that hash, in memory and in one file.
// Thread-safe.
class AccessTokens {
 public:
  static constexpr std::size_t kTokensMax = 1000;

  // Loads the file, which may be missing. If it is damaged, no token is valid, changes fail, and
  // problems() says so.
  explicit AccessTokens(std::string file);
  ~AccessTokens() { save_revocations(); }

  // Stores a token durably, and returns its secret. Errors: `invalid_argument` for a bad name or no
  // rights, `exists`, `too_large` at kTokensMax, `corrupt` and `io`.
  // A sensor's token may have a `password`, and its secret is "". Two of them must differ in their
  // password or addresses, so that a revocation always locks the sensor out.
  Result<std::string> add(AccessToken token, const std::optional<std::string>& password = {});
  // Deletes a token durably. Errors: `not_found`, `corrupt` and `io`. If the disk fails, the token
  // loses its rights in memory, and problems() says so.
  Result<void> revoke(const std::string& name);
  // Returns all tokens, for replace() on another server; "" if unused.
  Result<std::string> copy() const;
  // Errors: `corrupt` and `io`. If the disk fails, the copy holds in memory.
  Result<void> replace(const std::string& copy);
  std::optional<AccessToken> find(std::string_view secret) const;
  std::optional<AccessToken> named(const std::string& name) const;
  // Returns the sensor's token for a request: that of its password, or else that of its address.
  // Ignores passwords for some minutes if the client has tried too many; problems() then says so.
  std::optional<AccessToken> of_sensor(const http::Request& request, Instant now) const;
  // Returns whether a right secret of this client would not count now, because the file is damaged
  // or of_sensor() ignores the client's passwords.
  bool cannot_check(const http::Request& request) const;
  // Returns whether the file exists. That stays so after the last token is revoked.
  bool were_used() const { return used_; }
  // Returns all tokens, sorted by name.
  Result<std::vector<AccessToken>> list() const;
  // Also tries again to save a revocation that the disk has refused.
  std::vector<Problem> problems();

 private:
  using ByHash = std::map<std::string, AccessToken>;  // the keys are hex texts
  static Result<ByHash> load(const std::string& file);
  static Result<ByHash> parse(const std::string& text, const std::string& file);
  static std::string file_text(const ByHash& tokens);
  void save_revocations();
  Result<void> replace_all(ByHash tokens);
  bool ignores_passwords(const std::string& address) const;
  std::optional<AccessToken> try_password(const http::Request& request,
                                          const std::string& password) const;

  const std::string file_;
  std::atomic<bool> used_;
  std::mutex change_mutex_;  // held while a change waits for the disk, so that find() need not
  mutable std::mutex mutex_;
  Result<ByHash> tokens_;
  std::string unsaved_;  // a revoked token that the file still has
  // The wrong passwords of the present period. One that a sensor repeats counts only once.
  struct Guesses {
    Instant since = {};
    std::map<std::string, std::string> senders = {};  // addresses, by the hash of the password
    std::string blocked = {};                         // names the last client that had too many
  };
  mutable Guesses guesses_;
  mutable std::set<std::string> proven_;  // addresses that have sent a right password
};

// Returns 192 random bits as hex text.
std::string random_secret();
// Returns the SHA-256 of a random secret as hex text.
std::string secret_hash(std::string_view secret);
// Returns whether a text may name a token or an account.
bool is_credential_name(const std::string& name);

// Returns the values of a parameter in the URL, and then those in a form that is posted to /query.
std::vector<std::string> parameter_values(const http::Request& request, const std::string& name);
// Returns the secrets that a request presents: the password of Basic authentication, the text
// behind `Token`, `Token USER:` or `Bearer`, and the parameter `p`. Never log them.
std::vector<std::string> secrets_of(const http::Request& request);

}  // namespace dunlin::api
