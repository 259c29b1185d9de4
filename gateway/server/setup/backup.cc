#include "gateway/server/setup/backup.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <grp.h>
#include <poll.h>
#include <pwd.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "common/base/data_files.h"
#include "common/base/os/background_thread.h"
#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/base/problems/problem.h"
#include "common/base/sha256.h"
#include "common/daemon/backup_request.h"
#include "common/daemon/node_config.h"
#include "common/fleet/restore_times.h"
#include "common/node/local_socket.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/security/private_file.h"
#include "common/series/retention.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/repair/backup.h"
#include "gateway/server/authority/fleet_folder.h"
#include "gateway/server/authority/local_server.h"
#include "gateway/server/setup/backup_credentials.h"
#include "gateway/server/setup/backup_files.h"
#include "gateway/server/setup/backup_folder.h"

namespace dunlin::server {

namespace {

namespace fs = std::filesystem;

// Returns the user of a gateway that has fewer rights than this process, or else kNoUser.
uid_t foreign_user(const fs::path& data_dir) {
  struct stat info{};
  return ::stat(data_dir.c_str(), &info) == 0 && info.st_uid != ::geteuid() && info.st_uid != 0
             ? info.st_uid
             : kNoUser;
}

// Many systems give each user a private group, and let that group write.
bool others_may_write(const fs::path& folder, const struct stat& info) {
  if ((info.st_mode & 022) != 020) return (info.st_mode & 022) != 0;
  const passwd* const owner = ::getpwuid(info.st_uid);
  return owner == nullptr || owner->pw_gid != info.st_gid ||
         ::lgetxattr(folder.c_str(), "system.posix_acl_access", nullptr, 0) >= 0;
}

// Returns whether `user` could redirect a path, or replace what root has put there.
bool can_redirect(uid_t user, fs::path path) {
  for (struct stat info{}; path.has_relative_path(); path = path.parent_path()) {
    if (::lstat(path.c_str(), &info) != 0) continue;
    const bool open = S_ISDIR(info.st_mode) && others_may_write(path, info);
    if (info.st_uid == user || (open && (info.st_mode & S_ISVTX) == 0)) return true;
  }
  return false;
}

Result<void> copy_settings(const fs::path& from, const fs::path& to, Omitted omitted = {}) {
  for (const char* const name :
       {"authority", "authority.unfinished", "authority.backup", "authority.later",
        "authority.later.unfinished", "gateway", "agent", "run", "offer", "backups", "lost+found",
        kCredentialsTimeFile})
    omitted.paths.push_back(from / name);
  std::error_code error;
  for (const auto& each : fs::directory_iterator(from, error))
    DUNLIN_TRY(copy_tree(each.path(), to / each.path().filename(), omitted));
  if (error) return {Errc::io, "cannot read " + from.string() + ": " + error.message()};
  return {};
}

Result<void> save_settings(const Installation& from, const fs::path& to) {
  if (from.config.empty()) return {};
  DUNLIN_ASSIGN(config::Document document, daemon::load_document(from.config));
  const fs::path beside = from.config.parent_path();
  const fs::path nightly = document.root().table("backup").path("folder");
  const Omitted omitted{{from.gateway, is_within(beside, nightly) ? "" : nightly, to},
                        foreign_user(from.gateway)};
  if (!from.authority.empty()) return copy_settings(beside, to, omitted);
  // The folder may have any other files, so take only the small ones that the settings name.
  std::error_code ignored;
  DUNLIN_TRY(copy_tree(fs::canonical(from.config, ignored), to / "gateway.toml"));
  for (const auto& [folder, name] : {std::pair(beside / "conf.d", "conf.d"),
                                     {fs::path(from.config).replace_extension("d"), "gateway.d"}}) {
    if (is_present(folder)) DUNLIN_TRY(copy_tree(folder, to / name));
  }
  for (const config::Document::Value& value : document.values()) {
    const fs::path file = (beside / value.text).lexically_normal();
    if (!is_within(file, beside) || is_within(file, from.gateway) ||
        fs::file_size(file, ignored) > 1 << 20)
      continue;
    const fs::path copy = to / file.lexically_relative(beside);
    fs::create_directories(copy.parent_path(), ignored);
    DUNLIN_TRY(copy_tree(file, copy));
  }
  return {};
}

// Returns a warning for each folder of a file sink within a data directory.
std::string omitted_files_note(const fs::path& data_dir) {
  std::string note;
  std::error_code error;
  for (fs::recursive_directory_iterator
           each(data_dir, fs::directory_options::skip_permission_denied, error),
       end;
       each != end; each.increment(error)) {
    if (!is_present(each->path() / ".dunlin")) continue;
    each.disable_recursion_pending();
    note += "Warning: the backup lacks the files of a sink in " +
            foreign_text(each->path().string(), 1000) +
            ".\nKeep your own copy of that folder, and put it back before a restored gateway "
            "starts.\nOtherwise the sink writes only the readings that the gateway still has.\n";
  }
  return note;
}

// A restore cannot read the rules of retention, because a backup has no tables.db.
std::string retention_note(const fs::path& data_dir) {
  const char* const unknown =
      "The backup's retention is unknown; run `dunlin retention list` at once.\n";
  if (std::error_code absent; fs::is_symlink(data_dir / kTablesFile, absent)) return unknown;
  const auto read = series::RetentionWatch(log_file_in(data_dir)).get();
  if (!read.ok()) return unknown;
  if ((*read)->rules.empty()) return "The backup has no rule of retention.\n";
  std::string note = "The gateway will delete readings by these rules of retention:\n";
  for (const series::RetentionRule& rule : (*read)->rules) {
    note += "  " + foreign_text(rule.streams, 128) +
            (rule.database.empty() ? "" : " in " + foreign_text(rule.database, 128)) + ": " +
            rule.keep.describe() + "\n";
  }
  return note;
}

Result<void> need_empty(const fs::path& folder) {
  std::error_code absent;
  for (const auto& each : fs::directory_iterator(folder, absent)) {
    if (each.path().filename() != "lost+found")
      return {Errc::exists, folder.string() + " is not empty; move its contents away"};
  }
  return {};
}

// Lets the gateway find the changes that devices have got since the backup.
Result<void> note_restore(const fs::path& gateway) {
  const Result<std::string> saved = read_small_file(gateway / fleet::kRestoreTimesFile);
  return write_gateway_file(gateway, fleet::kRestoreTimesFile,
                            (saved.ok() ? *saved : "0") + "\n" + std::to_string(utc_now()));
}

Result<void> write_setting(const fs::path& file, const std::string& key,
                           const nlohmann::json& value) {
  if (::mkdir(file.parent_path().c_str(), 0755) == 0) ::chmod(file.parent_path().c_str(), 0755);
  const std::string text = value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  DUNLIN_TRY(security::write_private_file(file, key + " = " + text + "\n"));
  return ::chmod(file.c_str(), 0644) == 0 ? Result<void>() : os_error(file);
}

// Makes the configuration name the restored data, which may have been elsewhere.
Result<void> adjust_data_dir(const ServerPaths& paths, const Installation& to) {
  const Result<std::string> named = daemon::data_dir_of(to.config);
  if (named.ok() && is_within(*named, to.gateway) && is_within(to.gateway, *named)) return {};
  return write_setting(
      is_present(to.config) ? paths.config / "gateway.d/zz-restored.toml" : to.config,
      "node.data_dir", paths.systemd ? to.gateway.string() : "gateway");
}

Result<std::string> name_of_gateway_in(const fs::path& data) {
  DUNLIN_ASSIGN(const std::string pem, read_small_file(security::key_file(data)));
  DUNLIN_ASSIGN(const auto key, security::NodeKey::from_pem(pem));
  DUNLIN_ASSIGN(auto db, storage::open_for_reading(data / kLogFile));
  return db.query_text("SELECT name FROM nodes WHERE node = x'" + key->node().to_string() + "'");
}

// A gateway without a certificate takes its machine's name, but rules and queries use the old one.
Result<void> keep_name(const ServerPaths& paths, const Installation& to, const fs::path& data) {
  Result<config::Document> document = daemon::load_document(to.config);
  if (!document.ok() || !document->root().table("node").text("name").empty() ||
      is_present(security::certificate_file(data)))
    return {};
  const Result<std::string> name = name_of_gateway_in(data);
  if (!name.ok() || *name == hosts_of_this_machine().front() || name->find('$') != name->npos)
    return {};
  std::printf("The gateway keeps its name %s.\n", foreign_text(*name).c_str());
  return write_setting(paths.config / "gateway.d/name.toml", "node.name", *name);
}

// The group `dunlin` may have had another id on the old machine.
void restore_group(const fs::path& settings) {
  const ::group* const dunlin = ::getgrnam("dunlin");
  std::error_code error;
  for (fs::recursive_directory_iterator each(settings, error), end; each != end;
       each.increment(error)) {
    struct stat info{};
    if (dunlin != nullptr && ::lstat(each->path().c_str(), &info) == 0 && info.st_gid != 0 &&
        ::lchown(each->path().c_str(), kNoUser, dunlin->gr_gid) != 0)
      return;
  }
}

// Returns the newest of the nightly backups in a folder, or that folder if it has none.
Result<fs::path> newest_backup_in(const fs::path& folder) {
  constexpr std::size_t kPrefixSize = sizeof "dunlin-01234567";
  std::set<std::string> names;
  std::error_code ignored;
  for (const auto& each : fs::directory_iterator(folder, ignored)) {
    const std::string name = each.path().filename();
    if (::fnmatch("dunlin-*-[0-9]*-[0-9]*-[0-9]*", name.c_str(), 0) == 0 &&
        foreign_user(each.path()) == foreign_user(folder) && !each.is_symlink(ignored))
      names.insert(name);
  }
  if (names.empty()) return folder;
  std::map<std::string, std::string> of_machines;
  for (const std::string& name : names) of_machines[name.substr(0, kPrefixSize)] = name;
  if (of_machines.size() > 1) {
    std::string text = folder.string() + " has backups of several machines; name one of these:";
    for (const auto& [prefix, name] : of_machines) text += "\n  " + (folder / name).string();
    return {Errc::invalid_argument, text};
  }
  std::printf("The newest backup there is %s.\n", names.rbegin()->c_str());
  return folder / *names.rbegin();
}

// Returns this user's nightly backups in a folder. They may be of several gateways.
std::vector<fs::path> backups_in(const fs::path& folder) {
  return BackupFolder{{}, folder, "dunlin-*-", 0, {}}.list();
}

// Gives a restored machine the revocations that have reached its nightly backups, or the neighbours
// of the restored one. Returns the time up to which it now has them.
UtcMicros take_later_revocations(const fs::path& backup, const Installation& to) {
  std::error_code error;
  std::set<fs::path> folders;
  for (const fs::path& each : {fs::canonical(backup, error).parent_path(), to.backups,
                               nightly_folder(to).value_or(fs::path())})
    folders.insert(fs::canonical(each, error));
  std::vector<fs::path> others;
  for (const fs::path& folder : folders) {
    if (foreign_user(folder) == kNoUser && !can_redirect(kNoUser, folder))
      std::ranges::copy(backups_in(folder), std::back_inserter(others));
  }
  return take_later_credentials(backup, others, {to.gateway, to.authority});
}

Result<void> restore_log(const fs::path& folder, const fs::path& data_dir) {
  DUNLIN_ASSIGN(const bool sound, storage::restore_snapshot(folder, data_dir));
  if (!sound)
    std::puts("The backup is damaged. The program will repair it; then see `dunlin fleet gaps`.");
  return is_of_gateway(folder) ? note_restore(data_dir) : Result<void>();
}

// `dunlin server --admit-gateway` may have revoked the key of the backup's gateway. A server cannot
// start with that key, but a new one keeps the readings.
Result<void> drop_revoked_key(Fleet& restored, const fs::path& data) {
  DUNLIN_ASSIGN(const auto revoked, restored.revocations());
  const Result<std::string> pem = read_small_file(security::key_file(data));
  const auto key = security::NodeKey::from_pem(pem.value_or(""));
  if (!key.ok() || !revoked.contains((*key)->node())) return {};
  for (const std::string& file : {security::certificate_file(data), security::key_file(data)}) {
    if (::unlink(file.c_str()) != 0 && errno != ENOENT) return os_error(file);
  }
  std::puts("The key of the backup's gateway is revoked, so `dunlin server` will offer a new one.");
  return {};
}

Result<void> restore_folder(const ServerPaths& paths, const fs::path& folder) {
  Installation to = Installation::of(paths);
  if (!paths.systemd) to.gateway = paths.gateway;
  const CredentialFolders saved = CredentialFolders::of_backup(folder);
  const fs::path& data = saved.gateway;
  const bool has_authority = is_present(saved.authority / "authority.crt");
  if (!is_present(data / kLogFile) ||
      (!has_authority && is_present(folder / "gateway.d/00-server.toml")))
    return {Errc::not_found, folder.string() + " is no complete backup: " + last_os_error()};
  DUNLIN_TRY(need_empty(to.authority));
  DUNLIN_TRY(need_empty(to.gateway));
  std::error_code ignored;
  fs::create_directories(paths.config, ignored);
  UtcMicros credentials_at = 0;
  const Result<void> copied = [&]() -> Result<void> {
    DUNLIN_TRY(restore_log(data, to.gateway));
    DUNLIN_TRY(copy_settings(folder, paths.config));
    if (paths.systemd) restore_group(paths.config);
    DUNLIN_TRY(adjust_data_dir(paths, to));
    if (has_authority) DUNLIN_TRY(copy_authority(saved.authority, to.authority));
    credentials_at = take_later_revocations(folder, to);
    if (!has_authority) return keep_name(paths, to, data);
    if (!is_first_server(to.authority)) return {};
    DUNLIN_ASSIGN(Fleet fleet, Fleet::open(to.authority));
    DUNLIN_TRY(drop_revoked_key(fleet, to.gateway));
    DUNLIN_TRY(fleet.begin_recovery());
    if (!Fleet::is_recovering(to.authority)) return {};
    return write_gateway_file(to.gateway, kRecoveringFile, "");
  }();
  if (!copied.ok()) {
    fs::remove_all(to.authority.string() + ".unfinished", ignored);
    for (const auto& each : fs::directory_iterator(to.gateway, ignored)) {
      if (each.path().filename() != "lost+found") fs::remove_all(each.path(), ignored);
    }
    return copied;
  }
  const std::string start =
      is_present(to.authority / "server")
          ? "dunlin server" + (paths.systemd ? "" : " --dir " + paths.config.string())
      : paths.systemd ? "systemctl enable --now dunlin-gateway"
      : is_present(to.gateway / kPeerFile)
          ? "dunlin-gateway peer " + paths.config.string() + " --key FILE"
          : "dunlin-gateway run --config " + to.config.string();
  std::printf(
      "Restored the backup. Start it with `%s`.\n"
      "Revoked members, users, passwords and access tokens are as of %s.\n"
      "Repeat every later change of them, unless a further server has it.\n"
      "Grants of tables and the labels of devices are the backup's; remove again what you have\n"
      "removed since, unless another gateway has those changes.\n"
      "All join tokens and sessions have ended.\n"
      "The configuration is the backup's, with its sinks, `max_age` and `max_bytes`.\n%s",
      start.c_str(), utc_second_text(credentials_at).c_str(),
      storage::restore_warning(data).c_str());
  return {};
}

// Fills an empty folder. Returns in how many places damage had destroyed readings.
Result<std::uint64_t> write_backup(const Installation& from, const fs::path& folder) {
  struct stat info{};
  ::chmod(folder.c_str(), 0700);
  if (::stat(folder.c_str(), &info) != 0) return os_error(folder);
  if ((info.st_mode & 077) != 0)
    return {Errc::untrusted, "other users could read the keys in " + folder.string() +
                                 "; mount its disk with umask=077, or choose another"};
  // The data gets its name last, which marks the backup as complete.
  const fs::path data = folder / "gateway.unfinished";
  const std::string began = std::to_string(utc_now()), sinks = omitted_files_note(from.gateway);
  DUNLIN_ASSIGN(const auto lost,
                storage::save_snapshot(from.gateway, data, retention_note(from.gateway) + sinks));
  std::fputs(sinks.c_str(), stderr);
  if (lost.places > 0)
    std::fputs("Damage has cost readings; see `dunlin fleet gaps`. Keep your older backups.\n",
               stderr);
  DUNLIN_TRY(security::write_private_file(data / fleet::kRestoreTimesFile, began));
  DUNLIN_TRY(security::write_private_file(folder / kCredentialsTimeFile, began));
  DUNLIN_TRY(drop_sessions(data));
  DUNLIN_TRY(save_settings(from, folder));
  // The authority comes last, so that it knows all that the gateway has heard from it.
  if (!from.authority.empty() && is_first_server(from.authority)) {
    DUNLIN_ASSIGN(const Fleet locked, Fleet::open(from.authority));
    DUNLIN_TRY(copy_authority(from.authority, folder / "authority"));
  } else if (!from.authority.empty() && is_present(from.authority / "authority.crt")) {
    DUNLIN_TRY(copy_authority(from.authority, folder / "authority"));
  } else if (is_present(folder / "gateway.d/00-server.toml")) {
    return {Errc::not_found, "this gateway belongs to a server, whose authority is missing"};
  }
  DUNLIN_TRY(storage::put_in_place(data, folder / "gateway"));
  return lost.places;
}

Result<void> save_backup(const Installation& from, const fs::path& folder) {
  DUNLIN_TRY(need_empty(folder));
  DUNLIN_TRY(check_room_for_backup(from.config, from.gateway, folder, Role::gateway));
  std::error_code ignored;
  fs::create_directories(folder, ignored);
  DUNLIN_TRY(write_backup(from, folder));
  return {};
}

Result<void> run_tar(std::vector<std::string> command) {
  DUNLIN_ASSIGN(const pid_t tar,
                spawn({std::move(command), {}, STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}));
  int status = 0;
  if (::waitpid(tar, &status, 0) == tar && status == 0) return {};
  return {Errc::io, "tar has failed, so the backup is incomplete"};
}

// Waits for other backups of a gateway, and keeps further ones out while the result lives.
FileDescriptor lock_backups(const Installation& of) {
  FileDescriptor lock(::open(of.gateway.c_str(), O_RDONLY | O_CLOEXEC));
  ::flock(lock.get(), LOCK_EX);
  return lock;
}

std::uint64_t free_min_of(config::Document& document, Role role) {
  return daemon::read_node_config(document.root(), role).database.disk_free_min;
}

// Makes the folder, and returns its real path. Returns `untrusted` unless it is safe from `user`.
Result<fs::path> safe_folder(const fs::path& folder, uid_t user) {
  const Error unsafe{Errc::untrusted, "users other than root may change " + folder.string() +
                                          " or a folder above it"};
  if (user != kNoUser && can_redirect(user, folder.parent_path())) return unsafe;
  if (::mkdir(folder.c_str(), 0700) != 0 && errno != EEXIST) return os_error(folder);
  struct stat info{};
  if (::lstat(folder.c_str(), &info) != 0) return os_error(folder);
  if (user == kNoUser) return folder;
  // In a shared folder, the sticky bit keeps other writers from replacing the backups.
  if (S_ISDIR(info.st_mode) && (info.st_uid == user || (info.st_mode & 022) != 0)) {
    const bool taken = info.st_uid == user && ::lchown(folder.c_str(), 0, info.st_gid) == 0;
    ::chmod(folder.c_str(), (info.st_mode & 0777) | S_ISVTX | (taken ? 070 : 0));
  }
  std::error_code error;
  const fs::path real = fs::canonical(folder, error);
  if (error || can_redirect(user, folder) || can_redirect(user, real)) return unsafe;
  return real;
}

// The default folder of a server is as safe as its authority.
Result<fs::path> default_folder(const Installation& of) {
  return safe_folder(of.backups, of.authority.empty() ? foreign_user(of.gateway) : kNoUser);
}

// Machines from one image have equal machine ids and paths, and may share the folder. So all
// gateways of a fleet but the first server's add their node id. A gateway that forges its id only
// begins a new series of backups.
std::string prefix_of_backups(const Installation& of) {
  const Result<std::string> machine = read_small_file("/etc/machine-id");
  std::string identity = (machine.ok() ? *machine : "") + of.gateway.string();
  if (const auto server = LocalServer::read(of.authority); server.ok() && server->is_further()) {
    identity += server->gateway.to_string();
  } else if (of.authority.empty() || !is_present(of.authority / "authority.crt")) {
    if (const auto member = security::load_membership(of.gateway); member.ok() && *member)
      identity += (*member)->certificate.node().to_string();
  }
  return "dunlin-" + to_hex(sha256(as_bytes(identity))).substr(0, 8) + "-";
}

// Returns the folder that [backup] names, or the default one if the gateway could change that.
fs::path wanted_folder(const Installation& from, fs::path named) {
  if (named.empty() || (foreign_user(from.gateway) != kNoUser && is_within(named, from.gateway)))
    named = from.backups;
  std::error_code ignored;
  return (fs::absolute(named, ignored) / "").lexically_normal().parent_path();
}

// Tries all backups in a folder, and returns the last error.
Result<void> update_backups_in(const Installation& of, const fs::path& folder) {
  // This lock is not that of lock_backups(), so that a revocation waits for no running backup.
  const FileDescriptor lock(::open(folder.c_str(), O_RDONLY | O_CLOEXEC));
  ::flock(lock.get(), LOCK_EX);
  const UtcMicros now = utc_now();
  Result<void> outcome;
  for (const fs::path& each : backups_in(folder)) {
    const Result<void> done = update_credentials({of.gateway, of.authority}, each, now);
    if (!done.ok() && is_present(each)) outcome = done;  // a running backup deletes old ones
  }
  return outcome;
}

// The default folder may have backups even if the configuration names another one.
Result<void> update_backups(const Installation& of) {
  const Result<fs::path> named = nightly_folder(of);
  Result<void> outcome = named.ok() ? Result<void>() : Result<void>(named.error());
  const fs::path standard = wanted_folder(of, {});
  for (const fs::path& each : std::set<fs::path>{standard, named.value_or(standard)}) {
    if (!is_present(each)) continue;
    const Result<fs::path> folder =
        each == standard ? default_folder(of) : safe_folder(each, foreign_user(of.gateway));
    if (!folder.ok() && folder.error().code == Errc::untrusted) continue;  // we save nothing there
    const Result<void> done =
        folder.ok() ? update_backups_in(of, *folder) : Result<void>(folder.error());
    if (!done.ok()) outcome = done;
  }
  return outcome;
}

// Does nothing unless the authority in `folder` belongs to a server.
Result<void> update_backups_of_fleet(const std::string& folder) {
  std::error_code unknown;
  const fs::path authority = fs::canonical(folder, unknown);
  const bool of_dir =
      authority.filename() == "authority" && is_present(authority.parent_path() / "gateway.toml");
  const Result<ServerPaths> paths = ServerPaths::of(of_dir ? authority.parent_path().string() : "");
  if (!paths.ok() || !fs::equivalent(paths->authority, authority, unknown)) return {};
  return update_backups(Installation::of(*paths));
}

// Nothing that the gateway can write decides the folder or the number of backups.
Result<void> fulfil(const Installation& from, daemon::BackupRequest request, nlohmann::json& out) {
  if (request == daemon::BackupRequest::credentials) return update_backups(from);
  lower_priority(::getpid(), kBackgroundNiceness);
  DUNLIN_ASSIGN(config::Document document, daemon::load_document(from.config));
  config::Table table = document.root().table("backup");
  const uid_t user = foreign_user(from.gateway);
  fs::path named = table.path("folder");
  if (named.string().find("${") != std::string::npos)
    return {Errc::config, "the folder of [backup] uses a variable that root does not have"};
  named = wanted_folder(from, named);
  if (request == daemon::BackupRequest::prune && !is_present(named)) return {};
  const Result<fs::path> wanted =
      named == from.backups ? default_folder(from) : safe_folder(named, user);
  const bool unsafe = !wanted.ok() && wanted.error().code == Errc::untrusted;
  DUNLIN_ASSIGN(const fs::path folder, unsafe ? default_folder(from) : wanted);
  out["folder"] = folder;
  const BackupFolder backups{from.gateway,
                             folder,
                             prefix_of_backups(from),
                             static_cast<std::size_t>(table.integer("keep", 7, 1, 10'000)),
                             std::bind_front(write_backup, from),
                             free_min_of(document, Role::gateway)};
  const FileDescriptor lock = lock_backups(from);
  Result<void> done = backups.prune();
  if (done.ok() && request != daemon::BackupRequest::prune)
    done = backups.save(daemon::backup_date(), request == daemon::BackupRequest::now);
  // A revocation may have come while the backup was running.
  if (done.ok() && request != daemon::BackupRequest::prune) done = update_backups(from);
  for (const fs::path& each : backups.list()) {
    if (struct stat info{}; ::stat(each.c_str(), &info) == 0)
      out["saved"] = std::max(out["saved"].get<std::int64_t>(), std::int64_t{info.st_mtime});
  }
  if (!done.ok() || !unsafe) return done;
  return {Errc::untrusted, wanted.error().context + ", so the backups go to " + folder.string()};
}

void answer_request(const Installation& from, int client) {
  daemon::BackupRequest request{};
  pollfd readable{client, POLLIN, 0};
  if (::poll(&readable, 1, 60'000) != 1 || ::read(client, &request, 1) != 1) return;
  if ((readable.revents & POLLHUP) != 0) return;  // the gateway has ended
  nlohmann::json out{{"saved", 0}};
  if (const Result<void> done = fulfil(from, request, out); !done.ok())
    out["error"] = done.error().context;
  const std::string text = out.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  (void)::send(client, text.data(), text.size(), MSG_NOSIGNAL);
}

// Gives each request a process, as systemd does, so that a revocation waits for no running backup.
Result<void> answer_requests(const ServerPaths& paths) {
  constexpr int kRunningMax = 4;
  DUNLIN_ASSIGN(const auto socket,
                node::LocalSocket::listen(paths.run, "backup.sock", SOCK_STREAM));
  ::chmod((paths.run / "backup.sock").c_str(), 0666);  // the folder admits only the gateway
  pollfd readable{socket.fd(), POLLIN, 0};
  for (int running = 0;;) {
    while (::waitpid(-1, nullptr, running < kRunningMax ? WNOHANG : 0) > 0) running -= 1;
    if (::poll(&readable, 1, running > 0 ? 1000 : -1) != 1) continue;
    const FileDescriptor client = socket.accept();
    if (client.get() < 0) continue;
    const pid_t child = ::fork();  // this process has one thread
    if (child > 0) running += 1;
    if (child != 0) continue;
    ::prctl(PR_SET_PDEATHSIG, static_cast<unsigned long>(SIGKILL));
    answer_request(Installation::of(paths), client.get());
    ::_exit(0);
  }
}

}  // namespace

Installation Installation::of(const ServerPaths& paths) {
  const fs::path config = paths.config / "gateway.toml";
  const Result<std::string> named = daemon::data_dir_of(config);
  return {config, named.ok() ? fs::path(*named) : paths.gateway,
          paths.systemd ? "/var/lib/dunlin-backups" : paths.config / "backups", paths.authority};
}

Installation Installation::of(const std::string& data_dir, const std::string& config_file) {
  std::error_code none;
  const fs::path config = fs::absolute(config_file, none).lexically_normal();
  const bool of_dir = is_present(config.parent_path() / "authority/authority.crt");
  const Result<ServerPaths> paths = ServerPaths::of(of_dir ? config.parent_path() : "");
  if (paths.ok() && config == paths->config / "gateway.toml") return of(*paths);
  const fs::path data = fs::absolute(data_dir, none);
  return {config, data, data / "backups", {}};
}

Result<fs::path> nightly_folder(const Installation& of) {
  DUNLIN_ASSIGN(config::Document document, daemon::load_document(of.config));
  return wanted_folder(of, document.root().table("backup").path("folder"));
}

Result<void> check_room_for_backup(const std::string& config, const std::string& data_dir,
                                   const std::string& folder, Role role) {
  auto document = daemon::load_document(config);
  if (!document.ok()) document = config::Document::parse("", "defaults", {});
  const std::uint64_t lacking =
      storage::room_lacking(data_dir, folder, free_min_of(*document, role) / 8 * 9);
  if (lacking == 0) return {};
  return {Errc::storage_full, folder + " needs " + std::to_string((lacking >> 20) + 1) +
                                  " MiB more for a backup; make room, or choose another disk"};
}

Result<void> back_up(const Installation& from, const std::string& folder) {
  std::error_code ignored;
  if (folder == "-") {
    DUNLIN_ASSIGN(const fs::path room, default_folder(from));
    const fs::path stage = room / "archive-unfinished";
    const FileDescriptor lock = lock_backups(from);
    fs::remove_all(stage, ignored);
    Result<void> printed = save_backup(from, stage);
    if (printed.ok()) printed = run_tar({"tar", "-cf", "-", "-C", stage, "."});
    fs::remove_all(stage, ignored);
    return printed;
  }
  const fs::path to = fs::weakly_canonical(fs::absolute(folder), ignored);
  const bool apart = foreign_user(from.gateway) != kNoUser;
  for (const fs::path& each : {from.authority.empty() ? "" : from.config.parent_path(),
                               from.authority, apart ? from.gateway : ""}) {
    if (!each.empty() && is_within(to, fs::weakly_canonical(each, ignored)))
      return {Errc::invalid_argument, "name a folder outside of " + each.string()};
  }
  // Check again after making the folder, because the gateway's user may have been faster.
  const auto is_in_reach = [&] { return apart && can_redirect(foreign_user(from.gateway), to); };
  if (!is_in_reach()) fs::create_directories(to, ignored);
  if (is_in_reach())
    return {Errc::untrusted, "other users may change " + to.string() +
                                 " or a folder above it; choose another folder"};
  DUNLIN_TRY(save_backup(from, to));
  std::printf("Saved a backup in %s, and verified it. It contains secret keys and passwords.\n",
              folder.c_str());
  return {};
}

Result<void> restore_data(const std::string& folder, const std::string& data_dir,
                          const std::string& config_file) {
  DUNLIN_TRY(restore_log(folder, data_dir));
  if (!is_of_gateway(folder)) return {};
  Installation to = Installation::of(data_dir, config_file);
  to.gateway = data_dir;
  to.authority.clear();  // it stays as it is, and may be running
  std::error_code ignored;
  take_later_revocations(fs::canonical(folder, ignored).parent_path(), to);
  return {};
}

Result<void> spread_revocations(Fleet fleet) {
  const std::string folder = fleet.folder();
  // The temporary Fleet ends with this statement, so its lock is free even after an early error.
  Result<void> published = Fleet(std::move(fleet)).publish();
  if (const Result<void> updated = update_backups_of_fleet(folder); !updated.ok())
    std::fprintf(stderr,
                 "Warning: the revocation has not reached the nightly backups: %s.\n"
                 "Run `dunlin fleet publish` to try again.\n",
                 updated.error().context.c_str());
  return published;
}

bool is_of_gateway(const std::string& data_dir) {
  auto db = storage::Connection::open(log_file_in(data_dir), SQLITE_OPEN_READONLY);
  const Result<bool> found = db.ok() ? storage::has_history(*db) : db.error();
  return found.ok() && *found;
}

Result<void> restore_backup(const ServerPaths& paths, const std::string& folder) {
  if (folder != "-") {
    DUNLIN_ASSIGN(const fs::path newest, newest_backup_in(folder));
    return restore_folder(paths, newest);
  }
  const fs::path stage = paths.authority.string() + ".backup";
  std::error_code ignored;
  fs::remove_all(stage, ignored);
  fs::create_directories(stage.parent_path(), ignored);
  if (::mkdir(stage.c_str(), 0700) != 0) return os_error(stage);
  Result<void> done = run_tar({"tar", "-xf", "-", "--no-overwrite-dir", "-C", stage});
  if (done.ok()) done = restore_folder(paths, stage);
  fs::remove_all(stage, ignored);
  return done;
}

Result<void> serve_backups(const std::vector<std::string>& arguments) {
  if (arguments.size() == 2) {
    ::prctl(PR_SET_PDEATHSIG, static_cast<unsigned long>(SIGKILL));
    answer_request(Installation::of(arguments[0], arguments[1]), STDIN_FILENO);
    return {};
  }
  DUNLIN_ASSIGN(const ServerPaths paths, ServerPaths::of(arguments.empty() ? "" : arguments[0]));
  if (!paths.systemd) return answer_requests(paths);
  answer_request(Installation::of(paths), STDIN_FILENO);
  return {};
}

}  // namespace dunlin::server
