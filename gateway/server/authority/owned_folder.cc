#include "gateway/server/authority/owned_folder.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/check.h"
#include "common/base/os/files.h"

namespace dunlin::server {

namespace {

constexpr uid_t kSameId = static_cast<uid_t>(-1);

// Unlike seteuid(), this changes the calling thread alone.
bool set_thread_user(uid_t user) {
#ifdef SYS_setresuid32
  return ::syscall(SYS_setresuid32, kSameId, user, kSameId) == 0;
#else
  return ::syscall(SYS_setresuid, kSameId, user, kSameId) == 0;
#endif
}

}  // namespace

OwnedFolder::OwnedFolder(const std::string& path)
    : folder_(::open(path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC)), path_(path) {
  struct stat info{};
  switched_ = ::geteuid() == 0 && ::fstat(folder_.get(), &info) == 0 && info.st_uid != 0;
  if (!switched_) return;
  path_ = "/proc/self/fd/" + std::to_string(folder_.get());
  ::prctl(PR_GET_PDEATHSIG, &parent_death_signal_);
  ::setfsgid(info.st_gid);
  // Without the right to switch, root has no right to enter that user's folder either.
  (void)set_thread_user(info.st_uid);
}

OwnedFolder::~OwnedFolder() {
  if (!switched_) return;
  DUNLIN_CHECK(set_thread_user(0));
  ::setfsgid(::getegid());
  ::prctl(PR_SET_PDEATHSIG, static_cast<unsigned long>(parent_death_signal_));
}

Result<void> drop_capabilities(const std::string& folder) {
  // A process needs no capability to switch to its saved user and group.
  if (struct stat info{};
      ::geteuid() == 0 && ::stat(folder.c_str(), &info) == 0 && info.st_uid != 0) {
    if (::setresgid(kSameId, kSameId, info.st_gid) != 0 ||
        ::setresuid(kSameId, kSameId, info.st_uid) != 0)
      return os_error("cannot act as the owner of " + folder);
  }
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {};
  if (::prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL) != 0 ||
      ::syscall(SYS_capset, &header, none) != 0)
    return os_error("cannot drop the capabilities");
  return {};
}

}  // namespace dunlin::server
