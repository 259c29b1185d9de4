#include "common/core/log/chain.h"

#include <algorithm>
#include <charconv>

#include "common/base/big_endian.h"
#include "common/core/log/entry.h"
#include "common/core/log/limits.h"

namespace dunlin {

std::array<std::uint8_t, 32> log_id_bytes(const LogId& log) {
  std::array<std::uint8_t, 32> bytes;
  std::copy(log.node.bytes.begin(), log.node.bytes.end(), bytes.begin());
  put_be64(bytes.data() + 16, log.epoch.value);
  put_be64(bytes.data() + 24, log.track.value);
  return bytes;
}

std::string LogId::to_string() const {
  return node.to_string() + "/" + epoch_text(epoch) + "/" + std::to_string(track.value);
}

Result<LogId> LogId::from_string(std::string_view text) {
  LogId log;
  if (text.size() > 50) {
    DUNLIN_ASSIGN(log.node, NodeId::from_string(text.substr(0, 32)));
    std::from_chars(text.data() + 33, text.data() + 49, log.epoch.value, 16);
    std::from_chars(text.data() + 50, text.data() + text.size(), log.track.value);
  }
  if (log.to_string() != text) return {Errc::malformed, "the id of a log is damaged"};
  return log;
}

Hash chain_start(const LogId& log) {
  return sha256({as_bytes("dunlin/1 log"), log_id_bytes(log)});
}

Hash chain_next(const Hash& previous, const Hash& entry_digest) {
  return sha256({previous, entry_digest});
}

Bytes head_statement(const LogId& log, Seq last, const Hash& hash) {
  const std::string_view label = "dunlin/1 head";
  Bytes out(label.begin(), label.end());
  const auto id = log_id_bytes(log);
  out.insert(out.end(), id.begin(), id.end());
  out.resize(out.size() + 8);
  put_be64(out.data() + out.size() - 8, last);
  out.insert(out.end(), hash.begin(), hash.end());
  return out;
}

std::uint64_t count_readings(const Entry& entry) {
  std::uint64_t readings = 0;
  for (const Op& op : entry.ops) {
    if (const auto* samples = std::get_if<Samples>(&op)) readings += samples->rows.size();
  }
  return readings;
}

namespace {

std::pair<Epoch, Track> log_of_end(const Revoke::End& end) {
  return {end.epoch, end.track};
}

}  // namespace

const Revoke::End* Revoke::end_of(const LogId& log) const {
  const std::pair wanted(log.epoch, log.track);
  const auto end = ends.size() > kRevokeEndsMax
                       ? std::ranges::lower_bound(ends, wanted, {}, log_of_end)
                       : std::ranges::find(ends, wanted, log_of_end);
  return log.node != node || end == ends.end() || log_of_end(*end) != wanted ? nullptr : &*end;
}

std::vector<Revoke> Revoke::split() const {
  if (ends.size() <= kRevokeEndsMax) return {*this};
  const std::size_t count = (ends.size() + kRevokeEndsMax - 1) / kRevokeEndsMax;
  std::vector<Revoke> all;
  for (std::size_t i = 0; i < ends.size(); ++i) {
    if (i % kRevokeEndsMax == 0) all.push_back({node, {}, all.size(), count});
    all.back().ends.push_back(ends[i]);
  }
  return all;
}

Revoke Revoke::join(const std::vector<Revoke>& all) {
  Revoke joined{all.front().node, {}};
  for (const Revoke& each : all)
    joined.ends.insert(joined.ends.end(), each.ends.begin(), each.ends.end());
  std::ranges::stable_sort(joined.ends, {}, log_of_end);
  return joined;
}

std::uint64_t count_unknown(const Entry& entry) {
  const auto unknown = [](const Op& op) { return std::holds_alternative<UnknownOp>(op); };
  return static_cast<std::uint64_t>(std::count_if(entry.ops.begin(), entry.ops.end(), unknown));
}

}  // namespace dunlin
