#include "cli/client/log_ends.h"

#include "cli/client/client.h"
#include "common/base/net/host_port.h"

namespace dunlin::cli {

Result<nlohmann::json> report_about(const Target& gateway, const std::set<NodeId>& nodes) {
  const std::string& url = gateway.url;
  const bool loopback = HostPort::parse_url(url, "http://").value_or(HostPort()).is_loopback();
  if (!url.empty() && !url.starts_with("https://") && !loopback)
    return {Errc::invalid_argument, url + ": use HTTPS, or a gateway on this machine"};
  DUNLIN_ASSIGN(const auto client, open_node(gateway));
  nlohmann::json all = nlohmann::json::array();
  for (const NodeId& node : nodes) {
    DUNLIN_ASSIGN(nlohmann::json report, client->ask("/v1/nodes?node=" + node.to_string()));
    if (!report["nodes"].is_array()) return {Errc::malformed, "the gateway sent no list of nodes"};
    for (nlohmann::json& each : report["nodes"]) all.push_back(std::move(each));
  }
  return nlohmann::json{{"nodes", std::move(all)}};
}

}  // namespace dunlin::cli
