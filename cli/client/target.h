#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "dunlin/result.h"
#include "dunlin/role.h"

namespace dunlin::cli {

// The agent or gateway that a command works on. It has either a URL or a data directory.
struct Target {
  std::string url = {};          // http://HOST:PORT or https://HOST:PORT, perhaps with a path
  std::string credentials = {};  // for HTTPS: the bundle of a reader, or the folder of the fleet
  std::string data_dir = {};
  std::string config = {};  // the configuration file of a local node, if it is known
  // `dunlin login` sets these two, which replace `credentials`. `pin` is the fingerprint of the
  // server's key, or "" to trust the system's authorities.
  std::optional<std::string> pin = {};
  std::string session = {};

  // Returns whether this process may open the node's files.
  bool has_files() const;
  // Returns the path of a local node's socket.
  std::string socket() const;
  // Returns the URL, or a text such as "the node in /var/lib/dunlin-agent".
  std::string describe() const;
};

// The options with which a user names a node. At most one of them is set.
struct TargetOptions {
  std::string url, context, config, data_dir;
};

// Returns the nodes that a command could mean, the likeliest first (docs/guides/cli.md, "How dunlin
// finds a node"). The list is never empty. `only` limits the search on this machine to one role.
Result<std::vector<Target>> find_targets(const TargetOptions& options,
                                         std::optional<Role> only = {});

// Returns the folder of the fleet's authority: `named`, or the default if that is empty. Returns
// `untrusted` if the default is a ./fleet that another user could have made.
Result<std::string> find_fleet_folder(const std::string& named);

// Returns `url` without a slash at its end, or `invalid_argument` if it is no address of a node.
Result<std::string> checked_url(std::string url);
// Returns a URL without its path.
std::string origin_of_url(const std::string& url);

// The gateways that the user has stored under a name, in ~/.config/dunlin/contexts.json. The file
// has the paths of credentials, and the secrets of sessions.
struct Contexts {
  static constexpr const char* kLocal = "local";  // the built-in context for this machine

  // Returns no contexts if the file is missing, and the error `config` if it is damaged.
  static Result<Contexts> load();
  Result<void> save() const;
  // Returns `invalid_argument` for an unknown name.
  Result<Target> find(const std::string& name) const;

  std::string current = kLocal;
  std::map<std::string, Target> all;
};

}  // namespace dunlin::cli
