#include "common/base/os/local_user.h"

#include <grp.h>
#include <pwd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <vector>

#include "common/base/os/files.h"

namespace dunlin {

namespace {

struct UserEntry {
  std::string name;
  gid_t group;
};

std::optional<UserEntry> entry_of(uid_t user) {
  passwd entry{};
  passwd* found = nullptr;
  char texts[4096];
  (void)::getpwuid_r(user, &entry, texts, sizeof texts, &found);
  if (found == nullptr) return std::nullopt;
  return UserEntry{found->pw_name, found->pw_gid};
}

std::vector<gid_t> groups_of(uid_t user) {
  const std::optional<UserEntry> entry = entry_of(user);
  if (!entry) return {};
  int count = 0;
  gid_t none = 0;
  (void)::getgrouplist(entry->name.c_str(), entry->group, &none, &count);  // only counts them
  std::vector<gid_t> groups(static_cast<std::size_t>(std::max(count, 1)));
  if (::getgrouplist(entry->name.c_str(), entry->group, groups.data(), &count) < 0) return {};
  groups.resize(static_cast<std::size_t>(count));
  return groups;
}

}  // namespace

std::optional<uid_t> user_of_peer(int socket) {
  int domain = 0;
  ucred peer{};
  socklen_t domain_size = sizeof domain, peer_size = sizeof peer;
  if (::getsockopt(socket, SOL_SOCKET, SO_DOMAIN, &domain, &domain_size) != 0 ||
      domain != AF_UNIX || ::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &peer_size) != 0)
    return std::nullopt;
  return peer.uid;
}

// Looks the group up in /etc/group. getgrnam() may load libraries that cost an agent memory.
std::optional<gid_t> dunlin_group() {
  const Result<std::string> groups = read_small_file("/etc/group");
  const std::size_t line = groups.ok() ? groups->find("\ndunlin:") : std::string::npos;
  gid_t group = 0;
  if (line == std::string::npos ||
      std::sscanf(groups->c_str() + line, " dunlin:%*[^:]:%u", &group) != 1)
    return std::nullopt;
  return group;
}

bool may_connect(uid_t user, const std::string& socket) {
  std::error_code missing;
  std::filesystem::path path = std::filesystem::canonical(socket, missing);
  if (missing) return false;
  const std::vector<gid_t> groups = groups_of(user);
  for (mode_t needed = S_IWOTH;; needed = S_IXOTH, path = path.parent_path()) {
    struct stat info{};
    if (::stat(path.c_str(), &info) != 0) return false;
    const int shift = info.st_uid == user ? 6 : std::ranges::count(groups, info.st_gid) > 0 ? 3 : 0;
    if ((info.st_mode >> shift & needed) == 0) return false;
    if (!path.has_relative_path()) return true;
  }
}

std::string user_name(uid_t user) {
  const std::optional<UserEntry> entry = entry_of(user);
  return entry ? entry->name : std::to_string(user);
}

std::string user_at_host(uid_t user) {
  char host[256] = "";
  (void)::gethostname(host, sizeof host - 1);
  return user_name(user) + "@" + host;
}

}  // namespace dunlin
