#pragma once

#include <sys/types.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "dunlin/bytes.h"
#include "dunlin/result.h"

namespace dunlin {
class RequestBudget;
}

namespace dunlin::http {

struct Request {
  std::string method;                             // a HEAD request appears as "GET"
  std::string path;                               // the URL's path, decoded, without the query
  std::multimap<std::string, std::string> query;  // the URL's parameters, percent-decoded
  std::map<std::string, std::string> headers;     // lower-case names; the first duplicate wins
  std::string body;
  Bytes client_certificate;    // the verified certificate as DER; empty if the client sent none
  std::string client_address;  // the IP address as bytes; see client_address.h
  bool tls = false;
  std::optional<uid_t> client_user = {};  // set only for clients of a Unix socket
  // Set only for TCP clients on this machine; see loopback_user.h.
  std::function<std::optional<uid_t>()> loopback_user = {};
  // The name under which the node records what the client writes. Set only for routes that write.
  std::string user = {};
  bool administers = false;  // the client is an administrator; set with `user`
  // Whether a trusted proxy has passed the request on. If the proxy does not name its client,
  // `client_address` is the proxy's.
  enum class Proxy { none, names_client, hides_client };
  Proxy proxy = Proxy::none;
  bool has_route = true;  // false if the server will answer 404 or 405; for the guard
  // ServerOptions::identify sets the remaining members.
  std::string client = {};  // whose shares the request uses, such as "the token grafana"
  std::string token = {};   // the name of the client's valid token, or ""
  bool may_read = true;     // false if the client may only write
  bool operates = false;    // the client is an operator or an administrator
  std::shared_ptr<RequestBudget> budget = {};
  bool authenticated = false;  // the client has shown a valid session or token
  // Set for an upload whose guard and handler never wait. They run on the thread that polls.
  bool quick = false;

  // Returns the first value of a query parameter.
  std::optional<std::string> parameter(const std::string& name) const;
  // Returns a header; `name` must be in lower case. Returns "" if the header is absent.
  std::string header(const std::string& name) const;
};

// InfluxDB's clients may put their credentials into the form that they post to /query.
inline bool may_have_credentials_in_body(const Request& request) {
  return request.method == "POST" && request.path == "/query";
}

// Returns `too_large` for a text with too many brackets. The JSON library cannot stop for a budget,
// and needs some 100 bytes for each bracket. The server checks all bodies but those of uploads.
Result<void> check_brackets(std::string_view text);

// Returns whether a Request::client_address is a loopback address.
bool is_loopback(std::string_view client_address);

class Deferred;

struct Response {
  int status = 200;
  std::string content_type = "application/json";
  std::string body{};
  std::vector<std::pair<std::string, std::string>> headers{};
  // Set for a streaming response, which starts with `body`. Returns the next part, "" if none is
  // ready, or nullopt to end the stream. The server calls this function until it returns "", and
  // again after Server::wake_streams(). After 15 s without output the server calls it with `idle`
  // set. Runs on a handler thread and must not throw.
  std::function<std::optional<std::string>(bool idle)> more{};
  // If set, another thread supplies the response (deferred.h), and the other members do not count.
  std::shared_ptr<Deferred> deferred{};
  // Set by the handler of an upload (ServerOptions::is_upload) to receive the body in pieces; the
  // other members then do not count. Returns the response, or nothing to get the next piece. Must
  // return a response for the `last` piece. Runs on a handler thread, unless the request is
  // `quick`. It may then return nothing once, to get the last piece again on a handler thread.
  std::function<std::optional<Response>(std::string_view piece, bool last)> upload{};
};

// Creates an RFC 9457 error response: {"type":"about:blank","title","status","code","detail"}.
// `code` is a stable snake_case name for programs; `detail` is for people and may have any bytes.
Response problem(int status, std::string_view code, std::string_view title,
                 std::string_view detail);

// Converts an Error into an HTTP response: 400 for client errors, 404, 409, 413, 503 or 507
// where they fit, else 500. The error's reason becomes the member `reason`, and each member of its
// payload becomes a further one. An error that a retry can cure must never get a 4xx, after which
// writers such as Telegraf drop their readings.
Response problem(const Error& error);
// Reads the error back from the body of a response. Returns nothing for a body of another form.
std::optional<Error> error_in(int status, const std::string& body);

// The reason of `backpressure` when the server has not begun the request, so a client may repeat
// it.
inline constexpr const char* kBusy = "busy";
// The reason of `not_found` when the server has no endpoint with the request's path.
inline constexpr const char* kNoRoute = "no_route";
// The reasons of `malformed` when a client speaks plain HTTP to a port with TLS, or the reverse.
inline constexpr const char* kNeedsTls = "needs_tls";
inline constexpr const char* kHasNoTls = "has_no_tls";
// The reasons of a failed TLS handshake: the client refuses the server's certificate, the server
// refuses the client's, or the two have no version or cipher in common.
inline constexpr const char* kServerCertificate = "server_certificate";
inline constexpr const char* kClientCertificate = "client_certificate";
inline constexpr const char* kTlsVersion = "tls_version";

// Returns "Not Found" for 404, and so on; "Error" for codes that this server does not use.
std::string_view reason_phrase(int status);

}  // namespace dunlin::http
