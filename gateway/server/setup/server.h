#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "dunlin/result.h"

// A fleet's server: its authority, its broker and a gateway on one machine
// (docs/guides/first-fleet.md). These functions print for the user, and need the main thread.
namespace dunlin::server {

// The absolute paths of a server.
struct ServerPaths {
  // Returns the paths within `dir`. If `dir` is empty, returns those of the systemd units, or
  // `invalid_argument` without root or systemd.
  static Result<ServerPaths> of(const std::string& dir);

  bool systemd = false;
  std::filesystem::path config;     // the folder with gateway.toml
  std::filesystem::path authority;  // the fleet's folder
  std::filesystem::path gateway;    // the data directory
  std::filesystem::path run;        // the folder with the authority's socket
};

// An empty or zero value keeps what the server has, or else takes the default.
struct ServerOptions {
  std::vector<std::string> hosts;
  std::string fleet;
  std::uint16_t broker_port = 0, https_port = 0;
  std::optional<std::uint16_t> public_port;  // of a proxy in front of both; 0: there is none
  std::string join_token;                    // makes this a further server of that fleet
  std::string admitted_gateway;  // the id of a key that may become the gateway of an existing fleet
};

// Sets up whatever is missing, and starts the three programs. The first start prints a join token.
// With systemd it then returns; otherwise it supervises them until SIGTERM or SIGINT. Repeat it
// after any error.
Result<void> run_server(const ServerPaths& paths, ServerOptions options);

// Copies the packages and archives for devices from the `given` files and folders into the server's
// offer (common/base/offer.h). Each replaces its other versions. Ignores all other files. The
// server may be running. Lines that were printed for another offer stop working.
Result<void> offer_files(const ServerPaths& paths, const std::vector<std::string>& given);

// What the journal of the last hour says about AppArmor and our broker, as sentences.
struct AppArmorDenial {
  std::string cause, advice;
};
// Returns nothing if there is no denial, or if the user may not read the kernel's messages.
std::optional<AppArmorDenial> latest_apparmor_denial();

}  // namespace dunlin::server
