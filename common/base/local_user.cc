#include "common/base/local_user.h"

#include <pwd.h>
#include <sys/socket.h>
#include <unistd.h>

namespace dunlin {

std::optional<uid_t> user_of_peer(int socket) {
  int domain = 0;
  ucred peer{};
  socklen_t domain_size = sizeof domain, peer_size = sizeof peer;
  if (::getsockopt(socket, SOL_SOCKET, SO_DOMAIN, &domain, &domain_size) != 0 ||
      domain != AF_UNIX || ::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &peer_size) != 0)
    return std::nullopt;
  return peer.uid;
}

std::string user_at_host(uid_t user) {
  passwd entry{};
  passwd* found = nullptr;
  char texts[4096];
  (void)::getpwuid_r(user, &entry, texts, sizeof texts, &found);
  char host[256] = "";
  (void)::gethostname(host, sizeof host - 1);
  return (found != nullptr ? found->pw_name : std::to_string(user)) + "@" + host;
}

}  // namespace dunlin
