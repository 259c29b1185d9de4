#include "cli/authority/authority_log.h"

#include <algorithm>
#include <filesystem>
#include <limits>

#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/replication/authority_relay.h"
#include "common/core/replication/envelope.h"

namespace dunlin::cli {

Result<AuthorityLog> AuthorityLog::open_store(const std::string& path, const NodeId& authority) {
  storage::LogStore::Options options;
  options.path = path;
  options.fresh_epoch = Epoch{security::random_u64()};
  options.authority = authority;
  options.compaction.fan_in = 2;
  const std::unique_ptr<Verifier> verifier = security::make_mbedtls_verifier();
  DUNLIN_ASSIGN(storage::LogStore store,
                storage::LogStore::open(options, authority, *verifier, nullptr));
  return AuthorityLog(std::move(store));
}

Result<AuthorityLog> AuthorityLog::create(const std::string& path, security::NodeKey& key,
                                          UtcMicros now, const std::string& fleet) {
  if (std::filesystem::exists(path))
    return {Errc::exists, path + " already has the log of a fleet"};
  DUNLIN_ASSIGN(AuthorityLog log, open_store(path, key.node()));
  const Op first = Open{key.public_key(), fleet};
  DUNLIN_TRY(log.write(now, {{first}, {first}}, key));
  return log;
}

Result<AuthorityLog> AuthorityLog::open(const std::string& path, const NodeId& authority) {
  if (!std::filesystem::exists(path))
    return {Errc::not_found, path + ": the authority's log is missing; restore it from a backup"};
  DUNLIN_ASSIGN(AuthorityLog log, open_store(path, authority));
  DUNLIN_ASSIGN(const storage::LogStore::Contents contents, log.store_.load());
  if (log.store_.state({authority, contents.epoch, kControlTrack}) == nullptr)
    return {Errc::corrupt, path + ": this log belongs to another authority"};
  return log;
}

Result<void> AuthorityLog::append(UtcMicros now, const Revoke& revoke, bool ordinary,
                                  security::NodeKey& key) {
  constexpr std::size_t kRetainedEndsMax = 8;
  const Revoke name_only{revoke.node, {}, 0, 0};
  Operations operations;
  if (!ordinary) operations.short_log.emplace_back(name_only);
  for (Revoke& part : revoke.split()) operations.full_log.emplace_back(std::move(part));
  // Every agent receives the newest entry at each connect, so that one must be small.
  if (revoke.ends.size() > kRetainedEndsMax) operations.full_log.emplace_back(name_only);
  return write(now, operations, key);
}

Result<void> AuthorityLog::write(UtcMicros now, const Operations& operations,
                                 security::NodeKey& key) {
  DUNLIN_ASSIGN(const storage::LogStore::Contents contents, store_.load());
  Hlc hlc = std::max(Hlc::of(static_cast<std::uint64_t>(now / 1000), 0), contents.own_hlc);
  for (const auto& [stamp, revoke] : contents.revocations)
    hlc = std::max(hlc, Hlc::of(stamp.millis() + 1, 0));
  std::vector<SegmentRecord> segments;
  for (const bool full : {false, true}) {
    const LogId id{key.node(), full ? replication::kFullAuthorityEpoch : contents.epoch,
                   kControlTrack};
    const LogState* const state = store_.state(id);
    Hash before = state == nullptr ? chain_start(id) : state->head_hash();
    Seq seq = state == nullptr ? 0 : state->head();
    for (const Op& op : full ? operations.full_log : operations.short_log) {
      hlc.value += 1;
      Chain chain;
      DUNLIN_TRY(chain.add({++seq, hlc, {op}}, before));
      DUNLIN_ASSIGN(const auto built, build_segments(id, before, 0, chain, key));
      segments.push_back(built.front());
      before = built.front().info.after;
    }
  }
  // Check that other nodes can read the entry, because an appended entry cannot be removed.
  for (const SegmentRecord& segment : segments) {
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(*segment.bytes));
    DUNLIN_TRY(decode_segment(header));
  }
  DUNLIN_TRY(store_.commit({.segments = std::move(segments)}));
  // Compact the logs, because merged segments need only one signature. A failed
  // compaction is harmless, because the new entry is already committed.
  while (store_.compactions_due() > 0 && store_.compact_step().ok()) {
  }
  return {};
}

Result<std::map<NodeId, Revoke>> AuthorityLog::revocations() {
  DUNLIN_ASSIGN(storage::LogStore::Contents contents, store_.load());
  std::map<NodeId, Revoke> out;
  for (auto& [hlc, revoke] : contents.revocations) out[revoke.node] = std::move(revoke);
  return out;
}

Result<std::vector<Bytes>> AuthorityLog::messages(bool backbone) {
  std::vector<Bytes> out;
  const auto add = [&](replication::Segments message) {
    out.push_back(
        replication::encode_envelope({Nonce{security::random_u64()}, 1, std::move(message)}));
  };
  replication::AuthoritySegments logs;
  for (const LogId& log : store_.logs()) {
    DUNLIN_ASSIGN(logs[log],
                  store_.read(log, {1, kSeqMax}, std::numeric_limits<std::uint64_t>::max()));
    if (!backbone || store_.log_bytes(log) <= replication::kAuthorityTailBytes) continue;
    for (auto it = logs[log].rbegin(); it != logs[log].rend(); ++it)
      add({replication::Lane::live, 0, true, {std::make_shared<const Bytes>(it->bytes)}});
  }
  DUNLIN_ASSIGN(replication::Segments newest, replication::authority_message(logs, backbone));
  add(std::move(newest));
  return out;
}

}  // namespace dunlin::cli
