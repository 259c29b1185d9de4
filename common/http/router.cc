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

const Router::ByMethod* Router::find(const Request& request) const {
  auto found = handlers_.find(request.path);
  if (found == handlers_.end()) {
    found = std::ranges::find_if(handlers_, [&](const auto& route) {
      const std::string_view path = route.first;
      return path.ends_with("/*") && request.path.starts_with(path.substr(0, path.size() - 1));
    });
  }
  return found == handlers_.end() ? nullptr : &found->second;
}

Response Router::dispatch(const Request& request) const {
  if (std::optional<Response> refused = refusal(request)) return *std::move(refused);
  return *catching(request, [&] { return find(request)->at(request.method)(request); });
}

std::optional<Response> Router::refusal(const Request& request, const std::string& advice) const {
  const ByMethod* const methods = find(request);
  if (methods != nullptr && methods->contains(request.method)) return std::nullopt;
  const std::string rest = request.path + (advice.empty() ? "" : "; " + advice);
  if (methods == nullptr) return problem({Errc::not_found, "not found: " + rest, kNoRoute});
  std::string allow;
  for (const auto& [method, handler] : *methods)
    allow += (allow.empty() ? "" : ", ") + (method == "GET" ? "GET, HEAD" : method);
  Response response = problem(405, "method_not_allowed", reason_phrase(405),
                              request.method + " is not supported at " + rest);
  response.headers.emplace_back("Allow", allow);
  return response;
}

}  // namespace dunlin::http
