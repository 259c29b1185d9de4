#include "cli/image/packages.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>

#include "common/base/sha256.h"
#include "dunlin/bytes.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"

namespace dunlin::image {

namespace {

namespace fs = std::filesystem;

constexpr const char* kContents = "/contents";  // this file marks a package folder as complete
constexpr const char* kDebianRelease = "trixie";

std::string joined(const std::vector<std::string>& texts, const std::string& between) {
  std::string all;
  for (const std::string& each : std::set<std::string>(texts.begin(), texts.end()))
    all += (all.empty() ? "" : between) + each;
  return all;
}

std::string triplet_of(const std::string& architecture) {
  return architecture == "amd64"   ? "x86_64-linux-gnu"
         : architecture == "arm64" ? "aarch64-linux-gnu"
                                   : "arm-linux-gnueabihf";
}

// Parses "busybox-static_1%3a1.35.0-4_arm64.deb".
Package package_of(const std::string& file) {
  const std::size_t name_end = file.find('_');
  const std::size_t version_end = file.rfind('_');
  std::string version = file.substr(name_end + 1, version_end - name_end - 1);
  if (const std::size_t colon = version.find("%3a"); colon != std::string::npos)
    version.replace(colon, 3, ":");
  return {file.substr(0, name_end), version};
}

// Writes the file `contents`. Its lines are: path TAB package TAB version.
Result<void> list_contents(const std::string& root, const std::string& contents) {
  std::string text;
  std::vector<fs::path> archives;
  for (const auto& entry : fs::directory_iterator(root + "/var/cache/apt/archives"))
    if (entry.path().extension() == ".deb") archives.push_back(entry.path());
  for (const fs::path& archive : archives) {
    const Package package = package_of(archive.filename().string());
    DUNLIN_ASSIGN(const std::string listed, host::run({{"dpkg-deb", "-c", archive.string()}}));
    std::istringstream lines(listed);
    for (std::string line; std::getline(lines, line);) {
      const std::size_t start = line.find(" ./");
      if (start == std::string::npos || line[0] == 'd') continue;
      // Cut the link target from the listing's line for a symbolic or hard link.
      const std::size_t end = std::min(line.find(" -> ", start), line.find(" link to ", start));
      const std::string path = line.substr(start + 3, end - start - 3);
      text += path + "\t" + package.name + "\t" + package.version + "\n";
    }
    fs::remove(archive);
  }
  return host::write_file(contents, text);
}

Result<void> fetch(const Packages::Wanted& wanted, const std::string& root, bool security_updates) {
  std::error_code ignored;
  fs::remove_all(root, ignored);
  std::vector<std::string> argv = {
      "mmdebstrap",
      "--quiet",
      "--mode=chrootless",
      "--variant=extract",
      "--skip=check/chrootless",  // extracting runs no package's script
      "--skip=cleanup/apt/cache",
      "--architectures=" + wanted.architecture,
      "--include=" + joined(wanted.names, ","),
      kDebianRelease,
      root};
  const auto add_source = [&](const std::string& archive, const std::string& suffix) {
    argv.push_back(
        "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/" +
        archive + " " + kDebianRelease + suffix + " " + joined(wanted.components, " "));
  };
  // APT takes a backport only for a name that asks for it.
  for (const char* each : {"", "-updates", "-backports"}) add_source("debian", each);
  if (security_updates) add_source("debian-security", "-security");
  DUNLIN_TRY(host::run({argv}));
  return {};
}

// Fetches the packages into a temporary folder and renames the complete folder, because another
// process may fetch the same packages at the same time.
Result<void> provide(const Packages::Wanted& wanted, const std::string& root) {
  DUNLIN_TRY(host::make_folder(wanted.cache));
  std::error_code failed;
  const std::string fresh = root + "." + std::to_string(::getpid());
  Result<void> fetched = fetch(wanted, fresh, true);
  // The archive of security updates may be incomplete for rare architectures, so try without it.
  if (!fetched.ok()) fetched = fetch(wanted, fresh, false);
  if (fetched.ok()) fetched = list_contents(fresh, fresh + kContents);
  if (!fetched.ok()) {
    fs::remove_all(fresh, failed);
    return fetched;
  }
  // Remove an incomplete folder that an interrupted run left behind.
  if (!fs::exists(root + kContents)) fs::remove_all(root, failed);
  fs::rename(fresh, root, failed);
  if (!failed) return {};
  const std::string why = failed.message();
  fs::remove_all(fresh, failed);
  if (!fs::exists(root + kContents)) return {Errc::io, root + ": " + why};
  return {};
}

// Returns the module's name: nls_utf8 for both "kernel/fs/nls/nls_utf8.ko" and "nls-utf8".
std::string name_of(std::string_view file) {
  std::string name(file.substr(file.rfind('/') + 1));
  name = name.substr(0, name.find(".ko"));
  std::replace(name.begin(), name.end(), '-', '_');
  return name;
}

}  // namespace

Result<Packages> Packages::unpack(const Wanted& wanted) {
  const std::string key =
      kDebianRelease + joined(wanted.components, ",") + " " + joined(wanted.names, ",");
  const std::string root =
      wanted.cache + "/" + wanted.architecture + "-" + to_hex(sha256(as_bytes(key))).substr(0, 12);
  if (!fs::exists(root + kContents)) DUNLIN_TRY(provide(wanted, root));
  Packages packages;
  packages.triplet_ = triplet_of(wanted.architecture);
  packages.root_ = root;
  DUNLIN_ASSIGN(const std::string sources, host::read_file(root + "/etc/apt/sources.list"));
  packages.has_security_updates_ = sources.find("security") != std::string::npos;
  std::ifstream in(root + kContents);
  for (std::string path, name, version;
       std::getline(in, path, '\t') && std::getline(in, name, '\t') && std::getline(in, version);)
    packages.owners_[path] = {name, version};
  return packages;
}

Result<std::string> Packages::find(const std::string& path) const {
  for (const char* prefix : {"/", "/usr/"}) {
    std::string file = root_ + prefix + path;
    std::error_code ignored;
    // Follow symlinks by hand: an absolute target refers to the unpacked packages, not to the host.
    for (int links = 0; links < 8 && fs::is_symlink(file, ignored); ++links) {
      const fs::path target = fs::read_symlink(file, ignored);
      file = target.is_absolute()
                 ? root_ + target.string()
                 : (fs::path(file).parent_path() / target).lexically_normal().string();
    }
    if (fs::exists(file, ignored)) return file;
  }
  return {Errc::not_found, "no package has " + path};
}

Result<std::string> Packages::find_library(const std::string& name) const {
  for (const std::string& folder :
       {"lib/" + triplet_ + "/", std::string("lib/"), std::string("lib64/")}) {
    Result<std::string> found = find(folder + name);
    if (found.ok()) return found;
  }
  return {Errc::not_found, "no package has the library " + name};
}

const Package* Packages::owner(const std::string& file) const {
  // Resolve symlinks in the path first, because owners_ lists files by their real paths.
  std::error_code failed;
  const fs::path path =
      fs::canonical(file, failed).lexically_relative(fs::canonical(root_, failed));
  const auto found = owners_.find(path.string());
  return found == owners_.end() ? nullptr : &found->second;
}

std::vector<std::string> licences(const std::string& copyright_text) {
  std::set<std::string> names;
  std::istringstream lines(copyright_text);
  for (std::string line; std::getline(lines, line);)
    if (line.starts_with("License: "))
      names.insert(line.substr(std::min(line.find_first_not_of(' ', 8), line.size())));
  return {names.begin(), names.end()};
}

std::vector<std::string> needed_libraries(const std::string& control) {
  std::vector<std::string> names;
  std::istringstream lines(control);
  for (std::string line; std::getline(lines, line);) {
    if (!line.starts_with("Depends:")) continue;
    std::istringstream entries(line.substr(line.find(':') + 1));
    for (std::string entry; std::getline(entries >> std::ws, entry, ',');) {
      if (entry.starts_with("lib") || entry.starts_with("zlib"))
        names.push_back(entry.substr(0, entry.find_first_of(" (|")));
    }
  }
  return names;
}

Modules::Modules(std::string_view dependencies, std::string_view soft, std::string_view builtin) {
  std::string word;
  std::istringstream lines{std::string(dependencies)};
  for (std::string line; std::getline(lines, line);) {
    const std::size_t colon = line.find(':');
    if (colon == std::string::npos) continue;
    Module module{line.substr(0, colon), {}};
    std::istringstream words(line.substr(colon + 1));
    while (words >> word) module.needs.push_back(name_of(word));
    modules_[name_of(module.file)] = module;
  }
  // Lines are: softdep NAME pre: NAMES post: NAMES
  std::istringstream soft_lines{std::string(soft)};
  for (std::string line; std::getline(soft_lines, line);) {
    std::istringstream words(line);
    if (!(words >> word) || word != "softdep" || !(words >> word)) continue;
    const auto module = modules_.find(name_of(word));
    while (module != modules_.end() && words >> word)
      if (!word.ends_with(':')) module->second.needs.push_back(name_of(word));
  }
  std::istringstream builtin_lines{std::string(builtin)};
  for (std::string line; std::getline(builtin_lines, line);) builtin_.insert(name_of(line));
}

void Modules::add(const std::string& name, Chosen& chosen) const {
  const auto found = modules_.find(name);
  if (found == modules_.end() || !chosen.names.insert(name).second) return;
  const Module& module = found->second;
  for (auto need = module.needs.rbegin(); need != module.needs.rend(); ++need) add(*need, chosen);
  chosen.files.push_back(module.file);
}

Result<std::vector<std::string>> Modules::files(const std::vector<std::string>& names) const {
  Chosen chosen;
  for (const std::string& each : names) {
    const std::string name = name_of(each.substr(0, each.find('?')));
    if (!each.ends_with('?') && !modules_.contains(name) && !builtin_.contains(name))
      return {Errc::not_found, "the kernel has no module " + each};
    add(name, chosen);
  }
  return chosen.files;
}

}  // namespace dunlin::image
