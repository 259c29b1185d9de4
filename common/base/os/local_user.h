#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

namespace dunlin {

// Returns the user of the process at the other end of a Unix socket, as the kernel reports it.
// Returns nothing for other kinds of sockets.
std::optional<uid_t> user_of_peer(int socket);

// Returns the id of the group `dunlin`, or nothing if this machine lacks it.
std::optional<gid_t> dunlin_group();

// Returns whether the permissions of a Unix socket and its parent directories let `user` connect.
// Takes the user's groups from the user database. Follows symlinks, and ignores ACLs. May block.
bool may_connect(uid_t user, const std::string& socket);

// Returns the name of a user of this machine, or the number if the user has no name.
std::string user_name(uid_t user);
// Returns USER@HOST with the USER of user_name().
std::string user_at_host(uid_t user);

}  // namespace dunlin
