#include "common/base/offer.h"

#include <sys/stat.h>

#include <cstdio>
#include <map>

#include "common/base/os/files.h"
#include "common/security/private_file.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "gateway/server/setup/server.h"

namespace dunlin::server {

namespace {

namespace fs = std::filesystem;

constexpr std::string_view kInstallScript =
#include "gateway/server/setup/install.sh.inc"
    ;

// The files for devices. Each key is a file's name without the version, such as dunlin_arm64.deb.
using DeviceFiles = std::map<std::string, fs::path>;

// Returns the key of a file, or "" if no device needs it. The name goes into a script and a URL.
std::string key_of_file(const std::string& name) {
  const std::size_t first = name.find('_'), last = name.rfind('_');
  if (first == last ||
      name.find_first_not_of("0123456789.abcdefghijklmnopqrstuvwxyz-~", first + 1) != last)
    return "";
  const std::string key = name.substr(0, first) + name.substr(last);
  for (const std::string each : {"amd64", "arm64", "armhf"}) {
    if (key == "dunlin_" + each + ".deb" || key == "dunlin-agent_" + each + ".deb" ||
        key == "dunlin-agent_" + each + ".tar.gz")
      return key;
  }
  return "";
}

// Lists the files for devices at or below a path.
Result<std::vector<fs::path>> device_files_at(const fs::path& path) {
  std::error_code error;
  std::vector<fs::path> files;
  if (!fs::is_directory(path, error)) files = {path};
  if (files.empty()) {
    for (fs::recursive_directory_iterator each(path, error), end; each != end;
         each.increment(error))
      files.push_back(each->path());
  }
  if (error) return {Errc::io, path.string() + ": " + error.message()};
  std::erase_if(files, [](const fs::path& each) { return key_of_file(each.filename()).empty(); });
  return files;
}

Result<DeviceFiles> choose_files(const std::vector<std::string>& paths) {
  DeviceFiles chosen;
  for (const std::string& path : paths) {
    DUNLIN_ASSIGN(const auto files, device_files_at(path));
    for (const fs::path& file : files) {
      const fs::path& kept = chosen.emplace(key_of_file(file.filename()), file).first->second;
      if (kept.filename() != file.filename())
        return {Errc::invalid_argument,
                "give only one of " + kept.string() + " and " + file.string()};
    }
  }
  if (chosen.empty())
    return {Errc::not_found,
            "give the packages dunlin and dunlin-agent, or the archive, as `./package` names them"};
  for (const auto& [key, file] : chosen) {
    const std::string name = file.filename(), path = fs::absolute(file);
    const auto listed = key.ends_with(".deb")
                            ? host::run({{"dpkg-deb", "--contents", path}})
                            : host::run({{"tar", "-tzf", path, "dunlin/a/target"}});
    if (!listed.ok())
      return {Errc::malformed, "cannot unpack " + path + ": " + listed.error().context};
    if (!key.ends_with(".deb")) continue;
    const std::string other =
        (key.starts_with("dunlin_") ? "dunlin-agent" : "dunlin") + name.substr(name.find('_'));
    const auto found = chosen.find(key_of_file(other));
    if (found == chosen.end() || found->second.filename() != other)
      return {Errc::invalid_argument, name + " needs " + other + "; give both"};
  }
  return chosen;
}

// Replaces a file in one step, so that a running download keeps the old one.
Result<void> publish_file(const fs::path& path, const std::string& content) {
  DUNLIN_TRY(security::write_private_file(path, content));
  return ::chmod(path.c_str(), 0644) == 0 ? Result<void>() : os_error(path);
}

}  // namespace

Result<void> offer_files(const ServerPaths& paths, const std::vector<std::string>& given) {
  DUNLIN_ASSIGN(DeviceFiles files, choose_files(given));
  const fs::path folder = offer::folder_beside(paths.authority);
  ::umask(022);
  DUNLIN_TRY(host::make_folder(folder));
  DUNLIN_ASSIGN(const auto former, device_files_at(folder));
  for (auto& [key, file] : files) {
    DUNLIN_ASSIGN(const std::string content, host::read_file(file));
    file = folder / file.filename();
    DUNLIN_TRY(publish_file(file, content));
  }
  std::vector<fs::path> replaced;
  for (const fs::path& file : former) {
    if (files.emplace(key_of_file(file.filename()), file).first->second != file)
      replaced.push_back(file);
  }

  std::string checksums, names;
  for (const auto& [key, file] : files) {
    DUNLIN_ASSIGN(const std::string hash, host::hash_of(file));
    const std::string line = "  " + file.filename().string() + "\n";
    checksums += hash + line;
    names += line;
  }
  constexpr std::string_view kMark = "@CHECKSUMS@";
  std::string script(kInstallScript);
  script.replace(script.find(kMark), kMark.size(), "\n" + checksums);
  DUNLIN_TRY(publish_file(folder / offer::kScript, script));
  for (const fs::path& file : replaced) std::remove(file.c_str());
  std::printf(
      "The server offers these files:\n%s\"Add a device\" in the console and `dunlin fleet token "
      "--install` print the line that installs them.\n",
      names.c_str());
  return {};
}

}  // namespace dunlin::server
