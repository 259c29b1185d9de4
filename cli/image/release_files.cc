#include "cli/image/release_files.h"

#include <filesystem>

#include "agent/updater/boot_files.h"
#include "cli/image/command.h"
#include "cli/image/compress.h"
#include "cli/image/inspect.h"

namespace dunlin::image {

namespace {

Result<void> add_folder(const std::filesystem::path& folder, bool with_modes, ReleaseFiles& out) {
  namespace fs = std::filesystem;
  std::error_code missing;
  for (const auto& each : fs::recursive_directory_iterator(folder, missing)) {
    if (!each.is_regular_file()) continue;
    // A link could otherwise send any file of this machine to the devices, such as a key.
    if (!fs::canonical(each.path()).string().starts_with(fs::canonical(folder).string() + "/"))
      return {Errc::malformed, each.path().filename().string() + " links out of the release"};
    ReleaseFiles::File& file = out.files[each.path().lexically_relative(folder)];
    DUNLIN_ASSIGN(file.content, read_file(each.path()));
    file.executable =
        with_modes && (each.status().permissions() & fs::perms::owner_exec) != fs::perms::none;
  }
  return {};
}

Result<ReleaseFiles> read_archive(const std::string& path, const WorkFolder& work) {
  DUNLIN_TRY(run({{"tar", "-xf", std::filesystem::absolute(path), "-C", work.file("")}}));
  ReleaseFiles out;
  DUNLIN_TRY(add_folder(work.file("dunlin/a"), true, out));
  for (const char* name : {"target", "version", "bin/dunlin-agent", "bin/dunlin-updater"}) {
    if (!out.files.contains(name))
      return {Errc::malformed, path + " has no dunlin/a/" + name + "; use `./package portable`"};
  }
  const auto line = [&](const char* name) {
    const std::string& text = out.files.at(name).content;
    return text.substr(0, text.find('\n'));
  };
  out.target = line("target");
  out.version = line("version");
  return out;
}

Result<ReleaseFiles> read_image(const std::string& path, const WorkFolder& work) {
  const std::string disk = work.file("disk.img");
  DUNLIN_TRY(decompress(path, disk));
  DUNLIN_ASSIGN(const Inspected inspected, inspect_disk(disk, work.file("boot")));
  const Inspected::Slot& slot = inspected.slots[0];
  if (inspected.slots.size() > 1 || slot.name != "a")
    return {Errc::malformed, path + " is a disk that was updated; use `dunlin image build`"};
  if (!slot.differs.empty())
    return {Errc::malformed, path + " is damaged: " + slot.differs[0] + " differs from its hash"};
  ReleaseFiles out{"image/" + slot.manifest.profile, slot.manifest.version, {}};
  DUNLIN_TRY(add_folder(work.file("boot/a"), false, out));
  if (!out.files.contains(updater::kArgumentsFile))
    return {Errc::malformed, path + " was built by a version of Dunlin without updates"};
  for (const auto loader : {updater::Loader::u_boot, updater::Loader::raspberrypi}) {
    for (const auto& [name, text] : updater::BootFiles{loader, "a", {}, {}}.of_slot())
      out.files.erase(name.substr(name.find('/') + 1));
  }
  for (const Manifest::Part& part : slot.manifest.parts) {
    if (part.name != "root") continue;
    DUNLIN_ASSIGN(out.files["root"].content,
                  read_file(disk, {inspected.layout.partitions[Layout::root_a].offset, part.size}));
  }
  return out;
}

}  // namespace

Result<ReleaseFiles> read_release_files(const std::string& path) {
  DUNLIN_TRY(size_of(path));
  DUNLIN_ASSIGN(const WorkFolder work, WorkFolder::make());
  if (path.ends_with(".tar") || path.ends_with(".tar.xz")) return read_archive(path, work);
  if (check_name(path).ok()) return read_image(path, work);
  return {Errc::invalid_argument,
          path + " is neither an image (.img, .img.zst, .img.xz) nor an archive (.tar, .tar.xz)"};
}

}  // namespace dunlin::image
