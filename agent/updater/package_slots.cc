#include "agent/updater/package_slots.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <map>

#include "common/base/os/child_program.h"
#include "common/base/os/files.h"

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

// Returns whether a slot was written after dpkg has installed the package. dpkg sets a file's
// modification time to that of the build, so we take the time of the change of its inode.
bool is_later(const std::string& manifest, const std::string& program) {
  struct stat slot{}, package{};
  if (::stat(manifest.c_str(), &slot) != 0 || ::stat(program.c_str(), &package) != 0) return false;
  return std::pair(slot.st_mtim.tv_sec, slot.st_mtim.tv_nsec) >
         std::pair(package.st_ctim.tv_sec, package.st_ctim.tv_nsec);
}

// An upgrade of the system may have taken away a library that the slot needs. Ignores a signal and
// a lack of memory, because these pass.
Result<void> check_runs(const std::string& folder) {
  const Result<pid_t> pid =
      spawn({{folder + "/bin/dunlin-agent", "version"}, {}, -1, -1, STDERR_FILENO});
  int status = 0;
  const bool fails = pid.ok() ? ::waitpid(*pid, &status, 0) == *pid && WIFEXITED(status) &&
                                    WEXITSTATUS(status) != 0
                              : ::access((folder + "/bin/dunlin-agent").c_str(), X_OK) != 0;
  if (fails) return {Errc::io, "its agent does not run on this system"};
  return {};
}

// Deletes a folder, also if a hijacked agent has taken the permissions away.
void remove_by_force(const fs::path& path, std::error_code& error) {
  if (fs::is_directory(fs::symlink_status(path, error))) {
    fs::permissions(path, fs::perms::owner_all, error);
    for (const auto& each : fs::directory_iterator(path, error)) remove_by_force(each, error);
  }
  fs::remove(path, error);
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
  const bool is_older = fleet::is_older(release.version, package_.version);
  const bool is_wanted =
      (!is_older || release.downgrade) && is_later(path, package_.prefix + "/bin/dunlin-agent");
  if (!fleet::is_older(package_.version, release.version) && !is_wanted)
    return {Errc::exists, "the package is newer than the update to " + release.version};
  return check_files(folder, release);
}

// A power cut may leave any part of this. check() then fails again at the next start.
Result<void> PackageSlots::reset() {
  std::error_code error;
  remove_by_force(top(), error);
  if (!error) fs::create_directory(top(), error);
  if (!error) fs::create_directory_symlink(package_.prefix, top() + "/a", error);
  if (error) return {Errc::io, top() + ": " + error.message()};
  return choose("a");
}

std::string PackageSlots::choose_folder() {
  const fs::path folder = current_in(top());
  std::error_code absent;
  Result<void> usable = check(folder.filename());
  if (usable.ok() && !fs::is_symlink(folder, absent)) usable = check_runs(folder);
  if (usable.ok() && ::access(top().c_str(), W_OK) != 0) usable = os_error(top());
  if (usable.ok()) return folder;
  update::Status last = status();
  if (fs::exists(folder, absent))
    std::fprintf(stderr, "updater: the package replaces the update: %s\n",
                 usable.error().context.c_str());
  const Result<void> done = reset();
  // The rollout must not go on showing the device as updated.
  if (last.state == "kept" && usable.error().code != Errc::exists) {
    last.state = "failed";
    last.detail = "the device has returned to its package: " + usable.error().context;
  }
  if (done.ok() && (last.state == "kept" || last.state == "failed"))
    (void)update::replace_file(top() + "/update-status", update::write_status(last), 0644);
  if (done.ok()) return top() + "/a";
  std::fprintf(stderr, "updater: %s\n", done.error().context.c_str());
  return package_.prefix;
}

}  // namespace dunlin::updater
