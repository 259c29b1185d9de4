#include "common/node/log_database.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>
#include <thread>

#include "common/base/data_files.h"
#include "common/base/os/file_descriptor.h"
#include "common/base/os/private_paths.h"
#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"
#include "common/base/version.h"
#include "common/core/log/limits.h"
#include "common/node/assessed_reader.h"
#include "common/node/group/close_mark.h"
#include "common/node/group/mesh.h"
#include "common/node/interest.h"
#include "common/node/new_rows.h"
#include "common/node/node.h"
#include "common/node/process_clock.h"
#include "common/node/size_reserve.h"
#include "common/node/topics.h"
#include "common/node/transport/mqtt/broker_url.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/query/query.h"
#include "common/security/board.h"
#include "common/security/keys.h"
#include "common/storage/file_version.h"
#include "common/storage/logs/forget.h"
#include "common/storage/logs/sources.h"

namespace dunlin {

namespace {

using replication::TrackPolicy;

// Maximum size of SQLite's write-ahead log (WAL), which counts towards the storage limit.
constexpr std::uint64_t kWalBytesMax = 4 * 1024 * 1024;
// Small pages reduce flash wear: a small commit of an agent then fits into one block of the disk.
constexpr std::uint64_t kAgentPageBytes = 512;
constexpr std::uint64_t kAgentWalBytesMax = 256 * 1024;
// A merged segment may span at most 1/8 of the retention period. Only whole segments can be
// deleted, so a longer span would keep the oldest readings for too long.
constexpr int kAgeShare = 8;

// Warns about undelivered entries that this device wrote with a previous key. A new key means a new
// node id, so those entries remain readable locally but are no longer replicated. A copy
// does deliver them, unless their key lacks a certificate; the result lists these cases.
std::vector<Problem> report_former_keys(const storage::LogStore::Contents& contents,
                                        const NodeId& self,
                                        const replication::ReplicaOptions& replica) {
  const bool keeps_others = replica.interest.any() || replica.interest.tables;
  std::map<NodeId, std::uint64_t> waiting;
  for (const LogState& log : contents.logs) {
    if (log.id().node == self || log.id().track == kControlTrack) continue;
    // A log that no gateway ever acknowledged may be a copy of another device's log, rather than
    // one that we wrote with an earlier key. Do not warn about it.
    if (keeps_others && log.acked().empty() && !replica.former_nodes.contains(log.id().node))
      continue;
    IntervalSet left = log.held();
    left.erase(log.acked());
    waiting[log.id().node] += left.count();
  }
  for (const KnownNode& each : contents.nodes) {
    if (replica.former_nodes.contains(each.node) &&
        (!replica.admission || !each.certificate.empty()))
      waiting.erase(each.node);
  }
  std::vector<Problem> problems;
  for (const auto& [node, entries] : waiting) {
    if (entries == 0) continue;
    if (replica.former_nodes.contains(node)) {
      problems = {
          make_notice("former_key", "The device cannot send the readings that it took as device " +
                                        node.to_string() + ", which had not joined.")};
    }
    telemetry::warn(
        "former_key",
        {{"node", node.to_string()},
         {"entries_not_sent", entries},
         {"next", "restore the node.key of that device, or export its readings with sql"}});
  }
  return problems;
}

// Stores the certificates of former keys, which gateways and tables need for their entries.
Result<void> store_former_certificates(const std::string& path, const security::Board& board) {
  if (board.formers.empty()) return {};
  DUNLIN_ASSIGN(auto db, storage::Connection::open(path, SQLITE_OPEN_READWRITE));
  for (const security::Board::Former& each : board.formers) {
    if (each.certificate.empty()) continue;
    DUNLIN_TRY(db.run("UPDATE nodes SET certificate = ?2 WHERE node = ?1 AND certificate IS NULL",
                      ByteView(each.node.bytes), ByteView(each.certificate)));
  }
  return {};
}

// Reports a copy until it is approved. Without an authority, reports it while it has no name of its
// own, and at each start in its first week.
std::vector<Problem> report_copy(const std::string& data_dir, const security::Board& board) {
  const security::Board::Use& original = board.original;
  if (original.node.empty()) return {};
  std::error_code unknown;
  const auto copied_at = std::filesystem::last_write_time(security::key_file(data_dir), unknown);
  const bool recent = copied_at > std::chrono::file_clock::now() - std::chrono::days(7);
  if (!board.waits && !recent && board.own.suffix.empty()) return {};
  telemetry::warn("device_copied", {{"original", original.node}, {"serial", board.own.serial}});
  const std::string cause =
      "This device runs on a copy of the data of " + original.name + original.suffix;
  if (!board.waits)
    return {
        make_notice("device_copied", cause + ", as a new device.",
                    {.advice = "If it takes the original's place, run `dunlin device replace`."})};
  return {make_problem("device_copied",
                       cause + ". It records, but sends nothing until it is approved.",
                       {.advice = "Run `dunlin node renew` here and `dunlin device approve` on the "
                                  "server, or join with a new "
                                  "token."})};
}

Result<void> check_names(const LogDatabaseOptions& options) {
  if (options.data_dir.empty()) return {Errc::invalid_argument, "a database needs a data_dir"};
  if (options.name.size() > kNameBytesMax || !is_utf8(options.name))
    return {Errc::invalid_argument, "a name has at most 128 bytes of UTF-8"};
  if (options.table_quota < (64 << 10) || options.table_quota > (std::uint64_t{1} << 40))
    return {Errc::invalid_argument, "table_quota must be between 64 KiB and 1024 GiB"};
  if (options.size_limit() > 0 && options.size_limit() < (1 << 20))
    return {Errc::invalid_argument, "the size limit must be at least 1 MiB, or 0 for none"};
  if (!node::is_topic_level(options.fleet))
    return {Errc::invalid_argument, "invalid fleet name \"" + options.fleet + "\""};
  if (options.cells.empty()) return {Errc::invalid_argument, "a node needs at least one cell"};
  for (const std::string& cell : options.cells) {
    if (!node::is_cell_name(cell))
      return {Errc::invalid_argument, "invalid cell name \"" + cell + "\""};
  }
  const auto too_long = [](const std::string& name) { return name.size() > kNameBytesMax; };
  if (options.capabilities.size() > 8 || std::ranges::any_of(options.capabilities, too_long))
    return {Errc::invalid_argument, "a node announces at most 8 capabilities of 128 bytes"};
  if (options.tracks.empty()) return {Errc::invalid_argument, "a node needs at least one track"};
  for (const TrackOptions& track : options.tracks) {
    if (track.flush_readings == 0 || track.flush_readings > kEntryReadingsMax) {
      return {Errc::invalid_argument, "track " + track.name +
                                          ": flush_readings must be from 1 to " +
                                          std::to_string(kEntryReadingsMax)};
    }
  }
  return {};
}

Result<void> check_link(const LogDatabaseOptions& options) {
  const LinkOptions& link = options.link;
  const auto refuse = [](const char* why) { return Error{Errc::invalid_argument, why}; };
  if (link.paced() && (options.role != Role::agent || options.broker_url.empty()))
    return refuse("only an agent with a broker can have a send_interval or a budget");
  if (link.disconnect && !link.paced())
    return refuse("disconnect needs a send_interval or a budget");
  if (link.budget_bytes > 0 &&
      (link.budget_bytes < kBudgetBytesMin || link.budget_bytes > kBudgetBytesMax))
    return refuse("a budget must be from 500 kB to 1 TB");
  if (link.disconnect && link.budget_bytes > 0 && link.budget_bytes < 2 * kBudgetBytesMin)
    return refuse("disconnect needs a budget of at least 1 MB");
  if (link.send_interval.count() < 0 || link.send_interval > kSendIntervalMax)
    return refuse("send_interval must be from 0 to 31 days");
  if (link.billing_day < 1 || link.billing_day > 28)
    return refuse("billing_day must be from 1 to 28");
  return {};
}

// Returns whether the node is in a group. Refuses the options that only a fleet has.
Result<bool> check_group(const LogDatabaseOptions& options) {
  const GroupOptions& group = options.group;
  const auto refuse = [](const std::string& why) { return Error{Errc::invalid_argument, why}; };
  if (!group.key.empty()) DUNLIN_TRY(group::Mesh::check(group));
  if (group.key.empty() && (!group.listen.empty() || !group.peers.empty()))
    return refuse("a peer needs the key of its group to listen or to call peers");
  const bool wanted = !group.key.empty() || options.role == Role::peer;
  if (!wanted && !group::is_peer_folder(options.data_dir)) return false;

  const bool joined = ::access(security::certificate_file(options.data_dir).c_str(), F_OK) == 0;
  const LogDatabaseOptions usual;
  if (joined || !options.broker_url.empty() || options.fleet != usual.fleet ||
      options.cells != usual.cells)
    return refuse("a node is in a group or in a fleet, never both; " + options.data_dir +
                  (joined    ? " has joined a fleet, so give the peer another data_dir"
                   : !wanted ? " belongs to a group, so give it the group's key, or use another"
                             : " gets the key of a group, so leave out broker, fleet and cell"));
  if (options.interest != usual.interest || !options.follows.empty() ||
      !options.archive_gateways.empty() || options.link.catch_up_bytes_per_second > 0)
    return refuse("a peer keeps and sends everything, so it takes no interest, archive or link");
  const auto has_limit = [](const TrackOptions& track) {
    return track.bytes_max > 0 || track.age_max.count() > 0 ||
           track.overflow != Overflow::drop_oldest;
  };
  if (options.role != Role::gateway && std::ranges::any_of(options.tracks, has_limit))
    return refuse("a peer drops the oldest readings at its size limit, and has no other limits");
  return true;
}

// Locks the data directory, so that two processes cannot append conflicting entries to one log. The
// kernel releases the lock when the process exits or crashes.
Result<FileDescriptor> lock(const std::string& path) {
  FileDescriptor file(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (file.get() >= 0 && ::flock(file.get(), LOCK_EX | LOCK_NB) == 0) return file;
  if (file.get() >= 0 && errno == EWOULDBLOCK)
    return Error{Errc::exists, "another process has the database open: " + path};
  return Error{Errc::io, path + ": " + std::strerror(errno)};
}

std::vector<TrackPolicy> policies(const LogDatabaseOptions& options) {
  std::vector<TrackPolicy> out;
  for (const TrackOptions& track : options.tracks) {
    out.push_back({track.name, replication::track_of(track.name), track.flush_readings,
                   track.flush_bytes, track.flush_interval, track.bytes_max, track.overflow,
                   track.urgent});
  }
  return out;
}

replication::Interest interest_of(const LogDatabaseOptions& options) {
  replication::Interest out{options.interest, {}, options.tables};
  for (const FollowOptions& each : options.follows) {
    out.follows.push_back({each.node, {}});
    if (!each.track.empty()) out.follows.back().track = replication::track_of(each.track);
  }
  return out;
}

// Deletes logs that the agent is no longer configured to replicate. Never deletes the log of the
// fleet's certificate authority. Errors are not fatal: the deletion is retried at the next startup.
bool forget_unwanted(const std::string& path, const replication::ReplicaOptions& replica,
                     const std::string& interest, const NodeId& self,
                     const std::optional<NodeId>& authority,
                     const std::function<void()>& on_progress) {
  const auto unwanted = [&](const LogId& log, const KnownNode& node) {
    return log.node != self && log.node != authority &&
           !(replica.interest.tables && is_kept_whole(log.track)) &&
           node::is_unwanted(replica.interest, replica.cells.front(), node);
  };
  const Result<std::size_t> logs =
      storage::forget_logs(path, self, interest, unwanted, on_progress);
  if (!logs.ok()) telemetry::warn("logs_not_forgotten", {{"error", logs.error().message()}});
  if (logs.ok() && *logs > 0) telemetry::info("logs_forgotten", {{"logs", *logs}});
  return logs.ok();
}

void report_salvage(const storage::LogStore::Salvage& salvage) {
  telemetry::error("database_damaged", {{"reason", salvage.reason},
                                        {"set_aside", salvage.set_aside},
                                        {"salvaged_segments", salvage.segments},
                                        {"salvaged_entries", salvage.entries},
                                        {"refused_segments", salvage.refused}});
}

std::vector<Problem> problems_of(const std::optional<storage::LogStore::Salvage>& salvage) {
  if (!salvage) return {};
  return {make_problem(
      "database_damaged",
      "The database was damaged, and the device has salvaged it: " + salvage->reason,
      {.advice =
           "Check the disk, and run `dunlin fleet gaps`. This warning ends at the next start."})};
}

storage::LogStore::Options file_options(const LogDatabaseOptions& options,
                                        const std::string& path) {
  const bool gateway = options.role == Role::gateway;
  storage::LogStore::Options file;
  file.path = path;
  file.fresh_epoch = Epoch{security::random_u64()};
  file.cache_bytes = gateway ? 8 * 1024 * 1024 : 128 * 1024;
  const std::uint64_t wal = gateway ? kWalBytesMax : kAgentWalBytesMax;
  file.wal_bytes_max =
      options.size_limit() == 0 ? wal : std::min(wal, options.size_limit() / node::kWalShare);
  file.history = gateway;
  if (gateway) file.merging.fan_in = 8;  // a query of the whole fleet pays for each segment
  if (options.role == Role::agent) file.page_bytes = kAgentPageBytes;
  file.wal_in_place = !gateway;
  return file;
}

Result<node::NodeOptions> node_options(const LogDatabaseOptions& options) {
  const bool gateway = options.role == Role::gateway;
  node::NodeOptions node;
  node.fleet = options.fleet;
  replication::ReplicaOptions& replica = node.replica;
  replica.cells = options.cells;
  if (gateway || options.interest == InterestScope::fleet)
    replica.cells.emplace_back(kBackboneName);
  replica.role = gateway ? Role::gateway : Role::agent;
  replica.version = kVersion;
  replica.capabilities = options.capabilities;
  replica.awaits_table_grants = options.awaits_table_grants;
  replica.seed = security::random_u64();
  replica.uplink.pushes = !gateway;
  replica.receiver.archives = gateway;
  replica.origin.name = options.name;
  replica.origin.has_broker = !options.broker_url.empty();
  replica.origin.tracks = policies(options);
  replica.origin.stream_tracks = options.stream_tracks;
  if (!gateway) replica.interest = interest_of(options);
  replica.link = options.link;
  for (const std::string& hex : options.archive_gateways) {
    DUNLIN_ASSIGN(const NodeId archive, NodeId::from_string(hex));
    replica.uplink.archive.gateways.push_back(archive);
  }
  replica.uplink.archive.acks = options.archive_acks;
  return node;
}

// Derives the size limits and retention periods in `file` and `node` from `options`.
void bound_storage(const LogDatabaseOptions& options, storage::LogStore::Options& file,
                   node::NodeOptions& node) {
  const bool gateway = options.role == Role::gateway;
  const std::uint64_t share = options.size_limit() / node::kWalShare;
  const std::uint64_t reserve = file.wal_bytes_max + node::unseen_bytes(options.size_limit());
  const std::uint64_t bound = options.size_limit() - (options.size_limit() == 0 ? 0 : reserve);
  if (bound > 0)
    node.disk.check_bytes = std::clamp<std::uint64_t>(bound / 64, 16 * 1024, node.disk.check_bytes);

  if (bound > 0)
    node.journal.bytes_max = std::min<std::uint64_t>(share / 2, node.journal.bytes_max);
  node.replica.receiver.tables = {options.table_quota, bound / 2};

  // Retention by age deletes whole segments, so a segment may span only a fraction of age_max.
  for (const TrackOptions& track : options.tracks) {
    const Track id = replication::track_of(track.name);
    if (track.age_max.count() == 0) continue;
    node.disk.retain_age[id] = track.age_max;
    file.merging.span_max[id] = track.age_max / kAgeShare;
    // Summaries and fetched readings have tracks of their own, but are as old as ordinary readings.
    if (id != kSamplesTrack) continue;
    for (const Track other : {kWithheldTrack, kSummariesTrack}) {
      node.disk.retain_age[other] = track.age_max;
      file.merging.span_max[other] = track.age_max / kAgeShare;
    }
  }
  if (gateway) {
    node.disk.free_min = options.disk_free_min;
    node.disk.retain_bytes = bound;
    return;
  }
  node.disk.size_limit = options.size_limit() - (bound == 0 ? 0 : file.wal_bytes_max);
  if (options.role == Role::peer) {
    node.disk.drop_below = options.disk_free_min / 4;  // as an agent does
    node.disk.retain_bytes = bound;
    return;
  }
  node.replica.origin.storage_bytes_max = bound;
  node.replica.origin.disk_free_min = options.disk_free_min;
  // Once all logs together exceed half of the storage limit, the agent deletes the oldest segments
  // of other nodes. The other half stays free for its own readings.
  if (node.replica.interest.any()) node.disk.retain_bytes = bound / 2;
}

// The node has the only copy of its readings, so it drops them only at a track's own limit.
void keep_all_readings(LogDatabaseOptions& options) {
  options.bytes_max = 0;
  for (TrackOptions& track : options.tracks) {
    if (track.bytes_max == 0 && track.overflow == Overflow::drop_oldest)
      track.overflow = Overflow::refuse_new;
  }
}

// Rewriting a large file takes minutes on a card, for which a watchdog would not wait.
void shrink_old_file(storage::LogStore& store, const LogDatabaseOptions& options) {
  auto done = std::async(std::launch::async,
                         [&] { return store.rewrite_if_oversized(options.size_limit()); });
  while (done.wait_for(std::chrono::seconds(1)) != std::future_status::ready) options.on_progress();
  if (const Result<void> rewritten = done.get(); !rewritten.ok())
    telemetry::warn("retention_failed", {{"error", rewritten.error().message()}});
}

// Completes the options from a folder that `dunlin join` has written. The fleet accepts only the
// names of the certificate, but the caller may choose another way to the broker.
void adopt_membership(LogDatabaseOptions& options) {
  const auto loaded = security::load_membership(options.data_dir);
  if (!loaded.ok() || !*loaded) return;  // join_fleet() reports the error
  const std::optional<security::Membership>& membership = *loaded;
  const security::Member& member = *membership->certificate.member();
  options.name = member.name;
  options.fleet = member.fleet;
  options.cells = security::cells_of(member.cell);
  if (options.role != Role::gateway) options.cells.resize(1);
  options.any_server = options.any_server || options.broker_url.empty();
  if (const auto urls = membership->addresses.broker_urls(); options.any_server && !urls.empty()) {
    options.broker_url = urls.front();
    options.transport.more_urls.assign(urls.begin() + 1, urls.end());
  }
  if (const auto url = BrokerUrl::parse(options.broker_url); !url.ok() || !url->tls) return;
  TransportOptions& transport = options.transport;
  if (transport.ca_file.empty()) transport.ca_file = security::authority_file(options.data_dir);
  if (!transport.cert_file.empty()) return;
  transport.cert_file = security::certificate_file(options.data_dir);
  transport.key_file = security::key_file(options.data_dir);
}

// Loads the certificates from the data directory, if the node's fleet uses certificates.
Result<void> join_fleet(const LogDatabaseOptions& options, const NodeId& self,
                        const security::Board& board, Verifier& verifier,
                        storage::LogStore::Options& file, node::NodeOptions& node) {
  const std::string& data_dir = options.data_dir;
  DUNLIN_ASSIGN(const std::optional<security::Membership> membership,
                security::load_membership(data_dir));
  std::string& name = node.replica.origin.name;
  if (!membership) {
    const std::string& suffix = board.own.suffix;
    if (!suffix.empty()) name = name.substr(0, kNameBytesMax - suffix.size()) + suffix;
    return {};
  }
  if (membership->certificate.node() != self && !board.waits)
    return {Errc::untrusted, data_dir + ": the certificate belongs to another key"};
  file.authority = membership->authority.node();
  node.replica.admission = security::make_admission(membership->authority, &verifier);
  if (board.waits) return {};
  if (!board.formers.empty()) name = membership->certificate.member()->name;
  node.replica.certificate = membership->certificate.der();
  if (membership->addresses.gateway.empty()) return {};
  node.servers.emplace(data_dir, membership->addresses, options.any_server);
  if (const std::string known = node.servers->capability(); !known.empty())
    node.replica.capabilities.push_back(known);
  return {};
}

// Deletes the logs of nodes that the agent no longer replicates. Returns the current replication
// setting as text for the caller to save, or "" if the next startup must retry the deletion.
std::string apply_interest(const LogDatabaseOptions& options, const NodeId& self,
                           const storage::LogStore::Options& file, node::NodeOptions& node) {
  const Result<std::string> former = storage::noted_interest(file.path);
  const std::string interest = node::text_of(node.replica.interest, options.cells.front(),
                                             former.ok() ? *former : std::string());
  node.left_backbone = node::has_left_backbone(interest);
  const bool done =
      forget_unwanted(file.path, node.replica, interest, self, file.authority, options.on_progress);
  return done ? interest : "";
}

// Creates the MQTT transport. Returns null if no broker is configured.
Result<std::unique_ptr<Transport>> connect(const LogDatabaseOptions& options, const NodeId& self,
                                           bool& exposed) {
  if (options.broker_url.empty()) return std::unique_ptr<Transport>();
  TransportOptions transport = options.transport;
  transport.url = options.broker_url;
  std::vector<std::string> urls = transport.more_urls;
  urls.insert(urls.begin(), transport.url);
  for (const std::string& text : urls) {
    const Result<BrokerUrl> url = BrokerUrl::parse(text);
    if (!url.ok() || !url->is_exposed()) continue;
    exposed = true;
    telemetry::warn("broker_exposed", {{"url", text}});
  }
  transport.client_id = "dunlin-" + self.to_string().substr(0, 16);
  // An agent pings just often enough for a NAT that forgets after five minutes. A paced one relies
  // on its schedule, and on TCP's cheaper keep-alives.
  transport.keep_alive = options.keep_alive.count() > 0  ? options.keep_alive
                         : options.role == Role::gateway ? std::chrono::seconds(20)
                         : options.link.paced()          ? std::chrono::hours(18)
                                                         : std::chrono::seconds(270);
  transport.seed = security::random_u64();
  ProxySettings::use_folder(options.data_dir);
  return make_transport(std::move(transport));
}

// Creates the links of a group. Returns null for a peer that runs without its key.
Result<std::unique_ptr<Transport>> link_with_group(const LogDatabaseOptions& options,
                                                   const NodeId& self, node::NodeOptions& node) {
  if (options.group.key.empty()) return std::unique_ptr<Transport>();
  DUNLIN_ASSIGN(auto mesh, group::Mesh::make(options.group, options.fleet, self));
  node.group_state = std::bind_front(&group::Mesh::state, mesh.get());
  return std::unique_ptr<Transport>(std::move(mesh));
}

Result<void> check_cells(const StreamSchema& schema, const Rows& rows) {
  if (rows.complete() && rows.fields() == schema.fields.size()) return {};
  return {Errc::invalid_argument, "each row of the stream " + schema.name + " needs " +
                                      std::to_string(schema.fields.size()) +
                                      " cells; call add_missing() for a field without a value"};
}

}  // namespace

struct LogDatabase::Impl {
  FileDescriptor lock;  // declared first, so that the lock is released last
  std::unique_ptr<Signer> key;
  std::unique_ptr<Verifier> verifier;
  std::string data_dir, path;
  std::unique_ptr<node::Node> node;
  std::optional<node::MissingReadingsWatch> missing;
  bool in_group = false, replicates = false;
  std::mutex asking_mutex;  // guards the rest, which paces the requests for Acks
  Instant checked_at{}, asked_at{};
  Duration ask_pause{};

  // A child of fork() shares the lock, so closing the file would not release it.
  ~Impl() {
    missing.reset();
    node.reset();
    ::flock(lock.get(), LOCK_UN);
  }
};

std::uint64_t LogDatabaseOptions::size_limit() const {
  if (bytes_max || role == Role::gateway) return bytes_max.value_or(0);
  std::error_code unknown;
  std::filesystem::path folder = std::filesystem::absolute(data_dir, unknown);
  struct statvfs disk{};
  while (::statvfs(folder.c_str(), &disk) != 0 && folder.has_relative_path())
    folder = folder.parent_path();
  const std::uint64_t mebibytes = std::uint64_t{disk.f_blocks} * disk.f_frsize / 10 >> 20;
  return std::clamp<std::uint64_t>(mebibytes, 64, 1024) << 20;
}

LogDatabase::LogDatabase(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
LogDatabase::~LogDatabase() {
  close();
  // Only now have the readers of this program closed log.db, and the last one may change it.
  impl_->missing.reset();
  if (impl_->in_group && impl_->node->owns_epoch()) group::write_close_mark(impl_->data_dir);
}

Result<std::unique_ptr<LogDatabase>> LogDatabase::open(LogDatabaseOptions options) {
  DUNLIN_TRY(check_names(options));
  DUNLIN_ASSIGN(const bool in_group, check_group(options));
  if (in_group && options.role == Role::agent) options.role = Role::peer;
  DUNLIN_TRY(check_link(options));
  if (!options.on_progress) options.on_progress = [] {};
  options.on_progress();
  DUNLIN_TRY(storage::check_data_format(options.data_dir));
  DUNLIN_TRY(make_private_folder(options.data_dir));
  close_data_files(options.data_dir);
  adopt_membership(options);
  const bool alone = !in_group && options.broker_url.empty();
  if (alone && options.embedded && options.bytes_max.value_or(0) == 0) keep_all_readings(options);
  const bool has_default_limit = !options.bytes_max && options.size_limit() > 0;
  options.bytes_max = options.size_limit();
  const bool gateway = options.role == Role::gateway;
  auto impl = std::make_unique<Impl>();
  security::Board board;
  if (!gateway) {
    DUNLIN_ASSIGN(board, security::recognise_copy(options.data_dir, {.name = options.name}));
  }
  DUNLIN_ASSIGN(impl->lock, lock(options.data_dir + "/lock"));
  DUNLIN_ASSIGN(auto key, security::NodeKey::load_or_create(security::key_file(options.data_dir)));
  // A lone reading costs a signature and the check of an Ack. Mbed TLS is 15 times slower at both.
  DUNLIN_ASSIGN(impl->key, security::make_openssl_signer(*key));
  impl->verifier = security::make_openssl_verifier();
  impl->data_dir = options.data_dir;
  impl->path = log_file_in(options.data_dir);
  const NodeId self = impl->key->node();
  impl->in_group = in_group;

  storage::LogStore::Options file = file_options(options, impl->path);
  DUNLIN_ASSIGN(node::NodeOptions node, node_options(options));
  bound_storage(options, file, node);
  node.journal.replays_copies = alone;
  node.disk.stretches = has_default_limit;
  if (options.role == Role::agent) file.signer = impl->key.get();
  std::unique_ptr<Transport> transport;
  if (in_group) {
    // The logs of a copied card's original are those of just another peer.
    node.replica.set_group(options.role);
    // The mark binds the folder to groups, so a start that fails for its port must leave none.
    DUNLIN_ASSIGN(transport, link_with_group(options, self, node));
    DUNLIN_ASSIGN(const group::CloseMark mark, group::take_close_mark(options.data_dir));
    node.replica.origin.untouched = mark.matches;
    node.replica.origin.maybe_rolled_back = !mark.has_ticket;
  } else {
    for (const auto& former : board.formers) node.replica.former_nodes.insert(former.node);
  }
  DUNLIN_TRY(join_fleet(options, self, board, *impl->verifier, file, node));
  storage::LogStore::free_room(impl->path);
  const bool agent = options.role == Role::agent;
  const std::string interest = agent ? apply_interest(options, self, file, node) : std::string();
  std::optional<storage::LogStore::Salvage> salvage;
  DUNLIN_ASSIGN(storage::LogStore store,
                storage::LogStore::open(file, self, *impl->verifier, &salvage));
  options.on_progress();
  if (salvage) report_salvage(*salvage);
  if (!gateway) shrink_old_file(store, options);
  if (const Result<void> stored = store_former_certificates(impl->path, board); !stored.ok())
    telemetry::warn("former_key", {{"error", stored.error().message()}});
  std::vector<Problem> stranded;
  if (agent) {
    DUNLIN_ASSIGN(const storage::Contents contents, store.load());
    stranded = report_former_keys(contents, self, node.replica);
  }
  if (!interest.empty()) {
    const Result<void> noted = storage::note_interest(impl->path, self, interest);
    if (!noted.ok()) telemetry::warn("interest_not_noted", {{"error", noted.error().message()}});
  }
  replication::OriginOptions& origin = node.replica.origin;
  node::process_clock::open(options.data_dir);
  // After an error, the status errs on the safe side: it may call an imported stream silent.
  if (auto imported = node::imported_streams(impl->path, self); imported.ok()) {
    origin.imported_streams = *std::move(imported);
  } else {
    telemetry::warn("imported_streams_not_read", {{"error", imported.error().message()}});
  }
  if (board.waits) {
    options.broker_url.clear();
    // The request for approval needs the modem, and reports if there is no connection.
    if (options.transport.power_on) (void)options.transport.power_on();
  }
  if (!in_group) {
    DUNLIN_ASSIGN(transport, connect(options, self, node.broker_exposed));
  }
  impl->replicates = transport != nullptr;
  std::unique_ptr<Verifier> ahead;
  if (gateway && std::thread::hardware_concurrency() > 1) ahead = security::make_openssl_verifier();
  DUNLIN_ASSIGN(impl->node,
                node::Node::start(std::move(node), std::move(store), std::move(transport),
                                  *impl->key, *impl->verifier, std::move(ahead)));
  impl->missing.emplace(*impl->node, impl->path, options.role);
  impl->node->problems().set("salvage", problems_of(salvage));
  impl->node->problems().set("former_key", std::move(stranded));
  impl->node->problems().set("copy", report_copy(options.data_dir, board));
  return std::unique_ptr<LogDatabase>(new LogDatabase(std::move(impl)));
}

Result<void> LogDatabase::append(const StreamSchema& schema, Rows rows, std::stop_token stop) {
  DUNLIN_TRY(check_cells(schema, rows));
  return impl_->node->append(schema, std::move(rows), {}, stop);
}

Result<void> LogDatabase::append_since_boot(const StreamSchema& schema, Rows rows,
                                            std::stop_token stop) {
  DUNLIN_TRY(check_cells(schema, rows));
  const Moment now = node::Node::now();
  const UtcMicros booted = now.utc - now.mono.time_since_epoch().count();
  for (std::size_t row = 0; row < rows.size(); ++row)
    rows.set_time(row, saturating_add(rows.time(row), booted));
  return impl_->node->append(schema, std::move(rows), {.provisional = !now.synchronised()}, stop);
}

Result<std::size_t> LogDatabase::append_new(const StreamSchema& schema, Rows rows,
                                            std::stop_token stop,
                                            const std::vector<std::uint32_t>& copies) {
  DUNLIN_TRY(check_cells(schema, rows));
  std::uint64_t uncertain = 0;
  DUNLIN_ASSIGN(Rows fresh, node::new_rows(impl_->path, impl_->key->node(), schema, rows, copies,
                                           stop, &uncertain));
  const std::size_t count = fresh.size();
  if (count > 0) DUNLIN_TRY(append(schema, std::move(fresh), std::move(stop)));
  if (uncertain == 0) return count;
  return Error{Errc::compacted,
               "left out " + count_of(uncertain, "reading") +
                   " that an hourly rollup may count already; delete such hours to write them anew",
               "retention",
               R"({"stored":)" + std::to_string(count) + R"(,"uncertain":)" +
                   std::to_string(uncertain) + "}"};
}

Result<SourcePosition> LogDatabase::position(const std::string& source) const {
  return storage::read_source(impl_->path, source);
}

Result<SqlResult> LogDatabase::query(const std::string& sql, const SqlValues& values) const {
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(impl_->path));
  return node::assessed_query(reader, node::local_lateness(*impl_->missing, impl_->data_dir), sql,
                              values);
}

Result<void> LogDatabase::flush(std::chrono::milliseconds timeout) {
  return impl_->node->flush(timeout);
}

Result<LogDatabase::Delivery> LogDatabase::check_delivery() {
  if (impl_->node->role() == Role::gateway && !impl_->in_group) return Delivery{.archived = true};
  if (!impl_->replicates)
    return {Errc::not_connected, "this node runs alone; give it the key of a group, or a broker"};
  // After a timeout, the readings that are not durable yet have no Acks either.
  if (const Result<void> flushed = flush(std::chrono::seconds(1)); !flushed.ok()) {
    if (flushed.error().code != Errc::timeout) return flushed.error();
    return impl_->in_group ? Delivery{.peers = 0} : Delivery{};
  }
  if (impl_->in_group) return Delivery{.peers = impl_->node->peers_up_to_date()};

  const std::lock_guard lock(impl_->asking_mutex);
  // The broker may lose a request or its answer.
  constexpr Backoff kAskAgain{std::chrono::seconds(5), std::chrono::minutes(5)};
  const Instant now = steady_now();
  if (now - std::exchange(impl_->checked_at, now) > kAskAgain.first) impl_->ask_pause = {};
  if (now >= impl_->asked_at + impl_->ask_pause) {
    impl_->node->send_now();
    impl_->asked_at = now;
    impl_->ask_pause = kAskAgain.after(impl_->ask_pause);
  }
  const node::NodeReport report = impl_->node->report();
  const auto self =
      std::ranges::find(report.nodes, impl_->key->node(), &replication::NodeStatus::node);
  if (self == report.nodes.end()) return {Errc::closed, "the database is closed"};
  const auto delivered = [](const auto& log) { return log.unacked_entries == 0; };
  const bool archived = !report.round_runs && std::ranges::all_of(self->logs, delivered);
  if (archived) impl_->ask_pause = {};
  return Delivery{.archived = archived};
}

node::MissingReadingsWatch& LogDatabase::missing_readings() const {
  return *impl_->missing;
}

void LogDatabase::set_link_unmetered(std::chrono::seconds length) {
  impl_->node->order_link({.free_for = length});
}

std::string LogDatabase::node_id() const {
  return impl_->key->node().to_string();
}
std::string LogDatabase::path() const {
  return impl_->path;
}
void LogDatabase::close() {
  impl_->node->stop();
}

node::Node& node::Node::of(LogDatabase& database) {
  return *database.impl_->node;
}

}  // namespace dunlin
