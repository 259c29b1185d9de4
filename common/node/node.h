#pragma once

#include <functional>
#include <memory>
#include <stop_token>
#include <string>

#include "common/core/replication/replica.h"
#include "common/node/change_log.h"
#include "common/node/control_channel.h"
#include "common/node/disk.h"
#include "common/node/journal.h"
#include "common/node/known_servers.h"
#include "dunlin/transport.h"

namespace dunlin {
class LogDatabase;
}

namespace dunlin::node {

// The reason of an error after which readings wait in memory, and may still be stored.
inline constexpr char kOutcomeUnknown[] = "outcome_unknown";

struct NodeOptions {
  std::string fleet;
  bool broker_exposed = false;  // the link is unencrypted and leaves this machine
  // True if this agent used to replicate the whole fleet. It must then delete the retained MQTT
  // message that announced this to the gateways.
  bool left_backbone = false;
  std::optional<KnownServers> servers = {};  // set in a fleet that has a server
  // In a group: returns the state of the transport's links. Empty for a peer that runs alone.
  std::function<group::State()> group_state = {};
  replication::ReplicaOptions replica;
  DiskOptions disk;
  JournalOptions journal;
  // Capacity of the incoming message queue. Requested backlog has a second queue of half this size.
  std::size_t mailbox_bytes_max = 16 * 1024 * 1024;
  Duration muted_for =
      std::chrono::minutes(1);  // how long a flooding sender is ignored (see Muted)
};

struct AppendOptions {
  bool provisional = false;  // these three as in replication::Append
  std::int64_t import = 0;
  std::string token = {};
  // The caller calls flush() before it confirms the readings to anybody, so they need no journal.
  bool flushes = false;
};

// Connects a Replica, the replication state machine, to the real clock, storage and network. All
// public functions are thread-safe.
//
// An event loop thread runs the replica, and other threads queue their results for it. While it is
// idle, a writer or the disk thread runs the replica instead, and so also the callbacks. A callback
// must not block, or take a lock whose holder waits for the node or for Disk::use_store().
class Node final : public NodeView, public ChangeLog {
 public:
  // `signer` and `verifier` must outlive the node. `transport` may be null for a standalone node.
  // If `ahead` is given, a separate thread uses it to decode and verify queued messages. This helps
  // a gateway with a spare core.
  static Result<std::unique_ptr<Node>> start(NodeOptions options, storage::LogStore store,
                                             std::unique_ptr<Transport> transport, Signer& signer,
                                             Verifier& verifier,
                                             std::unique_ptr<Verifier> ahead = {});
  ~Node() override;
  // Returns the node of a database. Only the code that assembles a program calls this, and passes
  // on the parts that a feature needs.
  static Node& of(LogDatabase& database);

  // Appends readings to the log. Returns once they survive the end of the process; flush() makes
  // them survive a power cut. Rows with a source need no journal, because their caller reads them
  // again. Blocks if the disk cannot keep up. Returns the errors of replication::Append, `closed`
  // if the node has stopped, and `storage_full` with the reason kOutcomeUnknown.
  Result<void> append(StreamSchema schema, Rows rows, AppendOptions options = {},
                      const std::stop_token& stop = {});
  // Like append() with AppendOptions::flushes, but waits for no thread and touches no file. Returns
  // `backpressure`, and has done nothing, if it would have to.
  Result<void> try_append(const StreamSchema& schema, const Rows& rows, AppendOptions options);
  std::uint64_t journal_id() const;  // see Journal::id()
  // Adds to the count of invalid input readings shown in the node's status. Never blocks.
  void count_refused(std::uint64_t readings);
  // See Replica::admits(). Blocks on the event loop.
  bool admits(const std::string& stream, bool may_be_new);
  // Sets the types of the failing inputs in the node's status. Never blocks.
  void set_failing(std::vector<std::string> types);
  // See Replica::excuse_silence(). Never blocks.
  void excuse_silence(std::string stream);
  // Blocks until all previously appended readings are durable.
  Result<void> flush(std::chrono::milliseconds timeout);
  // Like flush(), but returns at once and calls `done` later, exactly once. Callers that wait
  // together share a commit. Errors: `storage_full` with kOutcomeUnknown after 2 s, `timeout` after
  // 20 s or soon after `stop`, and `closed`. The readings may still reach the disk then. `done`
  // must not call the node.
  using OnDurable = std::function<void(const Result<void>&)>;
  void when_durable(std::stop_token stop, OnDurable done);
  // Returns whether a gateway has acknowledged the newest entry of this node's log on `track`.
  bool delivered(Track track);
  // Passes an operator's order to an agent. Blocks on the event loop. report() shows the link.
  void order_link(replication::LinkOrder order);
  // Sends what waits for an agent's schedule now, and asks for Acks. Never blocks.
  void send_now();
  ControlChannel& control_channel();

  LogId tables_log() override;
  void expect_change() override;
  Result<Seq> change(replication::Change change, const std::stop_token& stop) override;
  std::size_t gateways_holding(const SharedTables::Written& written) override;
  // See Replica::peers_up_to_date(). Blocks on the event loop.
  std::size_t peers_up_to_date();
  Role role() const;
  // Returns whether the node replicates as a gateway does, which a peer does too.
  bool is_gateway() const override;
  replication::TableLogLimits table_limits() const override;
  Result<bool> import_segment(Bytes segment, Bytes certificate) override;
  void on_event(OnEvent callback) override;
  ProblemList& problems() override;
  bool keeps_tables() const;

  // `with_gaps` leaves out the complete logs of agents, which are two thirds of a report.
  enum class Logs { all, with_gaps };
  NodeReport report(Logs logs);
  NodeReport report() override { return report(Logs::all); }
  NodeReport gaps_report() override { return report(Logs::with_gaps); }
  NodeReport brief_report() override;
  bool revoked(const NodeId& who) override;
  bool keeps_other_cells() override;
  void announce(const std::string& prefix, const std::string& capability) override;
  void grant_tables(const replication::TableGrants& grants) override;
  bool hears_of_customers() override;
  std::set<NodeId> refused_tables() override;
  BrokerState broker() const override;
  DiskState disk_state() const override;
  Disk& disk();
  void on_replicated(OnReplicated callback) override;
  void on_readings(OnReadings callback) override;

  // Flushes, disconnects from the broker and stops. Idempotent.
  void stop();
  // See Replica::owns_epoch(). Call it after stop().
  bool owns_epoch() const;

  // Returns the time of this process's nodes (process_clock.h).
  static Moment now();

 private:
  struct Parts;  // the classes in loop/, each with the state of one job

  explicit Node(std::unique_ptr<Parts> parts);
  template <typename Answer, typename Question>
  Answer ask(Answer after_end, Question question);

  const std::unique_ptr<Parts> parts_;
};

}  // namespace dunlin::node
