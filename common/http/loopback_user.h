#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>

namespace dunlin::http {

// Returns a function that asks the kernel which user owns the other end of a TCP connection within
// this machine. Returns an empty function for any other socket.
//
// The function keeps its first answer, may block for some milliseconds, and is thread-safe. It
// outlives `socket`. It returns nothing unless the kernel is sure: the client may have closed its
// end, or belong to a user that this container does not know.
std::function<std::optional<uid_t>()> loopback_user_of(int socket);

}  // namespace dunlin::http
