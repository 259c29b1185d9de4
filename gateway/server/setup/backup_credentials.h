#pragma once

#include <filesystem>
#include <vector>

#include "common/base/time/time.h"
#include "dunlin/result.h"

// Keeps a restore from undoing a revocation (docs/internals/servers.md, "Credentials in backups").
namespace dunlin::server {

// A file in each backup. It says when the credentials were copied, in microseconds since 1970.
inline constexpr char kCredentialsTimeFile[] = "credentials.time";

// The folders with the credentials of a machine or of a backup.
struct CredentialFolders {
  // Finds the complete authority even if a crash has interrupted update_credentials().
  static CredentialFolders of_backup(const std::filesystem::path& backup);

  std::filesystem::path gateway;    // has the users, tokens and channels
  std::filesystem::path authority;  // has the revocations; may be empty or missing
};

// Ends all sessions in the copy of a data directory.
Result<void> drop_sessions(const std::filesystem::path& gateway);

// Gives a backup the credentials of the machine, as of `now`. Takes only those of the same gateway
// or fleet, and no damaged file. The result is durable, and a crash leaves a usable backup. Waits
// for the lock of the machine's Fleet. The caller must keep other updates of the backup out.
Result<void> update_credentials(const CredentialFolders& machine,
                                const std::filesystem::path& backup, UtcMicros now);

// Gives a stopped machine, which was restored from `backup`, the credentials of those `others` that
// are later. Prints what the user must know. A damaged one of them only causes a warning.
// Returns the time as of which the machine has the credentials.
UtcMicros take_later_credentials(const std::filesystem::path& backup,
                                 const std::vector<std::filesystem::path>& others,
                                 const CredentialFolders& machine);

}  // namespace dunlin::server
