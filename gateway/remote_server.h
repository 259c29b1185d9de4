#pragma once

#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <vector>

#include "common/base/config/table.h"
#include "common/base/time/time.h"

namespace dunlin::gateway {

// Reads the first line of the file that `key` names. Returns "" if the key is absent.
std::string secret_in(config::Table& table, const char* key);

// No server may put off the next request for longer. Its clock or its unit may be wrong.
inline constexpr Duration kRetryAfterMax = std::chrono::hours(1);

// Secrets that come from a person, in place of password_file and token_file.
struct GivenSecrets {
  std::string password = {}, token = {};
};

// A server that the gateway reaches with libcurl, and how to sign in there. It may have several
// URLs, such as the nodes of a cluster. One thread at a time may use it; a copy has a connection of
// its own. Errors name the server's host and port, unless the URL comes from url_file. They never
// contain a path or a password, because both may be secrets.
class RemoteServer {
 public:
  // Reads the keys url or url_file, username, password_file, token_file, ca_file, cert_file,
  // key_file and plain. `scheme` is "http" or "smtp"; a URL may also have that scheme with an "s".
  // Connects to nothing.
  RemoteServer(config::Table& table, const std::string& scheme, Duration timeout,
               const GivenSecrets& secrets = {});

  struct Post {
    std::string path = {};  // appended to the URL
    std::vector<std::string> headers = {};
    std::string_view body = {};
    std::size_t answer_bytes_max = 64 << 20;  // a longer answer is the error `too_large`
  };
  struct Answer {
    long status = 0;
    std::string body;
    bool resent = false;  // a kept connection broke, so the server may have got the request twice
    Duration retry_after{};  // of the header Retry-After, at most kRetryAfterMax; or 0
  };
  // Sends one HTTP request. Any status is an answer. After `not_connected` the server has received
  // nothing. After `timeout`, `closed` (by `stop`) and `io` it may have acted on the request.
  Result<Answer> post(const Post& post, const std::stop_token& stop);
  // Runs one request, whose other options `prepare` sets on libcurl's handle. Returns the server's
  // last status code, or the errors of post().
  Result<long> request(const std::stop_token& stop, const std::function<void(void*)>& prepare);

  // Returns the beginning of the server's words as one line, with *** where they repeat a secret.
  std::string excerpt(const std::string& words) const;

  // Makes later requests use the next URL. A request that gets no answer does this by itself.
  void use_next_url() { current_ = (current_ + 1) % urls(); }
  // Forgets all URLs but the one at this position.
  void keep_only_url(std::size_t position) {
    urls_ = {urls_.at(position)};
    current_ = 0;
  }
  std::size_t urls() const { return urls_.empty() ? 1 : urls_.size(); }
  const std::string& url() const { return urls_.at(current_); }
  bool local() const { return local_; }          // all URLs name this machine
  bool needs_tls() const { return needs_tls_; }  // false for this machine, and with plain = true

 private:
  // Owns libcurl's handle, which keeps the connection between requests. A copy begins empty.
  struct Handle {
    Handle() = default;
    Handle(const Handle&) {}
    Handle& operator=(const Handle&) = delete;
    ~Handle();
    void* curl = nullptr;
  } handle_;
  std::vector<std::string> urls_;
  std::size_t current_ = 0;
  std::string username_, password_, token_, ca_file_, cert_file_, key_file_;
  Duration timeout_;
  bool url_is_secret_;
  bool local_ = true, needs_tls_ = true;
};

// Returns the error for an answer with a bad status. It quotes the beginning of the answer.
Error refusal_of(const std::string& system, const RemoteServer::Answer& answer);

// Returns the error with a payload that asks for a pause before the next request, unless it is 0.
Error with_retry_pause(Error error, Duration pause);
// Returns that pause, or 0. The errors of refusal_of() have the one of their answer.
Duration retry_pause_of(const Error& error);

}  // namespace dunlin::gateway
