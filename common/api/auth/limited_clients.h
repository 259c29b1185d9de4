#pragma once

#include "common/base/request_budget.h"
#include "common/http/message.h"
#include "common/series/device_labels.h"

// What the handlers of routes with Permission::read_own need (docs/reference/http.md, "Customers").

namespace dunlin::api {

// Returns the labels to which the client of a request is limited; none if it may read everything.
inline std::set<std::string> labels_of(const http::Request& request) {
  return request.budget != nullptr ? request.budget->labels() : std::set<std::string>();
}

// Returns the devices that the client may see now. `log_path` is that of log.db.
inline series::DeviceScope scope_of(const http::Request& request, const std::string& log_path) {
  return series::DeviceScope::beside(log_path, labels_of(request));
}

}  // namespace dunlin::api
