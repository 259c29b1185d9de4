#pragma once

#include <atomic>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/problem.h"
#include "common/base/time.h"
#include "common/web/http/message.h"

namespace dunlin::api {

// What the holder of an access token may do.
struct AccessToken {
  std::string name;
  bool read = false;    // may read everything that the node has
  bool append = false;  // may write readings, and nothing else
  UtcMicros created = 0;
  // The certificate that made the token, which ends with it.
  std::optional<NodeId> maker = {};
  std::string by = {};          // the maker's name
  std::string generation = {};  // of the account that made the token, which ends with it; or ""
};

// The access tokens of one node (docs/reference/http.md, "Tokens"). A token's secret is random, so
// its SHA-256 is safe to store. The node keeps only that hash, in memory and in one file.
// Thread-safe.
class AccessTokens {
 public:
  static constexpr std::size_t kTokensMax = 1000;

  // Loads the file, which may be missing. If it is damaged, no token is valid, changes fail, and
  // problems() says so.
  explicit AccessTokens(std::string file);

  // Stores a token durably, and returns its secret. Errors: `invalid_argument` for a bad name or no
  // rights, `exists`, `too_large` at kTokensMax, `corrupt` and `io`.
  Result<std::string> add(const AccessToken& token);
  // Deletes a token durably. Errors: `not_found`, `corrupt` and `io`. If the disk fails, the token
  // loses its rights until the next start, and problems() says so.
  Result<void> revoke(const std::string& name);
  std::optional<AccessToken> find(std::string_view secret) const;
  // Returns whether the file exists. That stays so after the last token is revoked.
  bool were_used() const { return used_; }
  // Returns all tokens, sorted by name.
  Result<std::vector<AccessToken>> list() const;
  std::vector<Problem> problems() const;

 private:
  using ByHash = std::map<std::string, AccessToken>;  // the keys are hex texts
  static Result<ByHash> load(const std::string& file);
  Result<void> replace_all(ByHash tokens);

  const std::string file_;
  std::atomic<bool> used_;
  std::mutex change_mutex_;  // held while a change waits for the disk, so that find() need not
  mutable std::mutex mutex_;
  Result<ByHash> tokens_;
  std::string unsaved_;  // a revoked token that the file still has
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
