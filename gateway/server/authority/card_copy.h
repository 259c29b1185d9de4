#pragma once

#include <string>
#include <vector>

#include "common/core/log/entry.h"
#include "common/security/bundle.h"

namespace dunlin::server {

// What the copy of a member's card tells the authority (docs/reference/http.md, "Copied cards").
struct CardCopy {
  static constexpr std::size_t kEndsMax = 112;  // a request has 16 KiB

  security::Bundle original;  // its key signs the claim, and never leaves the device
  std::string name;           // the name that the copy would like as a new device
  std::string serial;         // of the copy's board; "": unknown
  // The last entries of the original's logs on the card, and those before gaps. They stay valid if
  // the copy replaces the original.
  std::vector<Revoke::End> ends = {};
};

// Reads the `ends` of a node's logs in a data directory, those of unacknowledged entries first.
Result<std::vector<Revoke::End>> ends_on_card(const std::string& data_dir, const NodeId& original);

// Adds the signed claim to the `body` with which the key `node` asks at POST /v1/enrol. Logs a
// warning if it has to leave out the ends after kEndsMax.
Result<std::string> with_copy_claim(const std::string& body, const CardCopy& copy,
                                    const NodeId& node);

// Reads the member `copy` of an untrusted request. Returns an error unless a key that `authority`
// has certified signed it for `node`. Ignores expiry and revocation. The result has no key.
Result<CardCopy> read_copy_claim(const std::string& claim, const std::string& signature,
                                 const NodeId& node, const security::Certificate& authority);

}  // namespace dunlin::server
