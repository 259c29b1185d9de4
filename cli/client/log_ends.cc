#include "cli/client/log_ends.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <tuple>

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

}  // namespace

Result<std::vector<Revoke::End>> ends_of(const Target& gateway, const NodeId& node) {
  const std::string& url = gateway.url;
  const bool loopback = HostPort::parse_url(url, "http://").value_or(HostPort()).is_loopback();
  if (!url.empty() && !url.starts_with("https://") && !loopback)
    return {Errc::invalid_argument, url + ": use HTTPS, or a gateway on this machine"};
  DUNLIN_ASSIGN(const auto client, open_node(gateway));
  DUNLIN_ASSIGN(const json report, client->ask("/v1/nodes?node=" + node.to_string()));
  std::vector<Revoke::End> ends;
  std::vector<std::pair<std::size_t, Revoke::End>>
      further;  // with the number of the gap in its log
  try {
    for (const json& each : report.at("nodes")) {
      if (each.at("node").get<std::string>() != node.to_string()) continue;
      for (const json& log : each.at("logs")) {
        if (log.at("proven").get<std::uint64_t>() == 0) continue;
        DUNLIN_ASSIGN(const Revoke::End end, end_of(log, log));
        ends.push_back(end);
        std::size_t gap = 0;
        for (const json& place : log.value("before_gaps", json::array())) {
          DUNLIN_ASSIGN(const Revoke::End before, end_of(log, place));
          if (gap++ == 0) {
            ends.push_back(before);
          } else {
            further.emplace_back(gap, before);
          }
        }
      }
    }
  } catch (const json::exception& error) {
    return {Errc::malformed,
            gateway.describe() + " sent an invalid list of nodes: " + error.what()};
  }
  // A thief can only add gaps after the honest entries, so the oldest gaps go first. Entries before
  // other gaps stay valid too, but reach new gateways only as copied history.
  constexpr std::size_t kFurtherGaps = 128;
  std::ranges::stable_sort(further, {}, [](const auto& each) { return each.first; });
  further.resize(std::min(further.size(), kFurtherGaps));
  for (const auto& each : further) ends.push_back(each.second);
  return ends;
}

Result<void> check_hears(const Target& gateway, const std::vector<NodeId>& others) {
  DUNLIN_ASSIGN(const auto client, open_node(gateway));
  for (const NodeId& other : others) {
    const std::string id = other.to_string();
    const Result<json> report = client->ask("/v1/nodes?node=" + id);
    if (!report.ok() && report.error().code == Errc::not_found) continue;
    if (!report.ok()) return report.error();
    if (!report->contains("nodes")) return {Errc::malformed, "the gateway sent no list of nodes"};
    for (const json& each : report->at("nodes")) {
      if (each.contains("state") && each.at("state") == "up") continue;
      return {Errc::timeout,
              "the gateway " + id + " is away, and may have more readings; start it, or revoke it"};
    }
  }
  return {};
}

std::vector<Revoke::End> merge_ends(std::vector<Revoke::End> ends,
                                    const std::vector<Revoke::End>& more) {
  // The highest entry of each log must come first.
  const auto place = [](const Revoke::End& end) {
    return std::tuple(end.epoch.value, end.track.value, kSeqMax - end.last);
  };
  ends.insert(ends.end(), more.begin(), more.end());
  std::ranges::stable_sort(ends, {}, place);
  const auto same = [&](const auto& a, const auto& b) { return place(a) == place(b); };
  ends.erase(std::unique(ends.begin(), ends.end(), same), ends.end());
  return ends;
}

}  // namespace dunlin::cli
