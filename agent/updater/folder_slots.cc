#include "agent/updater/folder_slots.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "common/base/os/files.h"
#include "common/security/bundle.h"

namespace dunlin::updater {

FolderSlots::FolderSlots(const Paths& paths)
    : top_(std::filesystem::path(paths.own).parent_path()),
      running_(std::filesystem::path(paths.own).filename()),
      data_dir_(paths.data_dir) {}

Result<FileDescriptor> FolderSlots::lock() const {
  FileDescriptor folder(::open(top_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (folder.get() < 0 || ::flock(folder.get(), LOCK_EX) != 0) return os_error(top_);
  return folder;
}

Result<std::string> FolderSlots::target() const {
  DUNLIN_ASSIGN(const std::string text, read_small_file(top_ + "/" + running_ + "/target"));
  return text.substr(0, text.find('\n'));
}

Result<NodeId> FolderSlots::authority() const {
  DUNLIN_ASSIGN(const auto membership, security::load_membership(data_dir_));
  if (!membership) return {Errc::untrusted, "only a fleet with certificates can sign releases"};
  return membership->authority.node();
}

Result<update::MappedFile> FolderSlots::read(const std::string& name) const {
  return update::MappedFile::open(top_ + "/" + running_ + "/" + name);
}

Result<void> FolderSlots::prepare(const update::Release&) {
  std::error_code failed;
  std::filesystem::remove_all(top_ + "/" + other(), failed);
  if (failed) return {Errc::io, top_ + "/" + other() + ": " + failed.message()};
  return {};
}

Result<void> FolderSlots::write(const update::Release::File& file, ByteView content) {
  const std::filesystem::path path = top_ + "/" + other() + "/" + file.name;
  std::error_code reported_below;
  std::filesystem::create_directories(path.parent_path(), reported_below);
  DUNLIN_TRY(update::overwrite(path, content));
  if (::chmod(path.c_str(), file.executable ? 0755 : 0644) != 0) return os_error(path);
  if (file.name != update::kManifestFile) return {};
  // The manifest is written last, so one syncfs() now makes all folders and file modes durable.
  const FileDescriptor last(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (last.get() < 0 || ::syncfs(last.get()) != 0) return os_error(path);
  return {};
}

Result<void> FolderSlots::choose(const std::string& slot) {
  const std::string link = top_ + "/current", next = link + ".new";
  (void)::unlink(next.c_str());
  if (::symlink(slot.c_str(), next.c_str()) != 0 || ::rename(next.c_str(), link.c_str()) != 0)
    return os_error(link);
  return sync_folder(top_);
}

update::Status FolderSlots::status() const {
  const Result<std::string> text = read_small_file(top_ + "/update-status");
  return update::read_status(text.ok() ? *text : "");
}

Result<void> FolderSlots::record(const update::Status& status) {
  const std::string trial = top_ + "/trial";
  if (status.state == "installed") DUNLIN_TRY(update::replace_file(trial, data_dir_, 0644));
  DUNLIN_TRY(update::replace_file(top_ + "/update-status", update::write_status(status), 0644));
  if (status.state != "installed" && status.state != "trying") (void)::unlink(trial.c_str());
  if (status.state == "failed") (void)prepare({});  // the readings may need the room
  return {};
}

}  // namespace dunlin::updater
