#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/security/token.h"
#include "gateway/server/authority/fleet_folder.h"

namespace dunlin::server {

inline constexpr Duration kJoinTokenLifetimeMax = std::chrono::days(366);

// Stores a new token in the fleet's folder, and returns it. Fills in the plan's id, secret and
// fleet. The token names `gateway`, or else all servers of the fleet.
// Has the errors of check_join_token().
Result<security::Token> make_join_token(Fleet& fleet, const JoinToken& plan, UtcMicros now,
                                        const std::string& gateway = "");
// Returns `exists` if a member has the plan's name, or `invalid_argument`. The name of an expired
// member passes, but the token then admits only that member's key.
Result<void> check_join_token(Fleet& fleet, const JoinToken& plan, UtcMicros now);

// Returns the SHA-256 of the server's install script in hex; nothing if the server offers no files.
std::optional<std::string> install_script_hash(const Fleet& fleet);
// Returns a line for a device's shell that downloads that script, verifies it, and runs it with the
// token. Words that the user appends go to `dunlin join`.
std::optional<std::string> install_command(const Fleet& fleet, const security::Token& token);

// Checks a name that a device or a gateway has chosen. It must be plain ASCII, so that it cannot
// look like another name. Returns `invalid_argument`.
Result<void> check_chosen_name(const std::string& name);

// Returns the body of POST /v1/enrol. `request` is a certificate signing request, as PEM. `name`
// counts unless the token has one. `hosts` are the names under which a gateway serves HTTPS.
std::string join_request(const security::Token& token, const std::string& request,
                         const std::string& name, const std::vector<std::string>& hosts = {},
                         bool has_readings = false);
// Returns the text that the proof in that body covers.
std::string proven_text(const std::string& request, const std::string& name,
                        const std::vector<std::string>& hosts);

}  // namespace dunlin::server
