#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/base/os/file_descriptor.h"
#include "common/feature/context.h"

namespace dunlin::api {

class Guard;
class Queries;
class QuotaWatch;

// Serves the endpoints that every node has (docs/reference/http.md), and the routes, metrics and
// problems of its features. A program calls attach(), then starts its features, and then calls
// start(). So the API's parts outlive all features, but requests end before any feature does.
class HttpApi {
 public:
  // Gives a new API to the context, where features find it. `no_route_advice` is that of
  // http::ServerOptions.
  static HttpApi& attach(feature::Context& context,
                         std::function<std::string()> no_route_advice = {});
  virtual ~HttpApi() = default;

  // Features and their handlers use the next functions, on any thread.

  virtual Guard& guard() = 0;
  // All routes share the queries, so that their limits hold for the whole program.
  virtual Queries& queries() = 0;
  virtual QuotaWatch& quotas() = 0;
  // Asks all streaming responses for their next part. Never blocks.
  virtual void wake_streams() = 0;
  // Where browsers reach this node. A URL is "" while its server is off.
  struct Addresses {
    std::string http_url, https_url;
    std::vector<std::string> https_fingerprints;
  };
  virtual Addresses addresses() const = 0;

  // The program calls the remaining functions.

  // Takes the routes of the context, and starts HTTPS if the configuration asks for it. Call it
  // once, before the next two functions.
  virtual Result<void> start() = 0;
  // Starts plain HTTP on HOST:PORT; port 0 takes any free one. After an error, you may try again.
  virtual Result<void> listen(const std::string& address) = 0;
  // Serves the same endpoints on a listening Unix socket, whose clients are administrators. Call it
  // once.
  virtual void answer_commands(FileDescriptor listener) = 0;
  virtual int port() const = 0;        // returns 0 if HTTP is off
  virtual int https_port() const = 0;  // returns 0 if HTTPS is off
};

}  // namespace dunlin::api
