#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <thread>

#include "common/base/telemetry/rate_limit.h"
#include "common/core/replication/replica.h"
#include "common/node/change_log.h"
#include "common/node/control_channel.h"
#include "common/node/disk.h"
#include "common/node/journal.h"
#include "common/node/known_servers.h"
#include "common/node/mailbox.h"
#include "common/node/muted.h"
#include "common/node/read_ahead.h"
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
class Node final : public NodeView, public ChangeLog, private TransportEvents {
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
  std::uint64_t journal_id() const { return journal_->id(); }  // see Journal::id()
  // Adds to the count of invalid input readings shown in the node's status. Never blocks.
  void count_refused(std::uint64_t readings);
  // See Origin::admits(). Blocks on the event loop.
  bool admits(const std::string& stream, bool may_be_new);
  // Sets the types of the failing inputs in the node's status. Never blocks.
  void set_failing(std::vector<std::string> types);
  // See Replica::excuse_silence(). Never blocks.
  void excuse_silence(std::string stream);
  // Blocks until all previously appended readings are durable.
  Result<void> flush(std::chrono::milliseconds timeout);
  static Error waits_in_memory();  // the error with the reason kOutcomeUnknown
  // Returns whether a gateway has acknowledged the newest entry of this node's log on `track`.
  bool delivered(Track track);
  // Passes an operator's order to an agent. Blocks on the event loop. report() shows the link.
  void order_link(replication::LinkOrder order);
  // Sends what waits for an agent's schedule now, and asks for Acks. Never blocks.
  void send_now();
  ControlChannel& control_channel() { return control_channel_; }

  LogId tables_log() override;
  void expect_change() override;
  Result<Seq> change(replication::Change change, const std::stop_token& stop) override;
  std::size_t gateways_holding(const SharedTables::Written& written) override;
  // See Replica::peers_up_to_date(). Blocks on the event loop.
  std::size_t peers_up_to_date();
  Role role() const { return options_.replica.in_group.value_or(options_.replica.role); }
  // Returns whether the node replicates as a gateway does, which a peer does too.
  bool is_gateway() const override { return options_.replica.role == Role::gateway; }
  replication::TableLogLimits table_limits() const override;
  Result<bool> import_segment(Bytes segment, Bytes certificate) override;
  void on_event(OnEvent callback) override;
  ProblemList& problems() override { return problems_; }
  bool keeps_tables() const {
    return options_.replica.role == Role::gateway || options_.replica.interest.tables;
  }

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
  BrokerState broker() const override { return link_.state(); }
  DiskState disk_state() const override { return disk_->state(); }
  Disk& disk() { return *disk_; }
  void on_replicated(OnReplicated callback) override;
  void on_readings(OnReadings callback) override;

  // Flushes, disconnects from the broker and stops. Idempotent.
  void stop();
  // See Replica::owns_epoch(). Call it after stop().
  bool owns_epoch() const { return replica_.owns_epoch(); }

  // Returns the time of this process's nodes (process_clock.h).
  static Moment now();

 private:
  using Task = Mailbox::Task;
  struct Parked {
    replication::Append append;
    bool needs_journal = false;
    // Gets whether the caller must wait for the commit. Null for an append from the journal.
    std::shared_ptr<std::promise<Result<bool>>> result = {};
  };

  Node(NodeOptions options, std::unique_ptr<Transport> transport, Signer& signer,
       Verifier& verifier, std::unique_ptr<Verifier> ahead);

  void on_connected() override;
  void on_disconnected(const Error& reason) override;
  void on_message(std::string_view topic, ByteView payload, bool retained) override;

  void replay(std::vector<replication::Append> appends);
  Result<void> await_commit(const std::stop_token& stop);
  void post(Task task);
  void note_own_readings(const replication::Write& write);
  void run_or_post(std::unique_lock<std::mutex> lock, Task task);
  // Calls `question` on the loop thread and returns its answer; nothing when the loop has ended.
  template <typename Question>
  auto ask(Question question) -> std::optional<decltype(question(Moment{}))>;
  NodeReport report_after(const Moment& now, const NodeId* after, std::size_t nodes);
  bool work_waits() const;                   // the caller must hold mutex_
  Instant next_wake(Instant current) const;  // the caller must hold both locks, turn_ and mutex_
  void wait_for_work(std::unique_lock<std::mutex>& lock);
  void run();
  void step(const Moment& now, replication::Input input);
  void retry_parked(const Moment& now);
  void carry_out(const Moment& now);
  void read_ahead(replication::Lane lane, replication::Received message);
  void read_message(const Moment& now, replication::Received message);
  void read_messages();
  void note_protocol(const replication::Received& message);
  void read_bulk();
  void send(const replication::Send& send);
  void send_retained();
  void count_link();
  void steer_link();
  void leave_backbone();
  std::string servers_filter() const;
  void on_servers(const Moment& now);
  void publish_servers();
  void report_problems();
  void mute(const Muted::Writer& writer, const std::string& topic);
  std::vector<Transport::Subscription> all_subscriptions() const;
  void listen();
  void publish(const Event& event);
  void report_notice(const Moment& now, const replication::Notice& notice);

  NodeOptions options_;
  replication::Replica replica_;
  std::unique_ptr<Transport> transport_;
  ControlChannel control_channel_;
  std::unique_ptr<Disk> disk_;
  std::unique_ptr<Journal> journal_;  // belongs to the event loop

  std::mutex stop_mutex_;
  // The thread that runs the replica holds this mutex; see run_or_post(). Lock it before mutex_.
  std::mutex turn_;
  std::mutex mutex_;
  std::condition_variable wake_;
  Instant wakes_at_{};               // when the event loop wakes if no work arrives
  std::deque<Task> tasks_;           // work that other threads have queued for the event loop
  Mailbox mailbox_;                  // messages from other nodes
  Mailbox bulk_;                     // old data that we asked peers for; has the lowest priority
  Muted muted_;                      // senders that are ignored for flooding
  Instant live_at_{};                // when new readings last arrived from a peer
  TokenBucket lone_pushes_{20, 20};  // while it has tokens, each Continuation is read at once
  Instant gathers_until_{};          // until then, Continuations wait for each other
  Instant read_at_{};                // until then, `mailbox_` has only such messages
  bool closing_ = false;             // refuses new appends
  bool stopping_ = false;            // the event loop exits once its queue is empty
  bool ended_ = false;               // the loop has ended

  std::vector<std::string> failing_;  // the last argument of set_failing(); guarded by mutex_
  std::optional<std::string> heard_servers_;  // waits for on_servers(); guarded by mutex_
  std::condition_variable durable_changed_;
  replication::Ticket last_ticket_ = 0;     // guarded by mutex_
  replication::Ticket durable_ticket_ = 0;  // guarded by mutex_

  BrokerLink link_{transport_ != nullptr && !options_.replica.in_group};
  ProblemList problems_{[this] { report_problems(); }};
  std::atomic<std::uint64_t> messages_dropped_{0};
  // The messages in both directions with typical headers, for a transport that cannot count.
  std::atomic<std::uint64_t> estimated_bytes_{0};

  // The following members belong to the event loop.
  std::deque<Parked> parked_;  // appends that wait for room, in order
  bool flush_wanted_ = false;
  // These promises answer callers who wait for a table change or an import to be durable.
  std::shared_ptr<std::promise<Result<Seq>>> change_;
  std::shared_ptr<std::promise<Result<bool>>> import_;
  OnEvent on_event_;
  std::optional<std::vector<Event>> early_events_{std::in_place};  // until the first on_event()
  ReadAhead ahead_;    // messages taken out of the mailbox
  Instant bulk_at_{};  // backlog processing pauses until this time
  // Queued disk reads for backlog that peers requested. To avoid delaying live messages, they run
  // one at a time and only while the send queue is short. On overflow the oldest read is dropped,
  // and the peer retries.
  std::deque<replication::Read> bulk_reads_;
  std::optional<replication::Token> bulk_reading_;  // the read in progress
  std::uint64_t refused_ = 0;                       // refused messages and segments
  std::uint64_t mutes_ = 0;
  bool listens_narrowly_ = false;        // we subscribe to each peer separately, to omit muted ones
  bool listens_anew_ = false;            // the loop must renew its subscriptions
  std::map<std::string, Bytes> unsent_;  // retained messages that wait for the transport, by topic
  TokenBucket server_corrections_{1, 5};  // bounds the answers to outdated lists of servers
  OnReplicated on_replicated_;
  OnReadings on_readings_;
  // The earliest timestamp among this node's readings that are on their way to the disk.
  std::optional<UtcMicros> own_earliest_;
  RateLimit notices_;
  std::map<NodeId, Problem> other_protocols_;  // online peers of another major version
  replication::LinkMode link_mode_ = replication::LinkMode::open;  // as the transport knows it
  replication::LinkTrouble link_trouble_;
  replication::LinkUsed link_used_;
  Instant count_link_at_{};
  std::vector<replication::Vector::Problem> reported_problems_;
  std::thread thread_;
};

}  // namespace dunlin::node
