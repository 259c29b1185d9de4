#include "cli/image/inspect.h"

#include <algorithm>
#include <filesystem>

#include "agent/updater/boot_files.h"
#include "cli/card/card.h"
#include "cli/card/card_file.h"
#include "cli/image/build.h"
#include "cli/image/disk.h"
#include "common/security/bundle.h"
#include "gateway/server/host/command.h"

namespace dunlin::image {

namespace {

namespace fs = std::filesystem;

// Copies the content of the boot partition into a folder.
Result<void> unpack_boot(const std::string& disk, const Layout& layout, const std::string& folder) {
  const std::string at = disk + "@@" + std::to_string(layout.partitions[Layout::boot].offset);
  DUNLIN_TRY(host::make_folder(folder));
  DUNLIN_TRY(
      host::run({{"mcopy", "-i", at, "-s", "-n", "-Q", "::*", folder}, {"MTOOLS_SKIP_CHECK=1"}}));
  return {};
}

Result<Inspected::Slot> inspect_slot(const std::string& disk, const host::Extent& root,
                                     const std::string& folder) {
  Inspected::Slot slot{fs::path(folder).filename().string(), {}, {}};
  DUNLIN_ASSIGN(const std::string text, host::read_file(folder + "/" + Manifest::kFile));
  DUNLIN_ASSIGN(slot.manifest, read_manifest(text));
  for (const Manifest::Part& part : slot.manifest.parts) {
    if (part.name.find('/') != std::string::npos)
      return {Errc::malformed, "the manifest has a part with the invalid name " + part.name};
    const bool is_root = part.name == "root";
    const Result<std::string> hash =
        is_root ? host::hash_of(disk, {root.offset, std::min(part.size, root.size)})
                : host::hash_of(folder + "/" + part.name);
    if (!hash.ok() || *hash != part.sha256) slot.differs.push_back(part.name);
  }
  return slot;
}

Result<void> add_folder(const std::filesystem::path& folder, bool with_modes, ReleaseFiles& out) {
  std::error_code missing;
  for (const auto& each : fs::recursive_directory_iterator(folder, missing)) {
    if (!each.is_regular_file()) continue;
    // A link could otherwise send any file of this machine to the devices, such as a key.
    if (!fs::canonical(each.path()).string().starts_with(fs::canonical(folder).string() + "/"))
      return {Errc::malformed, each.path().filename().string() + " links out of the release"};
    ReleaseFiles::File& file = out.files[each.path().lexically_relative(folder)];
    DUNLIN_ASSIGN(file.content, host::read_file(each.path()));
    file.executable =
        with_modes && (each.status().permissions() & fs::perms::owner_exec) != fs::perms::none;
  }
  return {};
}

Result<ReleaseFiles> read_archive(const std::string& path, const host::WorkFolder& work) {
  DUNLIN_TRY(host::run({{"tar", "-xf", std::filesystem::absolute(path), "-C", work.file("")}}));
  ReleaseFiles out;
  DUNLIN_TRY(add_folder(work.file("dunlin/a"), true, out));
  for (const char* name : {"target", "version", "bin/dunlin-agent", "bin/dunlin-updater"}) {
    if (!out.files.contains(name))
      return {Errc::malformed, path + " has no dunlin/a/" + name + "; use `./package`"};
  }
  const auto line = [&](const char* name) {
    const std::string& text = out.files.at(name).content;
    return text.substr(0, text.find('\n'));
  };
  out.target = line("target");
  out.version = line("version");
  return out;
}

constexpr std::string_view kAgentPackage = "dunlin-agent_";

// A slot needs only the programs and the bundled libraries. The units stay those of the package.
Result<ReleaseFiles> read_packages(const fs::path& agent, const host::WorkFolder& work) {
  const std::string name = agent.filename();
  const std::size_t version = kAgentPackage.size(), architecture = name.rfind('_') + 1;
  if (!name.starts_with(kAgentPackage) || architecture <= version)
    return {Errc::invalid_argument,
            "name the package dunlin-agent as `./package` does, not " + name};
  const fs::path cli = agent.parent_path() / ("dunlin_" + name.substr(version));
  if (!fs::exists(cli)) return {Errc::not_found, name + " needs " + cli.string() + " beside it"};
  for (const fs::path& each : {agent, cli})
    DUNLIN_TRY(host::run({{"dpkg-deb", "--extract", fs::absolute(each), work.file("")}}));
  ReleaseFiles out{"package/" + fs::path(name.substr(architecture)).stem().string(),
                   name.substr(version, architecture - 1 - version),
                   {}};
  DUNLIN_TRY(add_folder(work.file("usr"), true, out));
  std::erase_if(out.files, [](const auto& each) {
    return !each.first.starts_with("bin/") && !each.first.starts_with("lib/dunlin/");
  });
  if (out.files.contains("bin/dunlin-agent") && out.files.contains("bin/dunlin-updater"))
    return out;
  return {Errc::malformed, name + " lacks the agent or the updater"};
}

Result<ReleaseFiles> read_image(const std::string& path, const host::WorkFolder& work) {
  const std::string disk = work.file("disk.img");
  DUNLIN_TRY(decompress(path, disk));
  DUNLIN_ASSIGN(const Inspected inspected, inspect_disk(disk, work.file("boot")));
  const Inspected::Slot& slot = inspected.slots[0];
  if (inspected.slots.size() > 1 || slot.name != "a")
    return {Errc::malformed, path + " is a disk that was updated; use `dunlin image build`"};
  if (!slot.differs.empty())
    return {Errc::malformed, path + " is damaged: " + slot.differs[0] + " differs from its hash"};
  if (slot.manifest.boot == "raspberrypi" && !fs::exists(work.file("boot/u-boot.bin")))
    return {Errc::unsupported, path +
                                   " has no U-Boot, so a Raspberry Pi with it cannot be updated; "
                                   "build a new image and flash the card again"};
  ReleaseFiles out{slot.manifest.target(), slot.manifest.version, {}};
  DUNLIN_TRY(add_folder(work.file("boot/a"), false, out));
  if (!out.files.contains(updater::kArgumentsFile))
    return {Errc::malformed, path + " was built by a version of Dunlin without updates"};
  for (const auto& [name, text] :
       updater::BootFiles{updater::Loader::u_boot, "a", {}, {}}.of_slot())
    out.files.erase(name.substr(name.find('/') + 1));
  for (const Manifest::Part& part : slot.manifest.parts) {
    if (part.name != "root") continue;
    DUNLIN_ASSIGN(
        out.files["root"].content,
        host::read_file(disk, {inspected.layout.partitions[Layout::root_a].offset, part.size}));
  }
  return out;
}

}  // namespace

Result<Inspected> inspect_disk(const std::string& disk, const std::string& boot) {
  Inspected inspected;
  DUNLIN_ASSIGN(inspected.layout, read_layout(disk));
  DUNLIN_TRY(unpack_boot(disk, inspected.layout, boot));
  const Layout::Partition roots[] = {Layout::root_a, Layout::root_b};
  Error damage{Errc::malformed, "the image has no system to boot"};
  for (const char* name : {"a", "b"}) {
    Result<Inspected::Slot> slot =
        inspect_slot(disk, inspected.layout.partitions[roots[name[0] - 'a']], boot + "/" + name);
    // A power cut during an update may leave the other slot without a readable manifest.
    if (slot.ok()) inspected.slots.push_back(*std::move(slot));
    if (!slot.ok() && slot.error().code != Errc::not_found) damage = slot.error();
  }
  if (inspected.slots.empty()) return damage;
  if (fs::exists(boot + "/" + kBundleFile)) {
    DUNLIN_ASSIGN(const std::string text, host::read_file(boot + "/" + kBundleFile));
    DUNLIN_ASSIGN(const security::Bundle bundle, security::read_bundle(text));
    const security::Certificate& certificate = bundle.membership.certificate;
    const auto& member = certificate.member();
    inspected.owner = {member->name, member->cell, member->fleet, certificate.node().to_string()};
  }
  const Result<std::string> settings = host::read_file(boot + "/" + card::kCardFile);
  const Result<std::string> secrets = host::read_file(boot + "/" + card::kSecretsFile);
  const std::string token = card::parse_card(settings.ok() ? *settings : "").token.value;
  inspected.token = (!token.empty() && token != card::kSaved) ||
                    (secrets.ok() && secrets->find("\ntoken ") != std::string::npos);
  return inspected;
}

Result<Inspected> inspect(const std::string& image) {
  DUNLIN_ASSIGN(const host::WorkFolder work, host::WorkFolder::make());
  DUNLIN_TRY(decompress(image, work.file("disk.img")));
  return inspect_disk(work.file("disk.img"), work.file("boot"));
}

Result<std::string> profile_of(const std::string& disk) {
  DUNLIN_ASSIGN(const host::WorkFolder work, host::WorkFolder::make());
  DUNLIN_ASSIGN(const Inspected inspected, inspect_disk(disk, work.file("boot")));
  return inspected.slots[0].manifest.profile;
}

Result<ReleaseFiles> read_release_files(const std::string& path) {
  DUNLIN_TRY(host::size_of(path));
  DUNLIN_ASSIGN(const host::WorkFolder work, host::WorkFolder::make());
  if (path.ends_with(".tar") || path.ends_with(".tar.gz") || path.ends_with(".tar.xz"))
    return read_archive(path, work);
  if (path.ends_with(".deb")) return read_packages(path, work);
  if (check_name(path).ok()) return read_image(path, work);
  return {Errc::invalid_argument, path +
                                      " is neither a package (.deb), an image (.img, .img.zst, "
                                      ".img.xz) nor an archive (.tar, .tar.gz, .tar.xz)"};
}

Result<std::vector<std::string>> find_release_files(const std::vector<std::string>& paths) {
  std::vector<std::string> found;
  const auto is_agents = [](const fs::path& path) {
    return path.filename().string().starts_with(kAgentPackage);
  };
  for (const std::string& path : paths) {
    std::error_code error;
    if (!fs::is_directory(path, error)) {
      if (!path.ends_with(".deb") || is_agents(path)) found.push_back(path);
      continue;
    }
    for (const auto& each : fs::recursive_directory_iterator(path, error)) {
      if (is_agents(each.path()) || check_name(each.path()).ok()) found.push_back(each.path());
    }
    if (error) return {Errc::io, path + ": " + error.message()};
  }
  std::ranges::sort(found);
  if (!found.empty() || paths.empty()) return found;
  return {Errc::not_found, paths[0] + " has no package dunlin-agent, no archive and no image"};
}

}  // namespace dunlin::image
