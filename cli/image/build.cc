#include "cli/image/build.h"

#include <algorithm>
#include <array>
#include <cctype>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <optional>
#include <set>
#include <sstream>

#include "agent/updater/boot_files.h"
#include "cli/card/card_file.h"
#include "cli/image/boot_slot.h"
#include "cli/image/disk.h"
#include "cli/image/packages.h"
#include "cli/image/stage.h"
#include "common/base/config/typed_text.h"
#include "common/base/text/text.h"
#include "common/base/version.h"
#include "common/security/bundle.h"
#include "common/security/private_file.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"

namespace dunlin::image {

namespace {

namespace fs = std::filesystem;

// An image has all files of these packages.
constexpr const char* kOwnPackages[] = {"dunlin", "dunlin-agent"};

// Returns the files below a folder, in an order that does not depend on the file system.
std::set<fs::path> files_below(const std::string& folder) {
  std::set<fs::path> files;
  std::error_code missing;
  for (const auto& each : fs::recursive_directory_iterator(folder, missing))
    if (!each.is_directory()) files.insert(each.path());
  return files;
}

// Adds the libraries that our packages take from the system to a recipe.
Result<void> add_dependencies(const std::string& tree, const Profile& profile, Recipe& recipe) {
  const std::string advice = "; run ./package image " + profile.name;
  for (const char* each : kOwnPackages) {
    const Result<std::string> control = host::read_file(tree + "/" + each + "/DEBIAN/control");
    if (!control.ok()) return {Errc::not_found, tree + " has no package " + each + advice};
    if (control->find("Architecture: " + profile.architecture + "\n") == std::string::npos)
      return {Errc::config, tree + " is not built for " + profile.architecture + advice};
    for (const std::string& library : needed_libraries(*control)) {
      if (library == "libssl3")
        return {Errc::config,
                tree + " runs only on Debian 12, but images have Debian 13; build it there"};
      recipe.packages.push_back(library);
    }
  }
  return {};
}

// Returns the kernel's release: the name of the only folder in lib/modules.
Result<std::string> release_in(const Packages& packages) {
  DUNLIN_ASSIGN(const std::string folder, packages.find("lib/modules"));
  std::vector<std::string> releases;
  for (const auto& each : fs::directory_iterator(folder))
    releases.push_back(each.path().filename().string());
  if (releases.size() != 1)
    return {Errc::not_found, folder + " holds " + std::to_string(releases.size()) + " kernels"};
  return releases[0];
}

// Copies a file into a partition of a disk. Skips zeros, so that the disk stays sparse.
Result<void> copy_into(const std::string& disk, const host::Extent& partition,
                       const std::string& file) {
  DUNLIN_TRY(host::run({{"dd", "if=" + file, "of=" + disk, "bs=1M", "conv=sparse,notrunc",
                         "oflag=seek_bytes", "seek=" + std::to_string(partition.offset)}}));
  return {};
}

// Builds one image step by step. Each step leaves its files in `work`.
class Build {
 public:
  Build(const BuildOptions& options, Profile profile, Recipe recipe, Packages packages,
        host::WorkFolder work)
      : options_(options),
        profile_(std::move(profile)),
        recipe_(std::move(recipe)),
        packages_(std::move(packages)),
        work_(std::move(work)),
        root_(work_.file("root"), packages_),
        initrd_(work_.file("initrd"), packages_),
        boot_(work_.file("boot"), packages_) {}

  Result<BuiltImage> run_all() {
    manifest_.profile = profile_.name;
    manifest_.architecture = profile_.architecture;
    manifest_.boot = recipe_.boot;
    DUNLIN_TRY(read_own());
    DUNLIN_ASSIGN(release_, release_in(packages_));
    DUNLIN_TRY(load_modules());
    DUNLIN_TRY(stage_root());
    DUNLIN_TRY(stage_initrd());
    DUNLIN_TRY(stage_boot());
    DUNLIN_TRY(make_root());
    DUNLIN_TRY(write_manifest_file());
    DUNLIN_TRY(add_settings());
    DUNLIN_TRY(make_image());
    DUNLIN_ASSIGN(const std::uint64_t size, host::size_of(options_.out));
    return BuiltImage{std::move(manifest_), size};
  }

 private:
  std::string base(const std::string& name) const { return options_.profiles + "/base/" + name; }

  // Reads the bundle that ties the image to one device, if given.
  Result<void> read_own() {
    if (!options_.bundle.empty()) {
      DUNLIN_ASSIGN(bundle_, security::read_private_file(options_.bundle));
      DUNLIN_ASSIGN(const security::Bundle bundle, security::read_bundle(bundle_));
      owner_ = bundle.membership.certificate.node().to_string();
    }
    return {};
  }

  Result<void> load_modules() {
    DUNLIN_ASSIGN(const std::string folder, packages_.find("lib/modules/" + release_));
    // depmod is slow, because it decompresses every module. It writes this file last.
    if (!fs::exists(folder + "/modules.devname")) {
      std::error_code exists;
      fs::create_symlink("usr/lib", packages_.root() + "/lib", exists);
      DUNLIN_TRY(host::run({{"depmod", "-b", packages_.root(), release_}}));
    }
    DUNLIN_ASSIGN(const std::string dependencies, host::read_file(folder + "/modules.dep"));
    DUNLIN_ASSIGN(const std::string soft, host::read_file(folder + "/modules.softdep"));
    DUNLIN_ASSIGN(const std::string builtin, host::read_file(folder + "/modules.builtin"));
    modules_.emplace(dependencies, soft, builtin);
    return {};
  }

  Result<void> add_own_packages() {
    std::set<fs::path> files;
    for (const char* each : kOwnPackages) {
      const std::string folder = options_.programs + "/" + each + "/usr";
      if (!fs::is_directory(folder)) return {Errc::not_found, folder + " is missing"};
      DUNLIN_TRY(root_.add_tree(folder, "usr"));
      files.merge(files_below(folder));
    }
    for (const fs::path& file : files) {
      const Result<std::string> magic = host::read_file(file, {0, 4});
      if (!magic.ok() || *magic != "\177ELF") continue;
      DUNLIN_TRY(root_.add_libraries(file));
      DUNLIN_ASSIGN(const std::string hash, host::hash_of(file));
      seed_ += hash + " ";
    }
    return {};
  }

  // Joins the certificate authorities into OpenSSL's default file, as Debian's installation does.
  Result<void> add_authorities() {
    const std::string folder = root_.path("usr/share/ca-certificates");
    std::string all;
    for (const fs::path& file : files_below(folder)) {
      DUNLIN_ASSIGN(const std::string certificate, host::read_file(file));
      all += certificate + "\n";
    }
    fs::remove_all(folder);
    DUNLIN_TRY(host::make_folder(root_.path("usr/lib/ssl")));
    fs::create_symlink("/etc/ssl/certs/ca-certificates.crt", root_.path("usr/lib/ssl/cert.pem"));
    return host::write_file(root_.path("etc/ssl/certs/ca-certificates.crt"), all);
  }

  Result<void> stage_root() {
    DUNLIN_TRY(
        root_.make_folders({"dev", "proc", "sys", "run", "tmp", "data", "boot", "etc", "var/lib"}));
    for (const std::string& each : recipe_.programs) DUNLIN_TRY(root_.add_program(each));
    for (const std::string& each : recipe_.files) DUNLIN_TRY(root_.add_files(each));
    DUNLIN_TRY(add_own_packages());
    std::vector<std::string> names = recipe_.early_modules;
    names.insert(names.end(), recipe_.modules.begin(), recipe_.modules.end());
    DUNLIN_ASSIGN(const auto files, modules_->files(names));
    DUNLIN_TRY(root_.add_modules(release_, files));
    DUNLIN_TRY(root_.add_applets(recipe_.applets));
    DUNLIN_TRY(root_.add_tree(base("root")));
    DUNLIN_TRY(add_authorities());
    DUNLIN_TRY(host::write_file(root_.path("etc/dunlin/agent.toml"), agent_settings(profile_)));
    DUNLIN_TRY(host::write_file(root_.path(updater::kTargetFile), manifest_.target() + "\n"));
    fs::create_symlink("/run/resolv.conf", root_.path("etc/resolv.conf"));
    fs::create_symlink("/run/openntpd", root_.path("var/lib/openntpd"));
    return {};
  }

  Result<void> stage_initrd() {
    DUNLIN_TRY(initrd_.make_folders({"dev", "proc", "sys", "run", "root"}));
    DUNLIN_TRY(initrd_.add_program("bin/busybox"));
    DUNLIN_TRY(initrd_.add_applets(recipe_.applets));
    DUNLIN_ASSIGN(const auto files, modules_->files(recipe_.early_modules));
    std::string order;
    for (const std::string& each : files) {
      const std::string to = "lib/modules/" + fs::path(each).filename().string();
      DUNLIN_ASSIGN(const std::string file, packages_.find("lib/modules/" + release_ + "/" + each));
      DUNLIN_TRY(host::copy_file(file, initrd_.path(to)));
      order += "/" + to + "\n";
    }
    DUNLIN_TRY(host::write_file(initrd_.path("modules"), order));
    return host::copy_file(base("initrd/init"), initrd_.path("init"), 0755);
  }

  // Prepares the files of the boot partition. By default, all files get the timestamp of the newest
  // Debian file, so that builds are reproducible. The device later treats a clock that shows an
  // earlier time as not set.
  Result<void> stage_boot() {
    const char* given = std::getenv("SOURCE_DATE_EPOCH");
    manifest_.time = given == nullptr ? root_.newest() : std::atoll(given);
    DUNLIN_TRY(initrd_.set_times(manifest_.time));
    DUNLIN_ASSIGN(const std::string initrd,
                  write_cpio(initrd_.folder(), static_cast<std::uint32_t>(manifest_.time)));
    DUNLIN_TRY(host::write_file(boot_.path("a/initrd"), initrd));
    seed_ += profile_.name + " " + release_ + " " + std::to_string(manifest_.time) + " " + owner_;
    const BootSlot slot{profile_, recipe_, options_.profiles, release_, serial()};
    return slot.write(boot_);
  }

  // Returns the volume serial number of the boot partition.
  std::string serial() const {
    std::string text = uuid_of(seed_ + " boot").substr(0, 8);
    for (char& each : text) each = static_cast<char>(std::toupper(each));
    return text.insert(4, "-");
  }

  // Adds the licences of all packages in the image.
  Result<void> add_licences() {
    std::map<std::string, std::string> taken = root_.taken();
    taken.insert(boot_.taken().begin(), boot_.taken().end());
    for (const auto& [name, version] : taken) {
      const std::string file = copyright_of(name);
      DUNLIN_TRY(root_.add_file(file, file));
      DUNLIN_ASSIGN(const std::string text, host::read_file(root_.path(file)));
      manifest_.contents.push_back({name, version, licences(text)});
    }
    return add_built_in();
  }
  static std::string copyright_of(const std::string& package) {
    return "usr/share/doc/" + package + "/copyright";
  }

  // Lists our own licence, and those of the libraries that our packages bring along.
  Result<void> add_built_in() {
    manifest_.contents.push_back({"dunlin", kVersion, {"Apache-2.0"}});
    const std::string folder = root_.path("usr/share/doc/dunlin/licences/");
    DUNLIN_ASSIGN(const std::string sources, host::read_file(folder + "SOURCES"));
    std::istringstream words(sources);
    for (std::string name, source, version; words >> name >> source >> version;) {
      DUNLIN_ASSIGN(const std::string text, host::read_file(folder + name));
      manifest_.contents.push_back({name, version, licences(text)});
    }
    std::sort(manifest_.contents.begin(), manifest_.contents.end(),
              [](const auto& a, const auto& b) { return a.package < b.package; });
    return {};
  }

  Result<void> make_root() {
    DUNLIN_TRY(add_licences());
    DUNLIN_TRY(root_.set_times(manifest_.time));
    // Without compression a small change of a program gives a small patch (docs/decisions/0009).
    DUNLIN_TRY(
        host::run({{"mksquashfs", root_.folder(), work_.file("root.squashfs"), "-all-root",
                    "-noappend", "-no-xattrs", "-noI", "-noD", "-noF", "-quiet", "-no-progress"},
                   environment()}));
    return {};
  }
  std::vector<std::string> environment() const {
    return {"SOURCE_DATE_EPOCH=" + std::to_string(manifest_.time),
            "E2FSPROGS_FAKE_TIME=" + std::to_string(manifest_.time)};
  }

  Result<void> add_part(const std::string& name, const std::string& file) {
    Manifest::Part part{name, 0, {}};
    DUNLIN_ASSIGN(part.size, host::size_of(file));
    DUNLIN_ASSIGN(part.sha256, host::hash_of(file));
    manifest_.parts.push_back(part);
    return {};
  }

  Result<void> write_manifest_file() {
    manifest_.version = kVersion;
    manifest_.revision = kRevision;
    manifest_.kernel = release_;
    manifest_.security_updates = packages_.has_security_updates();
    DUNLIN_TRY(add_part("kernel", boot_.path("a/kernel")));
    DUNLIN_TRY(add_part("initrd", boot_.path("a/initrd")));
    DUNLIN_TRY(add_part("root", work_.file("root.squashfs")));
    return host::write_file(boot_.path(std::string("a/") + Manifest::kFile),
                            write_manifest(manifest_));
  }

  Result<void> add_settings() {
    if (!bundle_.empty()) DUNLIN_TRY(host::write_file(boot_.path(kBundleFile), bundle_));
    DUNLIN_TRY(
        host::copy_file(options_.settings.empty() ? base(card::kCardFile) : options_.settings,
                        boot_.path(card::kCardFile)));
    return boot_.set_times(manifest_.time);
  }

  // Checks that a second kernel fits, because an update installs one beside the current kernel.
  Result<void> check_room_for_b() const {
    std::uint64_t taken = 0;
    for (const auto& each : fs::recursive_directory_iterator(boot_.folder())) {
      const bool of_slot = each.path().parent_path() == boot_.path("a");
      if (each.is_regular_file()) taken += each.file_size() * (of_slot ? 2 : 1);
    }
    // FAT needs about 1/32 of the partition for itself.
    const std::uint64_t room = profile_.partitions.boot / 32 * 31;
    if (taken <= room) return {};
    return {Errc::too_large, "the boot files of both slots need " + std::to_string(taken) +
                                 " bytes, but the boot partition has room for " +
                                 std::to_string(room)};
  }

  Result<void> make_image() {
    DUNLIN_TRY(check_room_for_b());
    const Profile::Partitions& sizes = profile_.partitions;
    const Layout layout = layout_of({sizes.boot, sizes.root, sizes.data});
    const std::string parts[] = {work_.file("boot.fat"), work_.file("root.squashfs"),
                                 work_.file("data.ext4")};
    DUNLIN_ASSIGN(const std::uint64_t root_size, host::size_of(parts[1]));
    if (root_size > sizes.root)
      return {Errc::too_large, "the root file system has " + std::to_string(root_size) +
                                   " bytes, but its partition has " + std::to_string(sizes.root)};
    DUNLIN_TRY(make_fat(parts[0], boot_.folder(), {sizes.boot, serial(), manifest_.time}));
    DUNLIN_TRY(make_data(parts[2], layout.partitions[Layout::data].size));
    const std::string disk = work_.file("disk.img");
    DUNLIN_TRY(make_disk(disk, layout, seed_));
    DUNLIN_TRY(copy_into(disk, layout.partitions[Layout::boot], parts[0]));
    DUNLIN_TRY(copy_into(disk, layout.partitions[Layout::root_a], parts[1]));
    DUNLIN_TRY(copy_into(disk, layout.partitions[Layout::data], parts[2]));
    return compress(disk, options_.out);
  }

  Result<void> make_data(const std::string& file, std::uint64_t size) {
    DUNLIN_TRY(host::write_file(file, ""));
    fs::resize_file(file, size);
    const std::string uuid = uuid_of(seed_ + " data");
    // The file system keeps its ratio of inodes when it grows, and has to write all of them once.
    DUNLIN_TRY(host::run({{"mke2fs", "-q", "-F", "-t", "ext4", "-L", "data", "-m", "0", "-i",
                           "65536", "-U", uuid, "-E", "hash_seed=" + uuid, file},
                          environment()}));
    return {};
  }

  const BuildOptions& options_;
  const Profile profile_;
  const Recipe recipe_;
  const Packages packages_;
  const host::WorkFolder work_;
  Stage root_, initrd_, boot_;
  std::optional<Modules> modules_;
  std::string release_;
  std::string bundle_;  // content of the bundle; "" = none
  std::string owner_;   // id of the node that the image is built for
  // The seed of the disk's UUIDs. It includes the programs' hashes and the device's node id, so
  // that disks with different images do not clash in one machine.
  std::string seed_;
  Manifest manifest_;
};

// Checks the head of a dunlin.txt, and the syntax of the rest. Only the device can check more.
Result<void> check_settings(const std::string& file) {
  if (file.empty()) return {};
  DUNLIN_ASSIGN(const std::string bytes, host::read_file(file));
  const card::CardFile settings = card::parse_card(bytes);
  if (!settings.mistakes.empty()) return {Errc::config, file + " as " + settings.mistakes.front()};
  std::string toml;
  for (const std::string& line : settings.toml) toml += line + "\n";
  DUNLIN_TRY(config::parse_typed_toml(toml, file));
  return {};
}

// Inputs that find their sensors without settings.
constexpr std::array kNeedNoSettings = {"hwmon", "iio", "thermal", "w1"};

}  // namespace

Result<BuiltImage> build(BuildOptions options) {
  DUNLIN_TRY(check_name(options.out));
  DUNLIN_TRY(check_settings(options.settings));
  DUNLIN_ASSIGN(Profile profile, load_profile(options.profiles, options.profile));
  DUNLIN_ASSIGN(Recipe recipe, load_recipe(options.profiles, options.profile));
  if (options.programs.empty()) options.programs = "build/tree/" + profile.architecture;
  DUNLIN_TRY(add_dependencies(options.programs, profile, recipe));
  DUNLIN_ASSIGN(Packages packages, Packages::unpack({profile.architecture, recipe.components,
                                                     recipe.packages, options.cache}));
  DUNLIN_ASSIGN(host::WorkFolder work, host::WorkFolder::make());
  return Build(options, std::move(profile), std::move(recipe), std::move(packages), std::move(work))
      .run_all();
}

std::string agent_settings(const Profile& profile) {
  std::string text = "[node]\ndata_dir = \"/data/agent\"\n\n[storage]\nmax_bytes = " +
                     std::to_string(profile.agent.max_bytes) +
                     "\nmin_free_bytes = " + std::to_string(profile.agent.min_free_bytes) +
                     "\n\n[[track]]\nname = \"samples\"\nflush_interval = \"" +
                     std::to_string(profile.agent.flush_interval.count()) + "us\"\n";
  text += "\n[manage]\nclass = \"" + profile.name + "\"\n";
  text += "\n[[input]]\ntype = \"host\"\ninterval = \"10s\"\ndisk_path = \"/data\"\n";
  const auto& sensors = profile.sensors;
  const auto has = [&](const char* type) {
    return std::find(sensors.begin(), sensors.end(), type) != sensors.end();
  };
  for (const char* type : kNeedNoSettings) {
    if (!has(type)) continue;
    text += "\n[[input]]\ntype = \"" + std::string(type) + "\"\n";
    // By default the thermal input also reads hwmon sensors. Avoid recording them twice.
    if (std::string_view(type) == "thermal" && has("hwmon")) text += "hwmon = false\n";
  }
  return text;
}

}  // namespace dunlin::image
