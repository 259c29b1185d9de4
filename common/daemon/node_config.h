#pragma once

#include <map>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "common/base/config/table.h"
#include "common/base/net/networks.h"
#include "common/base/telemetry/log.h"
#include "common/node/log_database.h"
#include "common/security/bundle.h"

namespace dunlin::daemon {

// Settings that agent and gateway share.
struct NodeConfig {
  std::string file;  // path of the main configuration file; "" if a gateway has none
  LogDatabaseOptions database;
  std::string configured_name;             // `name` of [node]; "" if it is not set
  std::optional<security::Bundle> bundle;  // credentials to install in the data directory
  std::string bundle_file;                 // path of the credentials bundle
  struct Files {
    std::string certificate, key, authority;
  };
  Files member_files;                   // paths of the installed credentials; "" if there are none
  std::string http_listen;              // address for plain HTTP; "" = no HTTP
  std::vector<std::string> http_hosts;  // names of this machine that HTTP requests may use
  // Whether clients on this machine may read, and write readings, over plain HTTP without
  // credentials. Nothing means: until the node has an account or a token.
  std::optional<bool> http_allow_loopback = {};
  bool http_anonymous_writes = false;    // they always may, and may change what an operator may
  Networks trusted_proxies = {};         // they name their clients, over HTTP and HTTPS
  std::string https_listen;              // address for HTTPS; "" = none
  std::string own_certificate, own_key;  // PEM files for HTTPS; "" = none
  std::string issuer;                    // the path of the authority's Unix socket; "" = none
  std::string follower;           // that socket on a further server, which then has no `issuer`
  security::Addresses addresses;  // those of the fleet at the time of loading
  std::string first_server;       // its https:// URL; "" on that server, and if there is none
  // Maps stream names to the fields whose latest values are exported at /metrics.
  std::map<std::string, std::vector<std::string>> http_readings;
  telemetry::Level log_level = telemetry::Level::info;
  telemetry::Format log_format = telemetry::Format::logfmt;
  // Triggered by a SIGHUP: `reloading` if the program stops in order to run again with a new
  // configuration, and `reload_refused` if that configuration is invalid.
  std::stop_token reloading, reload_refused;
};

// Parses [node] [broker] [group] [storage] [http] [https] [authority] [log] [[stream]] [[track]].
// Records errors in the config::Document of `root`; the result is valid only if there are none.
NodeConfig read_node_config(config::Table& root, Role role);

// Returns the configuration files that programs try without --config, in this order: the one in the
// working directory, and the one in /etc/dunlin.
std::vector<std::string> default_config_paths(Role role);

// Returns where a gateway keeps its data unless data_dir is set: /var/lib/dunlin-gateway for root,
// and else dunlin-gateway in $XDG_DATA_HOME or ~/.local/share. Returns "" for a user without a
// home.
std::string default_gateway_data_dir();

// Loads a configuration file with the overrides of the environment. The path "" stands for no file.
Result<config::Document> load_document(const std::string& path);

// Returns `untrusted` if another user could have put the relative `path` into the working
// directory. Programs call it for files that they find by themselves, because a configuration can
// start programs and send files. The error advises the user to name the file with `option`.
Result<void> check_found_file(const std::string& path, const std::string& option = "--config");

// Reads data_dir from a configuration file. Does not validate the other keys, which may refer to
// files and environment variables that only the service can access.
Result<std::string> data_dir_of(const std::string& path);

}  // namespace dunlin::daemon
