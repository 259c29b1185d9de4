#pragma once

#include <string>

#include "common/core/log/admission.h"
#include "common/node/topics.h"
#include "common/security/bundle.h"

namespace dunlin::node {

// Returns the topic on which gateways retain the list of servers. Every member may read it.
inline std::string servers_topic(std::string_view fleet, std::string_view cell) {
  return topic_root(fleet, cell) + "authority/servers";
}
// Returns the topic on which the first server asks a further one to sync.
inline std::string sync_topic(std::string_view fleet) {
  return topic_root(fleet, kBackboneName) + "authority/sync";
}
// Returns dunlin/v1/<fleet>/, the prefix of all topics of a fleet.
inline std::string fleet_root(std::string_view fleet) {
  std::string root = topic_root(fleet, "");
  root.pop_back();
  return root;
}
// Returns the prefix of the topics on which a bridge between two brokers retains "1" while it is
// connected, and else "0". The id of the further server's gateway follows.
inline std::string bridge_topics(std::string_view fleet) {
  return topic_root(fleet, kBackboneName) + "bridge/";
}

// A node that uses any server announces this capability, followed by the version of its list.
inline constexpr char kServersCapability[] = "servers/";

// A member's copy of the list of servers (docs/internals/servers.md). Not thread-safe.
class KnownServers {
 public:
  static constexpr std::size_t kListBytesMax = 32 * 1024;

  // `any_server` is false if the node has a broker of its own choice.
  KnownServers(std::string data_dir, security::Addresses addresses, bool any_server)
      : data_dir_(std::move(data_dir)), addresses_(std::move(addresses)), any_server_(any_server) {}

  enum class Heard { same, newer, unusable };  // an older or a forged list is unusable
  // Takes an untrusted list. A newer one is on the disk on return.
  Heard hear(std::string_view text);

  std::string text() const { return write_server_list(addresses_.servers); }  // "" without a list
  // These functions return nothing unless the node has a list, and uses any server.
  std::vector<std::string> broker_urls() const;
  std::string capability() const;

 private:
  bool follows() const { return any_server_ && !addresses_.servers.servers.empty(); }

  std::string data_dir_;
  security::Addresses addresses_;
  bool any_server_;
};

}  // namespace dunlin::node
