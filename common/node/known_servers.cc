#include "common/node/known_servers.h"

#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"

namespace dunlin::node {

KnownServers::Heard KnownServers::hear(std::string_view heard) {
  if (heard == text()) return Heard::same;
  const Result<security::ServerList> list = security::read_server_list(heard);
  if (!list.ok() || list->version <= addresses_.servers.version) return Heard::unusable;
  const Result<void> stored = security::install(*list, data_dir_);
  if (!stored.ok()) {
    if (stored.error().code != Errc::bad_signature)
      telemetry::warn("servers_not_stored", {{"error", stored.error().message()}});
    return Heard::unusable;
  }
  addresses_.servers = *list;
  telemetry::info("servers_learnt", {{"brokers", joined(list->broker_urls(), " ")}});
  return Heard::newer;
}

std::vector<std::string> KnownServers::broker_urls() const {
  return follows() ? addresses_.broker_urls() : std::vector<std::string>();
}

std::string KnownServers::capability() const {
  return follows() ? kServersCapability + std::to_string(addresses_.servers.version) : "";
}

}  // namespace dunlin::node
