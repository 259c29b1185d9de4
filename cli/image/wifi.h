#pragma once

#include <string>

#include "common/security/bundle.h"

namespace dunlin::cli {

// Returns a wireless network with its WPA2 key, which is derived from the passphrase (IEEE 802.11,
// annex J.4). The file has the passphrase in its first line. Returns `invalid_argument` for an
// invalid name or passphrase.
Result<security::Wifi> read_wifi(const std::string& network, const std::string& passphrase_file);
Result<security::Wifi> make_wifi(const std::string& network, const std::string& passphrase);

}  // namespace dunlin::cli
