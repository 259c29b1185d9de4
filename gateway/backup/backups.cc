#include "gateway/backup/backups.h"

#include <fnmatch.h>

#include <algorithm>

#include "common/base/data_files.h"
#include "common/base/telemetry/log.h"
#include "common/series/snapshot_note.h"
#include "common/storage/backup.h"

namespace dunlin::gateway {

namespace fs = std::filesystem;

namespace {

constexpr std::string_view kLosses = "-losses-";
// Snapshots leave this much above min_free_bytes, so that they never cause the warning `disk_low`.
constexpr std::uint64_t kRecordingBytes = 160 << 20;

// Returns in how many places a snapshot lacks readings, which the end of its name says.
unsigned long losses_of(const fs::path& snapshot) {
  const std::string name = snapshot.filename();
  const std::size_t at = name.rfind(kLosses);
  return at == std::string::npos ? 0 : std::strtoul(&name[at + kLosses.size()], nullptr, 10);
}

// Returns the snapshots other than the newest, and the newest with fewer losses and with none.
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

Result<void> delete_snapshot(const Backups& backups, const fs::path& snapshot) {
  const fs::path unfinished = backups.folder / (backups.prefix + "unfinished");
  std::error_code error;
  fs::remove_all(unfinished, error);
  fs::rename(snapshot, unfinished, error);  // so that a crash leaves no part of a snapshot
  if (!error) fs::remove_all(unfinished, error);
  if (error) return {Errc::io, "cannot delete " + snapshot.string() + ": " + error.message()};
  return {};
}

std::uint64_t size_of_snapshots(std::span<const fs::path> snapshots) {
  std::uint64_t sum = 0;
  std::error_code error, no_file;
  for (const fs::path& snapshot : snapshots) {
    for (fs::directory_iterator each(snapshot, error), end; each != end; each.increment(error)) {
      if (const std::uintmax_t size = each->file_size(no_file); !no_file) sum += size;
    }
  }
  return sum;
}

// Deletes snapshots from the end of the list until `bytes` are freed.
Result<void> free_room(const Backups& backups, std::vector<fs::path> snapshots,
                       std::uint64_t bytes) {
  for (; bytes > 0 && !snapshots.empty(); snapshots.pop_back()) {
    bytes -= std::min(bytes, size_of_snapshots({&snapshots.back(), 1}));
    telemetry::warn("backup_deleted_early", {{"path", snapshots.back().string()}});
    DUNLIN_TRY(delete_snapshot(backups, snapshots.back()));
  }
  return {};
}

}  // namespace

Result<void> Backups::prune() const {
  const auto lacking = [this](std::uint64_t margin) {
    return storage::room_lacking(data_dir, folder, free_min + margin, 0);
  };
  // If another program has taken even more, the snapshots would go in vain.
  if (lacking(kRecordingBytes) == 0 || list().empty() || lacking(0) > size_of_snapshots(list()))
    return {};
  DUNLIN_TRY(free_room(*this, dispensable(list()), lacking(kRecordingBytes)));
  // A small last backup is worth more than its room.
  if (size_of_snapshots(list()) < kRecordingBytes / 4) return {};
  DUNLIN_TRY(free_room(*this, list(), lacking(kRecordingBytes / 4)));
  if (!list().empty()) return {};
  return {Errc::storage_full, "new readings needed the room of the last backup"};
}

std::vector<fs::path> Backups::list() const {
  const std::string dated = prefix + R"(????-??-??)", with_losses = dated + "-losses-*[0-9]";
  std::vector<fs::path> found;
  std::error_code error, absent;
  for (fs::directory_iterator each(folder, error), end; each != end; each.increment(error)) {
    const std::string name = each->path().filename();
    if ((::fnmatch(dated.c_str(), name.c_str(), 0) == 0 ||
         ::fnmatch(with_losses.c_str(), name.c_str(), 0) == 0) &&
        fs::exists(each->path() / kLogFile, absent))
      found.push_back(each->path());
  }
  std::ranges::sort(found, std::greater<>());
  return found;
}

Result<void> Backups::save(const std::string& date, const std::stop_token& stop) const {
  std::vector<fs::path> all = list();
  std::string name = prefix + date;
  if (std::ranges::any_of(
          all, [&](const fs::path& each) { return each.filename().string().starts_with(name); }))
    return {};
  const fs::path unfinished = folder / (prefix + "unfinished");
  std::error_code error;
  fs::create_directory(folder, error);
  if (error) return {Errc::io, "cannot make " + folder.string() + ": " + error.message()};
  fs::remove_all(unfinished, error);
  const std::uint64_t lacking = storage::room_lacking(data_dir, folder, free_min + kRecordingBytes);
  if (lacking > size_of_snapshots(dispensable(all)))
    return {Errc::storage_full, folder.string() + " has no room for another backup"};
  DUNLIN_TRY(free_room(*this, dispensable(all), lacking));
  all = list();
  const Result<storage::KnownLosses> lost =
      storage::save_snapshot(data_dir, unfinished, series::snapshot_note(data_dir), stop);
  if (!lost.ok()) {
    fs::remove_all(unfinished, error);
    return lost.error();
  }
  if (lost->places > 0) name += std::string(kLosses) + std::to_string(lost->places);
  DUNLIN_TRY(storage::put_in_place(unfinished, folder / name));
  all.insert(all.begin(), folder / name);  // it is the newest, even if the clock has gone back
  const std::vector<fs::path> spare = dispensable(all);
  // Nobody knows which clock was wrong, so backups with later dates have places of their own.
  std::size_t earlier = 0, later = 0;
  for (const fs::path& each : all) {
    if ((each > all.front() ? later : earlier)++ >= keep && std::ranges::count(spare, each) > 0)
      DUNLIN_TRY(delete_snapshot(*this, each));
  }
  return {};
}

}  // namespace dunlin::gateway
