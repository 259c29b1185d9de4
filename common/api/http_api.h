#pragma once

#include <string>

#include "common/base/file_descriptor.h"
#include "common/feature/context.h"

namespace dunlin::api {

// Serves the endpoints of a node (docs/reference/http.md), and the routes, metrics and problems of
// its features.
class HttpApi {
 public:
  // Starts HTTPS if the configuration asks for it. The context owns the result. Start the API after
  // all other features, so that it serves their routes and stops before them.
  static Result<HttpApi*> start(feature::Context& context);
  virtual ~HttpApi() = default;
  // Starts plain HTTP on HOST:PORT; port 0 takes any free one. After an error, you may try again.
  virtual Result<void> listen(const std::string& address) = 0;
  // Serves the same endpoints on a listening Unix socket, whose clients are administrators. Call it
  // once.
  virtual void answer_commands(FileDescriptor listener) = 0;
  // Returns the code of the link that creates the first account; "" if there is none.
  virtual std::string setup_code() = 0;
  virtual int port() const = 0;        // returns 0 if HTTP is off
  virtual int https_port() const = 0;  // returns 0 if HTTPS is off
};

}  // namespace dunlin::api
