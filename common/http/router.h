#pragma once

#include <functional>
#include <map>
#include <string>

#include "common/http/message.h"

namespace dunlin::http {

using Handler = std::function<Response(const Request&)>;

// Runs `handle`, and responds with 500 if it throws. Logs the exception and does not send its text.
std::optional<Response> catching(const Request& request,
                                 const std::function<std::optional<Response>()>& handle);

// Finds the handler of a request by its path and method.
class Router {
 public:
  // A path that ends with "/*" stands for all paths below it that have no route of their own.
  void add(const std::string& method, const std::string& path, Handler handler);

  // Runs the handler and returns its response. Responds with 404 or 405 (with Allow) if there is no
  // handler, 500 if the handler throws.
  Response dispatch(const Request& request) const;
  // Returns the 404 or 405 of dispatch(), or nothing if the request has a handler. The detail
  // ends with `advice`.
  std::optional<Response> refusal(const Request& request, const std::string& advice = "") const;

 private:
  using ByMethod = std::map<std::string, Handler>;
  const ByMethod* find(const Request& request) const;  // null for an unknown path

  std::map<std::string, ByMethod> handlers_;  // by path
};

}  // namespace dunlin::http
