#pragma once

#include "common/security/token.h"

namespace dunlin::fuzz {

// Returns the only token that the `enrolment` fuzz target accepts. Its seed corpus uses it, too.
inline security::Token open_token() {
  return {{"https://gate:7443"}, {}, "agent", "0123456789abcdef", Bytes(16, 7)};
}

}  // namespace dunlin::fuzz
