#include "common/http/router.h"

#include <algorithm>
#include <exception>
#include <string_view>

#include "common/base/check.h"
#include "common/base/telemetry/log.h"

namespace dunlin::http {

void Router::add(const std::string& method, const std::string& path, Handler handler) {
  DUNLIN_CHECK(path.starts_with('/'));
  handlers_[path].emplace(method, std::move(handler));
}

std::optional<Response> catching(const Request& request,
                                 const std::function<std::optional<Response>()>& handle) {
  try {
    return handle();
  } catch (const std::exception& e) {
    telemetry::error("http_handler_failed",
                     {{"method", request.method}, {"path", request.path}, {"what", e.what()}});
    return problem(500, "internal", reason_phrase(500),
                   "an internal error occurred; see the log of this program");
  }
}

Response Router::dispatch(const Request& request) const {
  auto found = handlers_.find(request.path);
  if (found == handlers_.end()) {
    found = std::ranges::find_if(handlers_, [&](const auto& route) {
      const std::string_view path = route.first;
      return path.ends_with("/*") && request.path.starts_with(path.substr(0, path.size() - 1));
    });
  }
  if (found == handlers_.end())
    return problem({Errc::not_found, "not found: " + request.path, kNoRoute});
  const auto& methods = found->second;
  if (const auto handler = methods.find(request.method); handler != methods.end())
    return *catching(request, [&] { return handler->second(request); });
  std::string allow;
  for (const auto& [method, handler] : methods)
    allow += (allow.empty() ? "" : ", ") + (method == "GET" ? "GET, HEAD" : method);
  Response response = problem(405, "method_not_allowed", reason_phrase(405),
                              request.method + " is not supported at " + request.path);
  response.headers.emplace_back("Allow", allow);
  return response;
}

}  // namespace dunlin::http
