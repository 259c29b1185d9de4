#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

namespace dunlin {

// Returns the user of the process at the other end of a Unix socket, as the kernel reports it.
// Returns nothing for other kinds of sockets.
std::optional<uid_t> user_of_peer(int socket);

// Returns USER@HOST for a user of this machine. USER is the number if the user has no name.
std::string user_at_host(uid_t user);

}  // namespace dunlin
