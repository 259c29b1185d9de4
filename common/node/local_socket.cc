#include "common/node/local_socket.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>

#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/os/local_user.h"

namespace dunlin::node {

namespace {

constexpr timeval kMessageTimeout{5, 0};

FileDescriptor open_folder(const std::string& data_dir) {
  return FileDescriptor(::open(data_dir.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
}

// Addresses the socket through /proc/self/fd, because its full path may not fit in sun_path.
sockaddr_un address_in(const FileDescriptor& folder, const std::string& name) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/%s", folder.get(),
                name.c_str());
  return address;
}

}  // namespace

Result<LocalSocket> listen_for_commands(const std::string& data_dir) {
  // A node that another systemd service starts inherits that service's RUNTIME_DIRECTORY. The node
  // must not put its socket there.
  const char* const runtime = std::getenv("RUNTIME_DIRECTORY");
  const bool service = runtime != nullptr && std::strstr(runtime, "/run/dunlin") != nullptr;
  const std::string folder = service ? runtime : data_dir;
  const std::string path = folder + "/" + kCommandSocket, link = data_dir + "/" + kCommandSocket;
  DUNLIN_ASSIGN(LocalSocket socket, LocalSocket::listen(folder, kCommandSocket, SOCK_STREAM));
  // chown() fails if the node's user is not in the group. The socket then stays private.
  const std::optional<gid_t> group = dunlin_group();
  const bool shared = group && ::chown(path.c_str(), static_cast<uid_t>(-1), *group) == 0;
  if (::chmod(path.c_str(), shared ? 0660 : 0600) != 0)
    return {Errc::io, path + ": " + last_os_error()};
  if (path == link) return socket;
  ::unlink(link.c_str());
  if (::symlink(path.c_str(), link.c_str()) != 0) return {Errc::io, link + ": " + last_os_error()};
  return socket;
}

Result<LocalSocket> LocalSocket::listen(const std::string& data_dir, const std::string& name,
                                        int type) {
  const auto failed = [&] {
    return Error{Errc::io, data_dir + "/" + name + ": " + std::strerror(errno)};
  };
  FileDescriptor folder = open_folder(data_dir);
  FileDescriptor listener(::socket(AF_UNIX, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  const sockaddr_un address = address_in(folder, name);
  if (::unlinkat(folder.get(), name.c_str(), 0) != 0 && errno != ENOENT) return failed();
  if (::bind(listener.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 ||
      ::listen(listener.get(), 128) != 0)
    return failed();
  return LocalSocket(std::move(folder), name, std::move(listener));
}

LocalSocket::~LocalSocket() {
  if (folder_.get() >= 0) ::unlinkat(folder_.get(), name_.c_str(), 0);
}

FileDescriptor LocalSocket::accept() const {
  return FileDescriptor(::accept4(fd(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
}

Result<FileDescriptor> LocalSocket::connect(const std::string& data_dir, const std::string& name,
                                            int type) {
  const FileDescriptor folder = open_folder(data_dir);
  FileDescriptor socket(::socket(AF_UNIX, type | SOCK_CLOEXEC, 0));
  for (const int option : {SO_SNDTIMEO, SO_RCVTIMEO})
    ::setsockopt(socket.get(), SOL_SOCKET, option, &kMessageTimeout, sizeof kMessageTimeout);
  const sockaddr_un address = address_in(folder, name);
  if (::connect(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0)
    return socket;
  return no_answer(data_dir);
}

Error LocalSocket::no_answer(const std::string& data_dir) {
  if (errno == EAGAIN) return {Errc::timeout, "the program in " + data_dir + " does not answer"};
  return {Errc::closed, "no program runs in " + data_dir + ": " + std::strerror(errno)};
}

}  // namespace dunlin::node
