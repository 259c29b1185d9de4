#pragma once

#include <memory>
#include <optional>
#include <string>

#include "cli/trust.h"
#include "dunlin/result.h"

namespace dunlin::cli {

// The client's certificate and key, and the authority to trust for HTTPS. PEM files of a fleet's
// folder.
struct Identity {
  std::string certificate;
  std::string key;
  std::string authority;
};
Identity operator_of(const std::string& folder);

// Sends requests to one server over HTTP or HTTPS.
class Fetcher {
 public:
  // get() appends its path to `url`. Without an identity, trusts the system's authorities and
  // presents no client certificate.
  static Result<Fetcher> make(const std::string& url, const std::optional<Identity>& identity);
  // Returns the body. Returns `io` or `untrusted` unless the status is 200.
  Result<std::string> get(const std::string& path);

 private:
  struct Free {
    void operator()(httplib::Client* client) const;
  };

  std::string url_, prefix_;
  std::optional<Trust> trust_;
  std::unique_ptr<httplib::Client, Free> client_;
};

// Encodes a text for use in a query string.
std::string percent_encoded(const std::string& text);

}  // namespace dunlin::cli
