#pragma once

#include "common/security/keys.h"

namespace dunlin::test {

// Returns the recipient's key of RFC 9180, appendix A.3.1. It is public, and protects nothing.
inline std::unique_ptr<security::NodeKey> rfc9180_key() {
  return security::NodeKey::from_pem(
             "-----BEGIN EC PRIVATE KEY-----\n"
             "MHcCAQEEIPPOf9rlfhoxDYfx673m8yi+CpnNvK301lic8p3kuP/SoAoGCCqGSM49\n"
             "AwEHoUQDQgAE/owZzgkFGR68KYqSRXklMfJvDOziRgY56Lw5y39waoJqd5tM+Wm4\n"
             "oOU5x/Yvs9MK1qqPgOMPHRKKr9aKLOcuoA==\n"
             "-----END EC PRIVATE KEY-----\n")
      .value();
}

}  // namespace dunlin::test
