#pragma once

#include <functional>

#include "common/fleet/desired_state.h"
#include "common/security/keys.h"

// The settings of inputs that need care: whole definitions, addresses and passwords
// (docs/internals/management.md, "Definitions" and "Passwords").
namespace dunlin::fleet {

// Returns NAME if `key` is "input.NAME.password".
std::optional<std::string> input_of_password(std::string_view key);
// Returns whether `key` is "input.NAME", or a key below it.
bool is_key_of_input(std::string_view key, const std::string& name);

// Returns `settings` without those of each input for which `works` fails. It gets the settings of
// one input together with all that belong to no input.
Settings without_wrong_inputs(const Settings& settings,
                              const std::function<bool(const Settings&)>& works);

// Returns the value of a setting from which only the owner of `public_key` can read the password,
// and only for the server at `address` (config::server_of()). Without a key, returns a placeholder
// that a check accepts. Errors: `malformed`.
Result<std::string> encrypt_password(ByteView public_key, const std::string& address,
                                     std::string password);
// Returns the address for which a password was encrypted, or nothing if `value` is not encrypted.
std::optional<std::string> address_of_password(std::string_view value);
// Errors: `untrusted`, `malformed`.
Result<std::string> decrypt_password(const security::NodeKey& key, std::string_view value);
// Returns the value of a setting for people, with *** in place of an encrypted password.
std::string shown_setting(const std::string& value);

// Returns `invalid_argument` if the setting would put a readable password into a table.
Result<void> check_no_password(const std::string& key, const std::string& value);
// Only an administrator gives these keys to an input.
inline constexpr const char* kAdministratorKeys[] = {"url",    "path",  "fingerprint", "port",
                                                     "listen", "allow", "username",    "password"};
// Returns `untrusted` if the setting changes such a key. For a definition, `present` is the one
// that it replaces; it may be empty.
Result<void> check_for_operator(const std::string& key, const std::string& value,
                                const std::string& present);

}  // namespace dunlin::fleet
