// dunlin-updater installs a release that the agent has downloaded, and decides which slot starts.
// Scripts of the images and of the archives call it (docs/internals/updates.md).
#include <linux/reboot.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cstdio>

#include "agent/updater/guard.h"
#include "agent/updater/image_slots.h"
#include "common/base/files.h"
#include "common/base/version.h"

namespace {

using namespace dunlin;
using namespace dunlin::updater;

const Error kUsage{Errc::invalid_argument,
                   "usage: dunlin-updater image start|step|expire|authority|tryboot\n"
                   "       dunlin-updater folder SLOT step DATA_DIR\n"
                   "       dunlin-updater folder SLOT guard ARGUMENT..."};

Result<void> on_image(const std::string& verb) {
  if (verb == "tryboot") {
    ::sync();
    ::syscall(SYS_reboot, LINUX_REBOOT_MAGIC1, LINUX_REBOOT_MAGIC2, LINUX_REBOOT_CMD_RESTART2,
              "0 tryboot");
    return os_error("reboot");
  }
  DUNLIN_ASSIGN(ImageSlots slots, ImageSlots::open());
  Installer installer(slots, kVersion, "/data/agent");
  if (verb == "start") return installer.start(slots.running());
  if (verb == "step") return installer.step();
  if (verb == "expire") return installer.expire();
  if (verb != "authority") return kUsage;
  DUNLIN_ASSIGN(const NodeId authority, slots.authority());
  std::puts(authority.to_string().c_str());
  return {};
}

Result<void> in_folder(const std::string& own, const std::vector<std::string>& words) {
  if (words[0] == "guard") {
    const Result<std::string> data_dir = read_small_file(own + "/../trial");
    const FolderSlots::Paths paths{own, data_dir.ok() ? *data_dir : ""};
    FolderSlots slots(paths);
    Installer installer(slots, kVersion, paths.data_dir);
    std::exit(guard(slots, installer, {words.begin() + 1, words.end()}));
  }
  if (words[0] != "step" || words.size() != 2) return kUsage;
  FolderSlots slots({own, words[1]});
  DUNLIN_ASSIGN(const FileDescriptor lock, slots.lock());
  return Installer(slots, kVersion, words[1]).step();
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  const bool image = words.size() == 2 && words[0] == "image";
  const bool folder = words.size() > 2 && words[0] == "folder";
  // Lower our priority. Installing takes many seconds of CPU time, and must not delay sampling.
  if ((image && words[1] == "step") || (folder && words[2] == "step"))
    (void)::setpriority(PRIO_PROCESS, 0, 10);
  const Result<void> done = image    ? on_image(words[1])
                            : folder ? in_folder(words[1], {words.begin() + 2, words.end()})
                                     : kUsage;
  if (!done.ok()) std::fprintf(stderr, "updater: %s\n", done.error().context.c_str());
  return done.ok() ? 0 : 1;
}
