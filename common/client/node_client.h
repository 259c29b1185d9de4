#pragma once

#include <functional>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <span>
#include <stop_token>
#include <string>

#include "common/base/shared_tables.h"
#include "dunlin/stream.h"

namespace dunlin::client {

struct Request {
  std::string method;
  std::string target;  // the path and the query
  std::string body = {};
  std::map<std::string, std::string> headers = {};
  std::stop_token stop = {};  // ends a request on a Unix socket
};
struct Answer {
  int status = 0;
  std::map<std::string, std::string> headers = {};  // with names in lower case
  std::string body = {};
};

// The reasons of errors without an answer: the node did not get the request (`not_connected`), or
// it got the request and then ended the connection (`closed`).
inline constexpr const char* kNotRunning = "not_running";
inline constexpr const char* kNoAnswer = "no_answer";
Error not_running(const std::string& name);
Error no_answer(const std::string& name);

// Carries one request to a node, and fills `answer`. Calls `on_body` whenever the body has grown,
// and ends early if that returns false. `on_body` may remove text from the body.
using Transport = std::function<Result<void>(const Request& request, Answer& answer,
                                             const std::function<bool()>& on_body)>;
// Returns the transport to a node's Unix socket, which is thread-safe. `name` describes the node in
// errors.
Transport socket_transport(const std::string& path, const std::string& name);

// An open connection to a node. Both functions block, and return the number of bytes that they have
// moved, or 0 after an error, the end or a timeout.
struct Wire {
  std::function<std::size_t(std::string_view bytes)> send;
  std::function<std::size_t(std::span<char> room)> receive;
};
// Does the work of a Transport on a connection, which it uses up. `host` is the header Host.
// Returns false if the answer is malformed, or ends while `on_body` wants more.
bool exchange(const Wire& wire, const std::string& host, const Request& request, Answer& answer,
              const std::function<bool()>& on_body);

// Returns the JSON object of an answer with the status 200, or else the node's error.
Result<nlohmann::json> object_in(const Answer& answer);

// Returns JSON as text, or `invalid_argument` if one of its texts is not UTF-8.
Result<std::string> request_body(const nlohmann::json& body);
// Returns the rows from `first` up to `end` in the form of POST /v1/readings.
nlohmann::json posted_readings(const StreamSchema& schema, const Rows& rows, std::size_t first,
                               std::size_t end);

// Encodes a text as one part of a path, or as the value of a parameter.
std::string escaped(std::string_view text);

// Sends requests to a running node (docs/reference/http.md). An error of the node arrives with its
// code, reason and payload. As thread-safe as its transport.
class NodeClient {
 public:
  // `name` describes the node in errors, such as "the node in /var/lib/dunlin-agent".
  NodeClient(Transport transport, std::string name)
      : transport_(std::move(transport)), name_(std::move(name)) {}

  // Says which errors `backpressure` make the client repeat a request, for up to 30 s: all of them,
  // or only those with which the server asks to wait for a free thread.
  enum class Retry { backpressure, busy };
  Result<Answer> send(const Request& request, Retry retry = Retry::backpressure) const;
  // Like send(), with a JSON object as the answer. A null `body` sends none.
  Result<nlohmann::json> call(const std::string& method, const std::string& target,
                              const nlohmann::json& body = {}) const;
  // Calls GET, or POST if there is a body.
  Result<nlohmann::json> ask(const std::string& target, const nlohmann::json& body = {}) const {
    return call(body.is_null() ? "GET" : "POST", target, body);
  }
  // Like send(), but passes the body of a successful answer to `take` as it arrives. That function
  // removes the text that it has used. Its error ends the request.
  using TakeBody = std::function<Result<void>(std::string& body)>;
  Result<void> receive(const Request& request, const TakeBody& take) const;
  // Passes each line of an endless answer to `take`, until that function returns false or an error.
  using TakeLine = std::function<Result<bool>(const std::string& line)>;
  Result<void> follow(const Request& request, const TakeLine& take) const;

 private:
  Error refusal_in(const Answer& answer) const;

  const Transport transport_;
  const std::string name_;
};

// Returns the tables of a node. Queries and watch() read the files in `data_dir`. If that is empty,
// the node answers both, and the blobs of a query arrive as hex text.
std::unique_ptr<SharedTables> remote_tables(NodeClient node, const std::string& data_dir);

}  // namespace dunlin::client
