#include "common/http/sensor_port.h"

#include <arpa/inet.h>

#include "common/base/request_budget.h"
#include "common/http/host.h"
#include "common/http/request_reader.h"
#include "common/http/server.h"

namespace dunlin::http {

namespace {

// The text never quotes the request, which may have a password in any place.
Response refuse_sensor(const SensorPort& port, const Request& request, int status,
                       const std::string& why) {
  const std::string text = "a request from " + address_text(request) + " " + why;
  port.refused(text);
  return plain_problem(status, text);
}

std::string bare_path(const std::string& path) {
  return path.substr(0, path.find_last_not_of('/') + 1);
}

std::optional<Response> check_sensor(const SensorPort& port, const Request& request) {
  if (!port.allow.contains(request.client_address))
    return refuse_sensor(port, request, 403, "is refused, because `allow` lacks that address");
  if (is_forwarded(request) || is_from_browser(request))
    return refuse_sensor(port, request, 403, "is refused, because a proxy or a browser sent it");
  if (!port.path.empty() && bare_path(request.path) != bare_path(port.path))
    return refuse_sensor(port, request, 404, "has another path than `path` says");
  return std::nullopt;
}

Response answer_sensor(const SensorPort& port, const Request& request) {
  const RequestBudget::Scope of_the_node(nullptr);  // an input has its own bounds
  const std::string message =
      request.body.empty() ? request.parameter("").value_or("") : request.body;
  if (message.empty())
    return refuse_sensor(port, request, 400, "has no query, and no body with a length");
  char address[INET6_ADDRSTRLEN] = "";
  ::inet_ntop(request.client_address.size() == sizeof(in6_addr) ? AF_INET6 : AF_INET,
              request.client_address.data(), address, sizeof address);
  const Result<void> taken =
      port.take({address_text(request), address, bare_path(request.path)}, message);
  // Stations that speak the protocol of Weather Underground look for this word.
  return taken.ok() ? Response{200, "text/plain", "success\n"} : problem(taken.error());
}

}  // namespace

Result<std::shared_ptr<void>> open_sensor_port(const SensorPort& port) {
  const auto report = [refused = port.refused](const Request& request, const Response& response) {
    if (const auto error = error_in(response.status, response.body))
      refused("a request from " + address_text(request) + " is refused: " + error->context);
  };
  const auto server =
      std::make_shared<Server>(ServerOptions{.threads = 1,
                                             .body_bytes_max = 16 << 10,
                                             .guard = std::bind_front(check_sensor, port),
                                             .lenient = true,
                                             .on_unreadable = report});
  for (const char* const method : {"GET", "POST", "PUT"})
    server->route(method, "/*", std::bind_front(answer_sensor, port));
  DUNLIN_TRY(server->start(port.listen));
  return std::shared_ptr<void>(server);
}

}  // namespace dunlin::http
