#pragma once

#include <functional>
#include <string>

#include "common/feature/context.h"

namespace dunlin::api {

// A change by a person that no table fleet_* records. It must contain no secret.
// docs/reference/http.md, "Timeline", lists the kinds and their actions.
struct AuditEntry {
  std::string kind, action;
  std::string subject = {}, detail = {};
  std::string node = {};  // the id of the device, if the change concerns one
  std::string user = {};  // Request::user
};

// The gateway's timeline keeps this part in the context.
struct AuditTrail {
  std::function<void(const AuditEntry&)> add;
};

// Stores a change in the timeline; does nothing on an agent, which has none. Any thread may call it
// once the HTTP API has started.
inline void record_change(const feature::Context& context, const AuditEntry& entry) {
  if (const AuditTrail* const trail = context.find<AuditTrail>()) trail->add(entry);
}

}  // namespace dunlin::api
