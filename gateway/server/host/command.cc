#include "gateway/server/host/command.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <map>
#include <memory>
#include <sstream>

#include "common/base/os/child_program.h"
#include "common/base/os/files.h"

namespace dunlin::host {

namespace {

constexpr std::size_t kSaidMax = 2000;

// Programs that a Debian system may lack, with their packages.
const std::map<std::string, std::string> kPackages = {
    {"depmod", "kmod"},
    {"mmdebstrap", "mmdebstrap"},
    {"mksquashfs", "squashfs-tools"},
    {"mosquitto", "mosquitto"},
    {"mformat", "mtools"},
    {"mcopy", "mtools"},
    {"mmd", "mtools"},
    {"sfdisk", "fdisk"},
    {"fdtput", "device-tree-compiler"},
    {"mkimage", "u-boot-tools"},
    {"mkenvimage", "u-boot-tools"},
    {"mke2fs", "e2fsprogs"},
    {"readelf", "binutils"},
    {"zstd", "zstd"},
    {"xz", "xz-utils"},
    {"dpkg-deb", "dpkg"},
    {"qemu-system-aarch64", "qemu-system-arm"},
    {"qemu-system-arm", "qemu-system-arm"},
    {"qemu-system-x86_64", "qemu-system-x86"},
};

using File = std::unique_ptr<std::FILE, int (*)(std::FILE*)>;

std::string content(std::FILE* file) {
  std::string text;
  std::rewind(file);
  char part[65536];
  for (std::size_t size; (size = std::fread(part, 1, sizeof part, file)) > 0;)
    text.append(part, size);
  return text;
}

Result<Spawn> spawn_of(const Command& command) {
  Spawn how{command.argv, own_environment()};
  DUNLIN_ASSIGN(how.command.at(0), find_program(command.argv.at(0)));
  how.environment.insert(how.environment.end(), command.env.begin(), command.env.end());
  return how;
}

}  // namespace

Result<std::string> find_program(const std::string& name) {
  std::istringstream folders(environment_variable("PATH") + ":/usr/bin:/usr/sbin:/bin:/sbin");
  for (std::string folder; std::getline(folders, folder, ':');) {
    const std::string file = folder + "/" + name;
    if (::access(file.c_str(), X_OK) == 0) return file;
  }
  const auto package = kPackages.find(name);
  return {Errc::not_found,
          name + " is not installed" +
              (package == kPackages.end() ? "" : "; run apt-get install " + package->second)};
}

Result<std::string> run(const Command& command) {
  const File in(std::tmpfile(), std::fclose);
  const File out(std::tmpfile(), std::fclose);
  const File said(std::tmpfile(), std::fclose);
  if (!in || !out || !said)
    return {Errc::io, std::string("cannot make a temporary file: ") + std::strerror(errno)};
  std::fwrite(command.stdin_text.data(), 1, command.stdin_text.size(), in.get());
  std::rewind(in.get());
  DUNLIN_ASSIGN(Spawn how, spawn_of(command));
  how.in = ::fileno(in.get());
  how.out = ::fileno(out.get());
  how.err = ::fileno(said.get());
  DUNLIN_ASSIGN(const pid_t pid, spawn(how));
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  const int code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
  if (code == 0) return content(out.get());
  std::string text = content(said.get());
  if (text.empty()) text = content(out.get());
  if (text.size() > kSaidMax) text.erase(0, text.size() - kSaidMax);
  while (text.ends_with('\n')) text.pop_back();
  return {Errc::io, command.argv[0] + " failed with code " + std::to_string(code) + ": " + text};
}

Error become(const Command& command) {
  const Result<Spawn> how = spawn_of(command);
  if (!how.ok()) return how.error();
  ::execve(how->command[0].c_str(), c_strings(how->command).data(),
           c_strings(how->environment).data());
  return {Errc::io, how->command[0] + ": " + std::strerror(errno)};
}

}  // namespace dunlin::host
