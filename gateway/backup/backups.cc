#include "gateway/backup/backups.h"

#include <fnmatch.h>

#include <algorithm>

#include "common/base/data_files.h"
#include "common/series/snapshot_note.h"
#include "common/storage/backup.h"

namespace dunlin::gateway {

namespace fs = std::filesystem;

namespace {

constexpr std::string_view kLosses = "-losses-";

// Returns in how many places a snapshot lacks readings, which the end of its name says.
unsigned long losses_of(const fs::path& snapshot) {
  const std::string name = snapshot.filename();
  const std::size_t at = name.rfind(kLosses);
  return at == std::string::npos ? 0 : std::strtoul(&name[at + kLosses.size()], nullptr, 10);
}

}  // namespace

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
  // The folder may be on the gateway's own disk, which must not fill up.
  const std::uintmax_t room = fs::space(folder, error).available;
  if (error) return {Errc::io, "cannot use " + folder.string() + ": " + error.message()};
  if (const std::uintmax_t size = fs::file_size(data_dir / kLogFile, error);
      !error && room < size + size / 4)
    return {Errc::storage_full, folder.string() + " has no room for another backup"};
  const Result<storage::KnownLosses> lost =
      storage::save_snapshot(data_dir, unfinished, query::snapshot_note(data_dir), stop);
  if (!lost.ok()) {
    fs::remove_all(unfinished, error);
    return lost.error();
  }
  if (lost->places > 0) name += std::string(kLosses) + std::to_string(lost->places);
  DUNLIN_TRY(storage::put_in_place(unfinished, folder / name));
  all.insert(all.begin(), folder / name);  // it is the newest, even if the clock has gone back
  const auto good = std::ranges::find(all, 0UL, losses_of);
  const auto better = std::ranges::find_if(
      all, [&](const fs::path& each) { return losses_of(each) < lost->places; });
  // Nobody knows which clock was wrong, so backups with later dates have places of their own.
  std::size_t earlier = 0, later = 0;
  for (auto each = all.begin(); each != all.end(); ++each) {
    if ((*each > all.front() ? later : earlier)++ < keep || each == good || each == better)
      continue;
    fs::rename(*each, unfinished, error);  // so that a crash leaves no part of a snapshot
    if (!error) fs::remove_all(unfinished, error);
    if (error) return {Errc::io, "cannot delete " + each->string() + ": " + error.message()};
  }
  return {};
}

}  // namespace dunlin::gateway
