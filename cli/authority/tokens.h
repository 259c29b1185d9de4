#pragma once

#include <optional>
#include <string>

#include "common/base/time.h"
#include "common/security/certificate.h"
#include "common/security/token.h"

namespace dunlin::cli {

// What the operator's folder stores about a token, in `tokens/ID.json` (0600). Used tokens are
// kept, because a device retries its enrolment if the response is lost.
struct Invitation {
  Bytes secret;
  security::Member member;
  UtcMicros until = 0;
  std::optional<NodeId> used_by;
};

Result<void> write_invitation(const std::string& folder, const std::string& id,
                              const Invitation& invitation);
// Returns `not_found` for an unknown or invalid id.
Result<Invitation> read_invitation(const std::string& folder, const std::string& id);

}  // namespace dunlin::cli
