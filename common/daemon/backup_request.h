#pragma once

#include <ctime>
#include <string>

#include "common/base/time/time.h"
#include "common/base/time/wall_clock.h"

// How a gateway asks `dunlin __backup` for a backup. That program may run as root, so the request
// is a single byte on a stream socket. The answer is a JSON object with the texts `folder` and
// `error`, and `saved`, the time of the newest backup in seconds or 0.
namespace dunlin::daemon {

enum class BackupRequest : char {
  nightly = 'n',      // saves a backup unless this date has one
  now = 'b',          // saves a backup, which replaces that of this date
  prune = 'p',        // only deletes backups whose room the gateway needs; the two above do so, too
  credentials = 'c',  // only gives all backups the present revocations, users and tokens
};

// Names the socket of the program. Without this variable, the gateway starts the program itself.
inline constexpr char kBackupSocketVariable[] = "DUNLIN_BACKUP_SOCKET";

// Backups leave this much above min_free_bytes, so that they never cause the warning `disk_low`.
inline constexpr std::uint64_t kRecordingBytes = 160 << 20;

// Returns a local date such as "2027-01-31", where a day begins at 03:00.
inline std::string backup_date() {
  const std::time_t now = std::time(nullptr);
  std::tm local{};
  ::localtime_r(&now, &local);
  const UtcMicros shift = (UtcMicros{local.tm_gmtoff} - 3 * 3600) * 1'000'000;
  return utc_second_text(utc_now() + shift).substr(0, 10);
}

}  // namespace dunlin::daemon
