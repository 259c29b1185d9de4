#include "gateway/server/setup/backup_folder.h"

#include <fnmatch.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <set>

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/daemon/backup_request.h"
#include "common/storage/repair/backup.h"

namespace dunlin::server {

namespace fs = std::filesystem;

namespace {

constexpr std::string_view kLosses = "-losses-";
using daemon::kRecordingBytes;

// Returns in how many places a backup lacks readings, which the end of its name says.
unsigned long losses_of(const fs::path& backup) {
  const std::string name = backup.filename();
  const std::size_t at = name.rfind(kLosses);
  return at == std::string::npos ? 0 : std::strtoul(&name[at + kLosses.size()], nullptr, 10);
}

// Returns the backups other than the newest, and the newest with fewer losses and with none.
// Both lists have the newest first.
std::vector<fs::path> dispensable(const std::vector<fs::path>& all) {
  const auto good = std::ranges::find(all, 0UL, losses_of);
  const auto better = std::ranges::find_if(
      all, [&](const fs::path& each) { return losses_of(each) < losses_of(all.front()); });
  std::vector<fs::path> found;
  for (auto each = all.begin(); each != all.end(); ++each) {
    if (each != all.begin() && each != good && each != better) found.push_back(*each);
  }
  return found;
}

Result<void> delete_backup(const BackupFolder& in, const fs::path& backup) {
  const fs::path unfinished = in.folder / (in.prefix + "unfinished");
  std::error_code error;
  fs::remove_all(unfinished, error);
  fs::rename(backup, unfinished, error);  // so that a crash leaves no part of a backup
  if (!error) fs::remove_all(unfinished, error);
  if (error) return {Errc::io, "cannot delete " + backup.string() + ": " + error.message()};
  return {};
}

std::uint64_t size_of_backups(std::span<const fs::path> backups) {
  std::uint64_t sum = 0;
  std::error_code error, no_file;
  for (const fs::path& backup : backups) {
    for (fs::recursive_directory_iterator each(backup, error), end; each != end;
         each.increment(error)) {
      if (const std::uintmax_t size = each->file_size(no_file); !no_file) sum += size;
    }
  }
  return sum;
}

// Deletes backups from the end of the list until `bytes` are freed.
Result<void> free_room(const BackupFolder& in, std::vector<fs::path> backups, std::uint64_t bytes) {
  for (; bytes > 0 && !backups.empty(); backups.pop_back()) {
    bytes -= std::min(bytes, size_of_backups({&backups.back(), 1}));
    telemetry::warn("backup_deleted_early", {{"path", backups.back().string()}});
    DUNLIN_TRY(delete_backup(in, backups.back()));
  }
  return {};
}

}  // namespace

Result<void> BackupFolder::prune() const {
  const auto lacking = [this](std::uint64_t margin) {
    return storage::room_lacking(data_dir, folder, free_min + margin, 0);
  };
  // If another program has taken even more, the backups would go in vain.
  if (lacking(kRecordingBytes) == 0 || list().empty() || lacking(0) > size_of_backups(list()))
    return {};
  DUNLIN_TRY(free_room(*this, dispensable(list()), lacking(kRecordingBytes)));
  // A small last backup is worth more than its room.
  if (size_of_backups(list()) < kRecordingBytes / 4) return {};
  DUNLIN_TRY(free_room(*this, list(), lacking(kRecordingBytes / 4)));
  if (!list().empty()) return {};
  return {Errc::storage_full, "new readings needed the room of the last backup"};
}

std::vector<fs::path> BackupFolder::list() const {
  const std::string dated = prefix + R"(????-??-??)", with_losses = dated + "-losses-*[0-9]";
  std::vector<fs::path> found;
  std::error_code error;
  for (fs::directory_iterator each(folder, error), end; each != end; each.increment(error)) {
    const std::string name = each->path().filename();
    struct stat info{};
    if ((::fnmatch(dated.c_str(), name.c_str(), 0) == 0 ||
         ::fnmatch(with_losses.c_str(), name.c_str(), 0) == 0) &&
        ::lstat(each->path().c_str(), &info) == 0 && S_ISDIR(info.st_mode) &&
        info.st_uid == ::geteuid())
      found.push_back(each->path());
  }
  std::ranges::sort(found, std::greater<>());
  return found;
}

Result<void> BackupFolder::save(const std::string& date, bool replace) const {
  const auto date_of = [this](const fs::path& each) {
    return each.filename().string().substr(prefix.size(), 10);
  };
  std::vector<fs::path> all = list();
  if (!replace && std::ranges::count(all, date, date_of) > 0) return {};
  const fs::path unfinished = folder / (prefix + "unfinished"), former = folder / (prefix + "old");
  std::error_code error;
  for (const fs::path& each : {unfinished, former}) fs::remove_all(each, error);
  const std::uint64_t lacking = storage::room_lacking(data_dir, folder, free_min + kRecordingBytes);
  // A gateway must not be able to push backups off another disk by growing.
  const bool shared = storage::room_lacking(data_dir, folder, UINT64_MAX / 2, 0) > 0;
  if (lacking > (shared ? size_of_backups(dispensable(all)) : 0))
    return {Errc::storage_full, folder.string() + " has no room for another backup"};
  DUNLIN_TRY(free_room(*this, dispensable(all), lacking));
  if (::mkdir(unfinished.c_str(), 0700) != 0) return os_error(unfinished);
  const Result<std::uint64_t> losses = write(unfinished);
  if (!losses.ok()) {
    fs::remove_all(unfinished, error);
    return losses.error();
  }
  const fs::path fresh =
      folder /
      (prefix + date + (*losses > 0 ? std::string(kLosses) + std::to_string(*losses) : ""));
  fs::rename(fresh, former, error);
  all = list();
  DUNLIN_TRY(storage::put_in_place(unfinished, fresh));
  fs::remove_all(former, error);
  all.insert(all.begin(), fresh);  // it is the newest, even if the clock has gone back
  const std::vector<fs::path> spare = dispensable(all);
  // Nobody knows which clock was wrong, so backups with later dates have places of their own.
  std::set<std::string> earlier, later;
  for (const fs::path& each : all) {
    std::set<std::string>& days = date_of(each) > date ? later : earlier;
    if ((!days.insert(date_of(each)).second || days.size() > keep) &&
        std::ranges::count(spare, each) > 0)
      DUNLIN_TRY(delete_backup(*this, each));
  }
  return {};
}

}  // namespace dunlin::server
