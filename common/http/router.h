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

 private:
  // The handlers, keyed by path and then by method.
  std::map<std::string, std::map<std::string, Handler>> handlers_;
};

}  // namespace dunlin::http
