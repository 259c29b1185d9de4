#include "gateway/server/setup/backup_credentials.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <map>
#include <nlohmann/json.hpp>

#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/fleet/restore_times.h"
#include "common/security/bundle.h"
#include "common/security/private_file.h"
#include "gateway/server/authority/fleet_folder.h"
#include "gateway/server/setup/backup_files.h"

namespace dunlin::server {

namespace {

namespace fs = std::filesystem;

constexpr std::size_t kCredentialBytesMax = 4 << 20, kAccessListBytesMax = 256 << 20;

// Reads a regular file, which a less trusted user may own. Returns "" if there is none, or a link,
// or a file of more than `bytes_max`.
Result<std::string> read_foreign_file(const fs::path& path,
                                      std::size_t bytes_max = kCredentialBytesMax) {
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  if (file.get() < 0 && (errno == ENOENT || errno == ELOOP)) return std::string();
  struct stat info{};
  if (file.get() < 0 || ::fstat(file.get(), &info) != 0) return os_error(path);
  const auto size = static_cast<std::size_t>(info.st_size);
  if (!S_ISREG(info.st_mode) || size > bytes_max) return std::string();
  std::string text(size, '\0');
  const ssize_t count = ::read(file.get(), text.data(), text.size());
  if (count < 0) return os_error(path);
  text.resize(static_cast<std::size_t>(count));
  return text;
}

// Returns the users of a file without their sessions; "" if the file is damaged.
std::string users_without_sessions(const std::string& text) {
  nlohmann::json file = parse_json(text);
  if (!file.contains("users") || !file["users"].is_array()) return "";
  for (nlohmann::json& user : file["users"]) {
    if (user.contains("sessions")) user["sessions"].clear();
  }
  return file.dump() + "\n";
}

// Returns the text that a backup should have of a file; "" if the file is missing or damaged.
Result<std::string> credentials_in(const fs::path& gateway, std::string_view name) {
  DUNLIN_ASSIGN(std::string text, read_foreign_file(gateway / name));
  if (name == kUsersFile) return users_without_sessions(text);
  const nlohmann::json file = parse_json(text);
  if (!file.is_object() || (name == kTokensFile && !file.contains("tokens"))) text.clear();
  return text;
}

Result<bool> is_same_gateway(const CredentialFolders& from, const CredentialFolders& to) {
  DUNLIN_ASSIGN(const std::string ours, read_foreign_file(security::key_file(from.gateway)));
  DUNLIN_ASSIGN(const std::string theirs, read_foreign_file(security::key_file(to.gateway)));
  return !ours.empty() && ours == theirs;
}

// The signed copy covers the other three files, so all four go together. Returns whether any of
// them has changed.
Result<bool> pass_gateway_files(const CredentialFolders& from, const CredentialFolders& to) {
  DUNLIN_ASSIGN(const bool same, is_same_gateway(from, to));
  bool changed = false;
  if (!same) return changed;
  for (const char* const name : {kTokensFile, kUsersFile, kChannelsFile, kSignedCredentialsFile}) {
    DUNLIN_ASSIGN(const std::string later, credentials_in(from.gateway, name));
    DUNLIN_ASSIGN(const std::string earlier, credentials_in(to.gateway, name));
    if (later.empty() || later == earlier) continue;
    // The first user has used up the code that creates an administrator.
    if (std::string_view(name) == kUsersFile) ::unlink((to.gateway / kSetupCodeFile).c_str());
    DUNLIN_TRY(write_gateway_file(to.gateway, name, later));
    changed = true;
  }
  return changed;
}

// The name of the complete new authority while the former one is being deleted.
fs::path later_authority(const fs::path& authority) {
  return authority.string() + ".later";
}

Result<void> finish_replacing(const fs::path& authority) {
  if (!is_present(later_authority(authority))) return {};
  std::error_code error;
  fs::remove_all(authority, error);
  if (!error) fs::rename(later_authority(authority), authority, error);
  if (error) return {Errc::io, "cannot replace " + authority.string() + ": " + error.message()};
  return sync_folder_of(authority);
}

Result<bool> replace_authority(const fs::path& from, const fs::path& to) {
  const Result<void> copied = copy_authority(from, later_authority(to));
  std::error_code ignored;
  fs::remove_all(later_authority(to).string() + ".unfinished", ignored);
  DUNLIN_TRY(copied);
  DUNLIN_TRY(finish_replacing(to));
  return true;
}

bool is_same_fleet(const fs::path& from, const fs::path& to) {
  if (from.empty() || to.empty() || is_first_server(from) != is_first_server(to)) return false;
  const Result<security::Certificate> ours = read_certificate(from / "authority.crt"),
                                      theirs = read_certificate(to / "authority.crt");
  return ours.ok() && theirs.ok() && ours->node() == theirs->node();
}

// Several machines may share a folder of backups. If a key is unreadable, passing the credentials
// reports that.
bool is_related(const CredentialFolders& from, const CredentialFolders& to) {
  return is_same_gateway(from, to).value_or(true) ||
         (is_first_server(from.authority) && is_same_fleet(from.authority, to.authority));
}

Result<std::map<NodeId, Revoke>> revocations_in(const fs::path& authority) {
  DUNLIN_ASSIGN(Fleet fleet, Fleet::open(authority));
  return fleet.revocations();
}

// A revocation may come with new keys and another list of servers, so the whole folder goes along.
// Returns whether `to` has lacked a revocation.
Result<bool> pass_authority(const CredentialFolders& from, const CredentialFolders& to) {
  if (!is_same_fleet(from.authority, to.authority)) return false;
  if (!is_first_server(from.authority)) {
    // A further server knows the revocations only as its broker's access list.
    DUNLIN_ASSIGN(const bool same, is_same_gateway(from, to));
    DUNLIN_ASSIGN(const std::string ours,
                  read_foreign_file(from.authority / "broker/acl", kAccessListBytesMax));
    DUNLIN_ASSIGN(const std::string theirs,
                  read_foreign_file(to.authority / "broker/acl", kAccessListBytesMax));
    if (!same || ours.empty() || ours == theirs) return false;
    return replace_authority(from.authority, to.authority);
  }
  const auto known = revocations_in(to.authority);  // the replacement also repairs a damaged one
  DUNLIN_ASSIGN(Fleet source, Fleet::open(from.authority));
  DUNLIN_ASSIGN(const auto revoked, source.revocations());
  const auto is_known = [&known](const auto& each) {
    const auto found = known->find(each.first);
    return found != known->end() && found->second == each.second;
  };
  if (known.ok() && std::ranges::all_of(revoked, is_known)) return false;
  return replace_authority(from.authority, to.authority);
}

// A failure of one part does not hold up the revocations of the other.
Result<bool> pass_credentials(const CredentialFolders& from, const CredentialFolders& to) {
  const Result<bool> files = pass_gateway_files(from, to);
  DUNLIN_ASSIGN(const bool authority, pass_authority(from, to));
  if (!files.ok()) return files.error();
  return *files || authority;
}

// A backup of 0.5.0 has only the time at which it began.
UtcMicros time_of_credentials(const fs::path& backup) {
  for (const fs::path& file :
       {backup / kCredentialsTimeFile, backup / "gateway" / fleet::kRestoreTimesFile}) {
    const Result<std::string> text = read_small_file(file);
    if (text.ok()) return number_from<UtcMicros>(*text).value_or(0);
  }
  return 0;
}

}  // namespace

CredentialFolders CredentialFolders::of_backup(const fs::path& backup) {
  const fs::path first = backup / "authority", later = later_authority(first);
  return {backup / "gateway", is_present(later) ? later : first};
}

Result<void> drop_sessions(const fs::path& gateway) {
  DUNLIN_ASSIGN(const std::string users, credentials_in(gateway, kUsersFile));
  if (users.empty()) return {};  // a damaged file admits nobody
  return write_gateway_file(gateway, kUsersFile, users);
}

Result<void> update_credentials(const CredentialFolders& machine, const fs::path& backup,
                                UtcMicros now) {
  if (!is_related(machine, CredentialFolders::of_backup(backup))) return {};
  // The time of the folder says when the readings were saved, so it must stay.
  std::error_code error;
  const fs::file_time_type saved = fs::last_write_time(backup, error);
  const Result<void> done = [&]() -> Result<void> {
    DUNLIN_TRY(finish_replacing(backup / "authority"));
    DUNLIN_TRY(pass_credentials(machine, CredentialFolders::of_backup(backup)));
    return security::write_private_file(backup / kCredentialsTimeFile, std::to_string(now));
  }();
  if (!error) fs::last_write_time(backup, saved, error);
  return done;
}

UtcMicros take_later_credentials(const fs::path& backup, const std::vector<fs::path>& others,
                                 const CredentialFolders& machine) {
  const UtcMicros restored = time_of_credentials(backup);
  std::multimap<UtcMicros, fs::path> later;
  for (const fs::path& each : others) {
    if (const UtcMicros copied = time_of_credentials(each); copied > restored)
      later.emplace(copied, each);
  }
  UtcMicros latest = restored;
  for (const auto& each : later) {
    const fs::path& other = each.second;
    if (!is_related(CredentialFolders::of_backup(other), machine)) continue;
    const Result<bool> passed = pass_credentials(CredentialFolders::of_backup(other), machine);
    if (!passed.ok()) {
      std::fprintf(stderr, "Warning: cannot take the later revocations from %s: %s.\n",
                   other.c_str(), passed.error().context.c_str());
      continue;
    }
    latest = each.first;
    if (*passed)
      std::printf("Took the later revocations, users, tokens and channels from %s.\n",
                  other.c_str());
  }
  return latest;
}

}  // namespace dunlin::server
