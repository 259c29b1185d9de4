#include "common/security/private_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"

namespace dunlin::security {

namespace {

constexpr std::size_t kBytesMax = 16 * 1024;

Error io_error(const std::string& what, const std::string& path) {
  return {Errc::io, what + " " + path + ": " + std::strerror(errno)};
}

Result<void> fill(const FileDescriptor& fd, std::string_view text, const std::string& path) {
  if (::write(fd.get(), text.data(), text.size()) != static_cast<ssize_t>(text.size()) ||
      ::fsync(fd.get()) != 0)
    return io_error("cannot write", path);
  return {};
}

}  // namespace

std::string find_private_file(const std::string& path) {
  const char* const folder = std::getenv("CREDENTIALS_DIRECTORY");
  if (folder == nullptr || ::access(path.c_str(), R_OK) == 0) return path;
  const std::string handed_over =
      std::string(folder) + "/dunlin_" + path.substr(path.find_last_of('/') + 1);
  return ::access(handed_over.c_str(), R_OK) == 0 ? handed_over : path;
}

Result<std::string> read_private_file(const std::string& path) {
  const FileDescriptor fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (fd.get() < 0 && errno == ENOENT) return {Errc::not_found, path + ": no such file"};
  if (fd.get() < 0) return io_error("cannot open", path);
  struct stat info{};
  if (::fstat(fd.get(), &info) != 0) return io_error("cannot inspect", path);
  // systemd grants a service access to its credentials through an ACL, which makes the file's mode
  // look group-readable.
  const char* const credentials = std::getenv("CREDENTIALS_DIRECTORY");
  const bool of_systemd =
      credentials != nullptr && path.starts_with(std::string(credentials) + "/");
  if ((info.st_mode & (of_systemd ? 037 : 077)) != 0) {
    return {Errc::io, path + " may be read by others; it must have mode 0600"};
  }
  std::string text(kBytesMax, '\0');
  const ssize_t n = ::read(fd.get(), text.data(), text.size());
  if (n < 0) return io_error("cannot read", path);
  text.resize(static_cast<std::size_t>(n));
  return text;
}

Result<void> write_private_file(const std::string& path, std::string_view text) {
  const std::string fresh = path + ".new";
  ::unlink(fresh.c_str());
  const FileDescriptor fd(::open(fresh.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (fd.get() < 0) return io_error("cannot create", fresh);
  DUNLIN_TRY(fill(fd, text, fresh));
  if (::rename(fresh.c_str(), path.c_str()) != 0) return io_error("cannot rename to", path);
  return sync_folder_of(path);
}

Result<void> create_private_file(const std::string& path, std::string_view text) {
  // A full disk must not hide that the file exists.
  if (struct stat info{}; ::lstat(path.c_str(), &info) == 0) return Error{Errc::exists, path};
  std::string fresh = path + ".XXXXXX";
  const FileDescriptor fd(::mkostemp(fresh.data(), O_CLOEXEC));  // creates the file with mode 0600
  if (fd.get() < 0) return io_error("cannot create", fresh);
  Result<void> done = fill(fd, text, fresh);
  if (done.ok() && ::link(fresh.c_str(), path.c_str()) != 0)
    done = errno == EEXIST ? Error{Errc::exists, path} : io_error("cannot create", path);
  ::unlink(fresh.c_str());
  DUNLIN_TRY(done);
  return sync_folder_of(path);
}

}  // namespace dunlin::security
