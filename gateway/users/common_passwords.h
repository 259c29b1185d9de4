#pragma once

#include <string>

namespace dunlin::gateway {

// Returns whether a guesser would try this password early (NIST SP 800-63B, section 5.1.1.2). That
// holds for a common word, the user's name and a keyboard sequence, also if they are repeated or
// followed by a number. Ignores case.
bool is_common_password(const std::string& password, const std::string& user);

}  // namespace dunlin::gateway
