#include "cli/client/log_ends.h"

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "cli/client/client.h"
#include "common/base/host_port.h"
#include "common/base/text.h"
#include "common/core/log/limits.h"
#include "common/fleet/update/release.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

// `place` is the log itself, or an item of its list "before_gaps".
Result<Revoke::End> end_of(const json& log, const json& place) {
  Revoke::End end;
  const std::string epoch = log.at("epoch").get<std::string>();
  const auto number = number_from<std::uint64_t>(epoch, 16);
  if (!number) return {Errc::malformed, "the gateway reports the invalid epoch " + epoch};
  end.epoch.value = *number;
  end.track.value = log.at("track").get<std::uint64_t>();
  end.last = place.at("proven").get<std::uint64_t>();
  if (end.last > kSeqMax)
    return {Errc::malformed, "the gateway reports a log that ends beyond 2^62"};
  DUNLIN_ASSIGN(end.hash, update::hash_from(place.at("proven_hash").get<std::string>()));
  return end;
}

// Removes the metadata logs of epochs without readings. A gateway begins such an epoch at each
// start. One metadata log stays in any case, because it has the node's key.
void drop_needless_metadata(std::vector<Revoke::End>& ends) {
  std::set<Epoch> needed;
  for (const Revoke::End& end : ends) {
    if (!is_kept_whole(end.track)) needed.insert(end.epoch);
  }
  const auto first = std::ranges::find(ends, kControlTrack, &Revoke::End::track);
  const auto first_epoch = first == ends.end() ? std::nullopt : std::optional(first->epoch);
  if (first_epoch) needed.insert(*first_epoch);
  std::erase_if(ends, [&](const Revoke::End& end) {
    return end.track == kControlTrack && !needed.contains(end.epoch);
  });
  // No log counts without its metadata log, so move that before the first log of its epoch.
  std::map<Epoch, std::size_t> rank;
  if (first_epoch) rank[*first_epoch] = 0;
  for (const Revoke::End& end : ends) rank.try_emplace(end.epoch, rank.size());
  std::ranges::stable_sort(ends, {}, [&](const Revoke::End& end) {
    return std::pair(rank.at(end.epoch), end.track != kControlTrack);
  });
}

}  // namespace

Result<std::vector<Revoke::End>> ends_of(const Target& gateway, const NodeId& node) {
  const std::string& url = gateway.url;
  const bool loopback = HostPort::parse_url(url, "http://").value_or(HostPort()).is_loopback();
  if (!url.empty() && !url.starts_with("https://") && !loopback)
    return {Errc::invalid_argument, url + ": use HTTPS, or a gateway on this machine"};
  DUNLIN_ASSIGN(const auto client, open_node(gateway));
  DUNLIN_ASSIGN(const json report, client->ask("/v1/nodes"));
  std::vector<Revoke::End> ends;
  try {
    for (const json& each : report.at("nodes")) {
      if (each.at("node").get<std::string>() != node.to_string()) continue;
      for (const json& log : each.at("logs")) {
        if (log.at("proven").get<std::uint64_t>() == 0) continue;
        DUNLIN_ASSIGN(const Revoke::End end, end_of(log, log));
        ends.push_back(end);
        for (const json& place : log.value("before_gaps", json::array())) {
          DUNLIN_ASSIGN(ends.emplace_back(), end_of(log, place));
        }
      }
    }
  } catch (const json::exception& error) {
    return {Errc::malformed,
            gateway.describe() + " sent an invalid list of nodes: " + error.what()};
  }
  // A caller that must cut the list keeps the longest logs, so that an attacker with the node's key
  // cannot crowd out the real logs by creating many short ones.
  std::ranges::stable_sort(ends, std::ranges::greater(), &Revoke::End::last);
  if (ends.size() > kRevokedLogsUsual) drop_needless_metadata(ends);
  return ends;
}

}  // namespace dunlin::cli
