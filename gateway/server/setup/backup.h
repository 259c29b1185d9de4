#pragma once

#include "dunlin/role.h"
#include "gateway/server/authority/fleet_folder.h"
#include "gateway/server/setup/server.h"

// The backup of a gateway, which may be a server (docs/guides/operate.md). It is a folder with the
// layout of `dunlin server --dir`. These functions print for the user, and need the main thread.
namespace dunlin::server {

// Where the parts of a backup are on this machine.
struct Installation {
  static Installation of(const ServerPaths& paths);
  // Also finds the authority, if this gateway belongs to a server. `config_file` may be empty.
  static Installation of(const std::string& data_dir, const std::string& config_file);

  std::filesystem::path config;     // the main file; empty if the gateway has none
  std::filesystem::path gateway;    // the data directory
  std::filesystem::path backups;    // the default folder of the nightly backups
  std::filesystem::path authority;  // need not exist; empty if the folder of `config` is not ours
};

// Returns the folder of the nightly backups, or the error of reading the configuration.
Result<std::filesystem::path> nightly_folder(const Installation& of);

// Returns `storage_full` if a snapshot in `folder` would stop the node's recording. Assumes the
// defaults if it cannot read the configuration file `config`.
Result<void> check_room_for_backup(const std::string& config, const std::string& data_dir,
                                   const std::string& folder, Role role);

// Copies data, users, configuration and authority into a new or empty folder. The programs may be
// running. The folder "-" stands for a tar archive on standard output.
Result<void> back_up(const Installation& from, const std::string& folder);
// Does the reverse, and starts nothing. Returns `exists` rather than replace an authority or data.
// Takes later revocations from the nightly backups on this machine, as does restore_data().
Result<void> restore_backup(const ServerPaths& paths, const std::string& folder);

// Restores only a data directory, from the snapshot of an agent or from a backup's `gateway`.
// `config_file` may be empty.
Result<void> restore_data(const std::string& folder, const std::string& data_dir,
                          const std::string& config_file);
// Returns whether a data directory, or its copy, is a gateway's. Returns false if it is unreadable.
bool is_of_gateway(const std::string& data_dir);

// Calls Fleet::publish(), and returns its result. If the fleet's folder belongs to a server, also
// brings the revocations to its nightly backups, and prints a warning if that fails.
Result<void> spread_revocations(Fleet fleet);

// Runs `dunlin __backup`, which answers a gateway (common/daemon/backup_request.h). `arguments` are
// - nothing: one request on standard input, for the gateway of systemd;
// - DATA_DIR and CONFIG: the same for another gateway;
// - DIR: all requests on the socket run/backup.sock of `dunlin server --dir DIR`.
Result<void> serve_backups(const std::vector<std::string>& arguments);

}  // namespace dunlin::server
