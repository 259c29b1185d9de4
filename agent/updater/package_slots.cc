#include "agent/updater/package_slots.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <map>

#include "common/base/child_program.h"
#include "common/base/files.h"

namespace dunlin::updater {

namespace {

namespace fs = std::filesystem;

// Debian's name for this program's architecture.
#if defined(__x86_64__)
constexpr char kArchitecture[] = "amd64";
#elif defined(__aarch64__)
constexpr char kArchitecture[] = "arm64";
#elif defined(__arm__)
constexpr char kArchitecture[] = "armhf";
#else
constexpr char kArchitecture[] = "other";
#endif

// Refuses further files, too, because the loader would prefer a library in the slot.
Result<void> check_files(const fs::path& folder, const update::Release& release) {
  std::map<std::string, Hash> missing;
  for (const update::Release::File& file : release.files) missing[file.name] = file.hash;
  std::error_code error;
  for (fs::recursive_directory_iterator each(folder, error), end; each != end;
       each.increment(error)) {
    const std::string name = each->path().lexically_relative(folder);
    const fs::file_type type = each->symlink_status(error).type();
    if (type == fs::file_type::directory || name == update::kManifestFile) continue;
    const auto signed_file = missing.extract(name);
    if (signed_file.empty() || type != fs::file_type::regular)
      return {Errc::bad_hash, "the slot has a file that was not signed"};
    DUNLIN_ASSIGN(const update::MappedFile file, update::MappedFile::open(each->path()));
    if (sha256(file.bytes()) != signed_file.mapped())
      return {Errc::bad_hash, name + " does not have the content that was signed"};
  }
  if (!error && missing.empty()) return {};
  return {Errc::bad_hash, "the slot lacks files of its release"};
}

// Returns when this machine last changed a file, which for dpkg is the time of the installation.
std::pair<time_t, long> changed_at(const std::string& path) {
  struct stat file {};
  (void)::stat(path.c_str(), &file);
  return {file.st_ctim.tv_sec, file.st_ctim.tv_nsec};
}

// An upgrade of the system may have taken away a library that the slot needs.
Result<void> check_runs(const std::string& folder) {
  DUNLIN_ASSIGN(const pid_t pid,
                spawn({{folder + "/bin/dunlin-agent", "version"}, {}, -1, -1, STDERR_FILENO}));
  int status = 0;
  if (::waitpid(pid, &status, 0) == pid && status == 0) return {};
  return {Errc::io, "its agent does not run on this system"};
}

}  // namespace

std::string PackageSlots::current_in(const std::string& top) {
  std::error_code missing;
  return top + (fs::read_symlink(top + "/current", missing) == "b" ? "/b" : "/a");
}

Result<std::string> PackageSlots::target() const {
  return "package/" + std::string(kArchitecture);
}

Result<NodeId> PackageSlots::authority() const {
  const Result<std::string> id = read_small_file(package_.authority_file);
  return id.ok() ? NodeId::from_string(id->substr(0, id->find('\n'))) : FolderSlots::authority();
}

Result<void> PackageSlots::check(const std::string& slot) const {
  const std::string folder = top() + "/" + slot, path = folder + "/" + update::kManifestFile;
  std::error_code no_link;
  if (fs::read_symlink(folder, no_link) == package_.prefix) return {};
  DUNLIN_ASSIGN(const Bytes manifest, update::read_part(path, {0, update::kManifestBytesMax}));
  DUNLIN_ASSIGN(const NodeId trusted, authority());
  DUNLIN_ASSIGN(const update::Release release, update::open_release(manifest, trusted));
  if (release.target != target().value())
    return {Errc::untrusted, "the release is for " + release.target};
  const bool is_wanted =
      release.downgrade && changed_at(path) > changed_at(package_.prefix + "/bin/dunlin-agent");
  if (update::is_older(release.version, package_.version) && !is_wanted)
    return {Errc::untrusted, "the package is newer than version " + release.version};
  return check_files(folder, release);
}

// A power cut may leave any part of this. check() then fails again at the next start.
Result<void> PackageSlots::reset() {
  std::error_code error;
  fs::create_directory(top(), error);
  for (const char* const name : {"trial", "b", "a", "current", "current.new"}) {
    if (!error) fs::remove_all(top() + "/" + name, error);
  }
  if (!error) fs::create_directory_symlink(package_.prefix, top() + "/a", error);
  if (error) return {Errc::io, top() + ": " + error.message()};
  return choose("a");
}

std::string PackageSlots::settle() {
  const fs::path folder = current_in(top());
  std::error_code absent;
  Result<void> usable = check(folder.filename());
  if (usable.ok() && !fs::is_symlink(folder, absent)) usable = check_runs(folder);
  if (usable.ok()) return folder;
  if (fs::exists(folder, absent))
    std::fprintf(stderr, "updater: the package replaces the update: %s\n",
                 usable.error().context.c_str());
  const Result<void> done = reset();
  if (done.ok()) return top() + "/a";
  std::fprintf(stderr, "updater: %s\n", done.error().context.c_str());
  return package_.prefix;
}

}  // namespace dunlin::updater
