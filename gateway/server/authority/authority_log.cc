#include "gateway/server/authority/authority_log.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <limits>

#include "common/base/os/files.h"
#include "common/base/sha256.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/replication/envelope.h"
#include "common/core/replication/peers/authority_relay.h"
#include "common/security/private_file.h"

namespace dunlin::server {

namespace {

// Derives an epoch from the inode and change time of an empty file, which no copy can preserve.
Result<Epoch> epoch_of_copy(const std::string& log_file, bool renews = false) {
  const std::string path = std::filesystem::path(log_file).replace_extension("epoch");
  struct stat info{};
  if (renews || ::stat(path.c_str(), &info) != 0) {
    DUNLIN_TRY(security::write_private_file(path, ""));
    if (::stat(path.c_str(), &info) != 0) return os_error(path);
  }
  const std::string identity = std::to_string(info.st_ino) + " " +
                               std::to_string(info.st_ctim.tv_sec) + " " +
                               std::to_string(info.st_ctim.tv_nsec);
  Epoch epoch{};
  for (const std::uint8_t byte : sha256(as_bytes(identity))) epoch.value = epoch.value << 8 | byte;
  epoch.value |= 1;  // the epoch of a full log is even
  return epoch;
}

}  // namespace

Result<LogId> AuthorityLog::log_in_use(const NodeId& authority, bool full) const {
  DUNLIN_ASSIGN(Epoch epoch, epoch_of_copy(store_.options().path));
  if (full)
    epoch.value =
        (epoch == store_.epoch() ? 0 : epoch.value << 32) | replication::kFullAuthorityEpoch.value;
  return LogId{authority, epoch, kControlTrack};
}

Result<AuthorityLog> AuthorityLog::open_store(const std::string& path, const NodeId& authority,
                                              Epoch first) {
  storage::LogStore::Options options;
  options.path = path;
  options.fresh_epoch = first;
  options.authority = authority;
  options.merging.fan_in = 2;
  const std::unique_ptr<Verifier> verifier = security::make_openssl_verifier();
  DUNLIN_ASSIGN(storage::LogStore store,
                storage::LogStore::open(options, authority, *verifier, nullptr));
  return AuthorityLog(std::move(store));
}

Result<AuthorityLog> AuthorityLog::create(const std::string& path, security::NodeKey& key,
                                          UtcMicros now, const std::string& fleet) {
  if (std::filesystem::exists(path))
    return {Errc::exists, path + " already has the log of a fleet"};
  DUNLIN_ASSIGN(const Epoch epoch, epoch_of_copy(path));
  DUNLIN_ASSIGN(AuthorityLog log, open_store(path, key.node(), epoch));
  const Op first = Open{key.public_key(), fleet};
  DUNLIN_TRY(log.write(now, {{first}, {first}}, key));
  return log;
}

Result<AuthorityLog> AuthorityLog::open(const std::string& path, const NodeId& authority) {
  if (!std::filesystem::exists(path))
    return {Errc::not_found, path + ": the authority's log is missing; restore it from a backup"};
  DUNLIN_ASSIGN(AuthorityLog log, open_store(path, authority, Epoch{security::random_u64()}));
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
    DUNLIN_ASSIGN(const LogId id, log_in_use(key.node(), full));
    const LogState* const state = store_.state(id);
    Hash before = state == nullptr ? chain_start(id) : state->head_hash();
    Seq seq = state == nullptr ? 0 : state->head();
    std::vector<Op> ops = full ? operations.full_log : operations.short_log;
    if (seq == 0 && !ops.empty() && !std::holds_alternative<Open>(ops.front()))
      ops.insert(ops.begin(), Open{key.public_key(), "authority"});
    for (const Op& op : ops) {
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
  while (store_.merges_due() > 0 && store_.merge_step().ok()) {
  }
  return {};
}

Result<bool> AuthorityLog::take_back(UtcMicros now, const std::vector<Bytes>& segments,
                                     security::NodeKey& key) {
  const std::unique_ptr<Verifier> verifier = security::make_openssl_verifier();
  bool news = false;
  for (const Bytes& bytes : segments) {
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(bytes));
    const LogId id{key.node(), header.log.epoch, kControlTrack};
    if (header.log != id) return {Errc::untrusted, "the segment is not of the authority's log"};
    const LogState* const state = store_.state(id);
    if (header.first > (state == nullptr ? 0 : state->head()) + 1) continue;
    DUNLIN_ASSIGN(DecodedSegment decoded, decode_segment(header));
    DUNLIN_TRY(verifier->verify(
        key.public_key(), head_statement(id, header.last, decoded.info.after), header.signature));
    std::vector<SegmentRecord> one;
    one.push_back({decoded.info, std::make_shared<const Bytes>(bytes), std::move(decoded.entries)});
    DUNLIN_ASSIGN(const auto outcomes, store_.commit({.segments = std::move(one)}));
    if (outcomes.front().kind == WriteOutcome::Kind::duplicate) continue;
    news = news || outcomes.front().kind != WriteOutcome::Kind::fork;
    if (outcomes.front().kind == WriteOutcome::Kind::stored) continue;
    // The rollback of a whole file system keeps the epoch, so only the fork reveals it.
    DUNLIN_ASSIGN(const LogId full_log, log_in_use(key.node(), true));
    DUNLIN_ASSIGN(const LogId short_log, log_in_use(key.node(), false));
    if (id != full_log && id != short_log) continue;
    DUNLIN_TRY(epoch_of_copy(store_.options().path, /*renews=*/true));
    DUNLIN_ASSIGN(const auto all, revocations());
    for (const auto& each : all) DUNLIN_TRY(append(now, each.second, /*ordinary=*/false, key));
    news = true;
  }
  return news;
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

}  // namespace dunlin::server
