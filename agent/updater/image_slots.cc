#include "agent/updater/image_slots.h"

#include <algorithm>
#include <filesystem>

#include "common/base/os/files.h"
#include "common/security/bundle.h"

namespace dunlin::updater {

namespace {

namespace fs = std::filesystem;

constexpr char kRootFile[] = "root";
constexpr std::string_view kPinned = "releases-from: ";

Result<std::string> first_line(const std::string& path) {
  DUNLIN_ASSIGN(const std::string text, read_small_file(path));
  return text.substr(0, text.find('\n'));
}

// Returns the size of the squashfs at the start of a partition. mksquashfs pads it to 4 KiB.
Result<std::size_t> squashfs_size(const std::string& partition) {
  constexpr std::size_t kBytesUsedAt = 40;
  DUNLIN_ASSIGN(const auto head, update::MappedFile::open(partition, kBytesUsedAt + 8));
  std::uint64_t used = 0;
  for (std::size_t i = head.bytes().size(); i > kBytesUsedAt; --i)
    used = used << 8 | head.bytes()[i - 1];
  return static_cast<std::size_t>((std::min(used, update::kFileBytesMax) + 4095) / 4096 * 4096);
}

// Deletes the files of a folder whose names `unwanted` accepts.
template <typename Unwanted>
Result<void> remove_files(const std::string& folder, Unwanted unwanted) {
  std::error_code failed;
  for (fs::directory_iterator each(folder, failed), end; !failed && each != end;) {
    if (unwanted(each->path().filename().string())) fs::remove_all(each->path(), failed);
    if (!failed) each.increment(failed);
  }
  if (failed) return {Errc::io, folder + ": " + failed.message()};
  return sync_folder(folder);
}

}  // namespace

Result<ImageSlots> ImageSlots::open(const std::string& root) {
  ImageSlots slots;
  slots.root_ = root;
  DUNLIN_ASSIGN(slots.running_, first_line(slots.run("slot")));
  DUNLIN_ASSIGN(slots.disk_, first_line(slots.run("disk")));
  DUNLIN_ASSIGN(slots.serial_, first_line(slots.run("serial")));
  std::error_code missing;
  slots.loader_ = fs::exists(slots.boot("boot.scr"), missing) ? Loader::u_boot : Loader::uefi;
  return slots;
}

std::string ImageSlots::path(const std::string& slot, const std::string& name) const {
  return name == kRootFile ? disk_ + (slot == "a" ? "2" : "3") : boot(slot + "/" + name);
}

Result<std::string> ImageSlots::target() const {
  return first_line(root_ + "/" + kTargetFile);
}

// Trusts only what a person has put on the boot partition: a bundle of certificates, or a token. A
// bundle that the device has saved by itself consists of files that the agent can change. Its first
// line therefore names the authority of the original bundle or token, and we trust only that line.
Result<NodeId> ImageSlots::authority() const {
  if (const Result<std::string> text = read_small_file(boot("device.bundle")); text.ok()) {
    if (!text->starts_with(kPinned)) {
      DUNLIN_ASSIGN(const security::Bundle bundle, security::read_bundle(*text));
      return bundle.membership.authority.node();
    }
    const auto pinned = NodeId::from_string(text->substr(kPinned.size(), 2 * sizeof(NodeId)));
    if (pinned.ok()) return pinned;
  }
  return {Errc::untrusted, "the boot partition names no fleet; write a token into dunlin.txt"};
}

Result<update::MappedFile> ImageSlots::read(const std::string& name) const {
  if (name != kRootFile) return update::MappedFile::open(path(running_, name));
  DUNLIN_ASSIGN(const std::size_t size, squashfs_size(path(running_, name)));
  return update::MappedFile::open(path(running_, name), size);
}

// Deletes the old files of the other slot, except those that the release will overwrite. Most of
// their blocks stay the same and need no writing.
Result<void> ImageSlots::prepare(const update::Release& release) {
  const auto has = [&](const std::string& name) {
    return std::ranges::count(release.files, name, &update::Release::File::name) > 0;
  };
  for (const char* name : {"kernel", "initrd", kRootFile, kArgumentsFile}) {
    if (!has(name)) return {Errc::malformed, std::string("the release has no ") + name};
  }
  std::error_code reported_below;
  fs::create_directory(boot(other()), reported_below);
  const BootFiles::Texts own = BootFiles{loader_, other(), {}, {}}.of_slot();
  return remove_files(boot(other()), [&](const std::string& name) {
    return !has(name) && name != update::kManifestFile && !own.contains(other() + "/" + name);
  });
}

Result<void> ImageSlots::write(const update::Release::File& file, ByteView content) {
  DUNLIN_TRY(update::overwrite(path(other(), file.name), content));
  return sync_folder(boot(other()));
}

Result<BootFiles> ImageSlots::boot_files(const std::string& slot) const {
  DUNLIN_ASSIGN(const std::string arguments, first_line(path(slot, kArgumentsFile)));
  return BootFiles{loader_, slot, arguments, serial_};
}

Result<void> ImageSlots::write_texts(const BootFiles::Texts& texts) const {
  for (auto [name, text] : texts) {
    // Pad the text with empty lines to the file's old size. Shrinking the file would take a second
    // write to the disk.
    std::error_code missing;
    const std::uintmax_t size = fs::file_size(boot(name), missing);
    if (!missing && size > text.size()) text.resize(static_cast<std::size_t>(size), '\n');
    DUNLIN_TRY(update::overwrite(boot(name), as_bytes(text)));
    DUNLIN_TRY(sync_folder(fs::path(boot(name)).parent_path()));
  }
  return {};
}

Result<void> ImageSlots::try_other() {
  DUNLIN_ASSIGN(const BootFiles files, boot_files(other()));
  for (const auto& [name, text] : files.chosen()) {
    if (text.size() > kSectorBytes)
      return {Errc::too_large, "the kernel arguments are too long for an atomic change of " + name};
  }
  DUNLIN_TRY(write_texts(files.of_slot()));
  DUNLIN_TRY(write_texts(files.tried()));
  // Show the state "installed" to the agent last, because the agent reboots as soon as it sees it.
  return update::replace_file(run("update-status"), update::write_status(status()), 0644);
}

Result<void> ImageSlots::choose(const std::string& slot) {
  DUNLIN_ASSIGN(const BootFiles files, boot_files(slot));
  DUNLIN_TRY(write_texts(files.chosen()));
  if (loader_ != Loader::uefi) return {};
  return remove_files(boot("loader/entries"),
                      [](const std::string& name) { return name.starts_with("dunlin-try"); });
}

update::Status ImageSlots::status() const {
  const Result<std::string> text = read_small_file(boot(kRecordFile));
  return update::read_status(text.ok() ? *text : "");
}

Result<void> ImageSlots::record(const update::Status& status) {
  std::string text = update::write_status(status);
  // A plan does not go to the boot partition, because it is long and easy to make again.
  if (status.state != "planned") {
    text.resize(kRecordBytes, '\n');
    DUNLIN_TRY(write_texts({{kRecordFile, text}}));
  }
  // Once the new version is kept, remove the file `trial`. That disarms the timer of the trial.
  std::error_code missing;
  if (status.state == "kept") fs::remove(run("trial"), missing);
  if (status.state == "installed") return {};
  return update::replace_file(run("update-status"), text, 0644);
}

}  // namespace dunlin::updater
