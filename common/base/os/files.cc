#include "common/base/os/files.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <system_error>

#include "common/base/os/file_descriptor.h"

namespace dunlin {

std::string last_os_error() {
  return std::generic_category().message(errno);
}

Error os_error(const std::string& path) {
  const Errc code = errno == ENOENT   ? Errc::not_found
                    : errno == ENOSPC ? Errc::storage_full
                                      : Errc::io;
  return {code, path + ": " + last_os_error()};
}

Result<void> overwrite_small_file(const std::string& path, std::string_view text, unsigned mode) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, mode));
  if (file.get() < 0 || ::write(file.get(), text.data(), text.size()) != std::ssize(text))
    return os_error(path);
  return {};
}

Result<void> sync_folder(const std::string& path) {
  const FileDescriptor folder(open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (folder.get() < 0 || fsync(folder.get()) != 0) return os_error(path);
  return {};
}

Result<void> sync_folder_of(const std::string& file) {
  return sync_folder(file.substr(0, file.rfind('/') + 1) + ".");
}

std::string environment_variable(const char* name) {
  const char* const value = std::getenv(name);
  return value == nullptr ? "" : value;
}

Result<std::string> read_small_file(const std::string& path) {
  constexpr std::size_t kBytesMax = 1 << 20;
  const FileDescriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (file.get() < 0) return os_error(path);
  std::string out;
  char buffer[4096];
  while (out.size() < kBytesMax) {
    const ssize_t n = read(file.get(), buffer, sizeof buffer);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return os_error(path);
    if (n == 0) break;
    out.append(buffer, static_cast<std::size_t>(n));
  }
  return out;
}

}  // namespace dunlin
