#include "cli/node/log_ends.h"

#include <algorithm>
#include <charconv>
#include <nlohmann/json.hpp>

#include "cli/node/client.h"
#include "common/base/host_port.h"
#include "common/log/limits.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

Result<Revoke::End> end_of(const json& log) {
  Revoke::End end;
  const std::string epoch = log.at("epoch").get<std::string>();
  const auto read = std::from_chars(epoch.data(), epoch.data() + epoch.size(), end.epoch.value, 16);
  if (read.ec != std::errc() || read.ptr != epoch.data() + epoch.size())
    return {Errc::malformed, "the gateway reports the invalid epoch " + epoch};
  end.track.value = log.at("track").get<std::uint64_t>();
  end.last = log.at("proven").get<std::uint64_t>();
  if (end.last > kSeqMax)
    return {Errc::malformed, "the gateway reports a log that ends beyond 2^62"};
  DUNLIN_ASSIGN(const Bytes hash, from_hex(log.at("proven_hash").get<std::string>()));
  if (hash.size() != end.hash.size())
    return {Errc::malformed, "the gateway reports a hash of the wrong size"};
  std::copy(hash.begin(), hash.end(), end.hash.begin());
  return end;
}

}  // namespace

Result<std::vector<Revoke::End>> ends_of(const Target& gateway, const NodeId& node) {
  const std::string& url = gateway.url;
  const bool loopback = HostPort::parse_url(url, "http://").value_or(HostPort()).is_loopback();
  if (!url.empty() && !url.starts_with("https://") && !loopback)
    return {Errc::invalid_argument, url + ": use HTTPS, or a gateway on this machine"};
  DUNLIN_ASSIGN(const auto client, NodeClient::open(gateway));
  DUNLIN_ASSIGN(const json report, client->ask("/v1/nodes"));
  std::vector<Revoke::End> ends;
  try {
    for (const json& each : report.at("nodes")) {
      if (each.at("node").get<std::string>() != node.to_string()) continue;
      for (const json& log : each.at("logs")) {
        if (log.at("proven").get<std::uint64_t>() == 0) continue;
        DUNLIN_ASSIGN(const Revoke::End end, end_of(log));
        ends.push_back(end);
      }
    }
  } catch (const json::exception& error) {
    return {Errc::malformed,
            gateway.describe() + " sent an invalid list of nodes: " + error.what()};
  }
  // A revocation can list only kRevokedLogsMax logs that stay valid. Choose the longest, so that an
  // attacker with the node's key cannot crowd out the real logs by creating many short ones.
  std::ranges::stable_sort(ends, std::ranges::greater(), &Revoke::End::last);
  ends.resize(std::min(ends.size(), kRevokedLogsMax));
  return ends;
}

}  // namespace dunlin::cli
