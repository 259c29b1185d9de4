#include "gateway/server/authority/revocation.h"

#include <algorithm>
#include <tuple>

#include "common/base/text/text.h"
#include "common/core/log/limits.h"
#include "common/http/json_text.h"

namespace dunlin::server {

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
  DUNLIN_ASSIGN(const Bytes hash, from_hex(place.at("proven_hash").get<std::string>()));
  if (hash.size() != end.hash.size()) return {Errc::malformed, "a hash must have 32 bytes"};
  std::ranges::copy(hash, end.hash.begin());
  return end;
}

// Returns the ends that leave valid whatever one of the two lists does.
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

Result<void> check_gateways_heard(Fleet& fleet, const NodeId& revoked, const json& report) {
  DUNLIN_ASSIGN(const auto fetchers, fleet.unrevoked(fleet.members().gateways_and_mirrors()));
  for (const security::Certificate& other : fetchers) {
    if (other.member()->role != "gateway" || other.node() == revoked) continue;
    const std::string id = other.node().to_string();
    for (const json& each : report.at("nodes")) {
      if (text_of(each, "node") != id || text_of(each, "state") == "up") continue;
      return {Errc::timeout,
              "the gateway " + id + " is away, and may have more readings; start it, or revoke it"};
    }
  }
  return {};
}

}  // namespace

Result<std::vector<Revoke::End>> ends_in(const json& report, const NodeId& node) {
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
        if (!log.contains("before_gaps")) continue;
        std::size_t gap = 0;
        for (const json& place : log.at("before_gaps")) {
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
            std::string("the gateway sent an invalid list of nodes: ") + error.what()};
  }
  // A thief can only add gaps after the honest entries, so the oldest gaps go first. Entries before
  // other gaps stay valid too, but reach new gateways only as copied history.
  constexpr std::size_t kFurtherGaps = 128;
  std::ranges::stable_sort(further, {}, [](const auto& each) { return each.first; });
  further.resize(std::min(further.size(), kFurtherGaps));
  for (const auto& each : further) ends.push_back(each.second);
  return ends;
}

Result<void> revoke_as_reported(Fleet& fleet, const NodeId& node, const json& report,
                                UtcMicros now) {
  DUNLIN_ASSIGN(std::vector<Revoke::End> ends, ends_in(report, node));
  DUNLIN_ASSIGN(const auto earlier, fleet.revocations());
  // Once there are ends, further ones can only add readings, so no gateway is worth waiting for.
  if (!earlier.contains(node) || !earlier.at(node).whole())
    DUNLIN_TRY(check_gateways_heard(fleet, node, report));
  if (ends.empty()) return {Errc::not_found, "the gateway has no log of " + node.to_string()};
  if (earlier.contains(node)) ends = merge_ends(earlier.at(node).ends, ends);
  return fleet.revoke(node, std::move(ends), now);
}

Result<void> revoke_with_card(Fleet& fleet, const NodeId& node, const json& report,
                              std::vector<Revoke::End> on_card, UtcMicros now) {
  DUNLIN_ASSIGN(const auto earlier, fleet.revocations());
  const bool settled = earlier.contains(node) && earlier.at(node).whole();
  DUNLIN_ASSIGN(const std::vector<Revoke::End> reported, ends_in(report, node));
  const Revoke known{node, merge_ends(settled ? earlier.at(node).ends : reported, {})};
  // The hash in a revocation decides a fork, so the card gets no say about stored entries.
  std::erase_if(on_card, [&](const Revoke::End& end) {
    const Revoke::End* const stored = known.end_of({node, end.epoch, end.track});
    return end.last <= (stored == nullptr ? 0 : stored->last);
  });
  if (settled && (known.ends.empty() || on_card.empty())) return {};
  if (!known.ends.empty() || !on_card.empty())
    return fleet.revoke(node, merge_ends(known.ends, on_card), now);
  return earlier.contains(node) ? Result<void>() : fleet.lock_out(node, now);
}

}  // namespace dunlin::server
