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

#include "common/replication/replica.h"
#include "common/runtime/disks.h"
#include "common/runtime/mailbox.h"
#include "common/runtime/muted.h"
#include "common/runtime/read_ahead.h"
#include "common/runtime/tables/change_log.h"
#include "common/telemetry/rate_limit.h"
#include "dunlin/transport.h"

namespace dunlin::runtime {

struct NodeOptions {
  std::string fleet;
  bool broker_exposed = false;  // the link is unencrypted and leaves this machine
  bool left_backbone = false;   // clear our old retained presence in the backbone
  replication::ReplicaOptions replica;
  DiskOptions disk;
  // Bytes of messages that may wait (see Mailbox). Answers to Fetch may take half as much again.
  std::size_t mailbox_bytes_max = 16 * 1024 * 1024;
  Duration muted_for =
      std::chrono::minutes(1);  // how long a flooding sender is ignored (see Muted)
};

// Drives one replica with a real clock, a store and a transport. Its threads are the loop, one disk
// thread for each database file, an optional one that reads ahead, and the transport's own. The
// loop owns the replica and lends it to appending threads. Threads share only the mailbox, in which
// bulk messages come last. Any thread may call the public functions.
class Node final : public NodeView, public ChangeLog, private TransportEvents {
 public:
  // The keys must outlive the node. `transport` may be null for a node that only keeps its own log.
  // If the verifier `ahead` is given, a separate thread decodes and verifies waiting messages. This
  // helps a gateway with a spare core.
  static Result<std::unique_ptr<Node>> start(NodeOptions options, storage::Shards shards,
                                             std::unique_ptr<Transport> transport, Signer& signer,
                                             Verifier& verifier,
                                             std::unique_ptr<Verifier> ahead = {});
  ~Node() override;

  // Appends readings to the log. Returns once they are accepted in memory, which blocks while the
  // disk is behind; flush() makes them durable. Errors as for replication::Append; `closed` when
  // the node has stopped.
  Result<void> append(StreamSchema schema, Rows rows, bool since_boot, std::stop_token stop = {});
  // Counts readings that an input could not read; the node's status shows the number. Never blocks.
  void count_refused(std::uint64_t readings);
  // Returns when everything appended before is on the disk.
  Result<void> flush(std::chrono::milliseconds timeout);

  LogId tables_log() override;
  Result<Seq> change(const LogId& log, UnknownOp op, const std::stop_token& stop) override;
  std::size_t gateways_holding(Epoch epoch, Seq entry) override;
  Result<bool> import_segment(Bytes segment, Bytes certificate) override;
  void on_event(OnEvent callback) override;
  bool keeps_tables() const {
    return options_.replica.role == Role::gateway || options_.replica.interest.tables;
  }

  NodeReport report() override;
  bool revoked(const NodeId& who) override;
  bool keeps_other_cells() override;
  BrokerState broker() const override { return link_.state(); }
  DiskState disk_state() const override { return disks_->state(); }
  void on_replicated(OnReplicated callback) override;
  // Sets a function that runs after each connection to the broker, at once if connected already,
  // and repeatedly during a handshake. It may run on any thread, but never twice at a time.
  void on_connection(std::function<void()> callback);

  // Flushes, disconnects from the broker and stops. Idempotent.
  void stop();

  static Moment now();

 private:
  using Task = Mailbox::Task;
  struct Parked {
    replication::Append append;
    std::shared_ptr<std::promise<Result<void>>> result;
  };

  Node(NodeOptions options, std::unique_ptr<Transport> transport, Signer& signer,
       Verifier& verifier, std::unique_ptr<Verifier> ahead);

  void on_handshake() override;
  void on_connected() override;
  void on_disconnected(const Error& reason) override;
  void on_message(std::string_view topic, ByteView payload, bool retained) override;

  void post(Task task);
  // Calls `question` on the loop thread and returns its answer; nothing when the loop has ended.
  template <typename Question>
  auto ask(Question question) -> std::optional<decltype(question(Moment{}))>;
  NodeReport report_after(const Moment& now, const NodeId* after);
  bool work_waits() const;                   // requires mutex_
  Instant next_wake(Instant current) const;  // requires turn_ and mutex_
  void wait_for_work(std::unique_lock<std::mutex>& lock);
  void run();
  void tell_of_connection();
  void step(const Moment& now, replication::Input input);
  void retry_parked(const Moment& now);
  void carry_out(const Moment& now);
  void read_ahead(replication::Lane lane, replication::Received message);
  void read_message(const Moment& now, replication::Received message);
  void read_messages();
  void read_bulk();
  void send(const replication::Send& send);
  void leave_backbone();
  void mute(const Muted::Writer& writer, const std::string& topic);
  std::vector<Transport::Subscription> all_subscriptions() const;
  void listen();
  void tell(const Moment& now, const replication::Notice& notice);

  NodeOptions options_;
  replication::Replica replica_;
  std::unique_ptr<Transport> transport_;
  std::unique_ptr<Disks> disks_;

  std::mutex stop_mutex_;
  // The thread that holds this mutex may do the loop's work. An appending thread takes it while the
  // loop is idle, which saves two thread switches. Lock it before mutex_.
  std::mutex turn_;
  std::mutex mutex_;
  std::condition_variable wake_;
  Instant wakes_at_{};      // when the loop wakes by itself
  std::deque<Task> tasks_;  // from threads of this machine
  Mailbox mailbox_;         // messages from other nodes
  Mailbox bulk_;            // answers to Fetch; handled one at a time, after all others
  Muted muted_;             // writers that flood
  Instant live_at_{};       // when the last live segments arrived
  bool closing_ = false;    // refuses new appends
  bool stopping_ = false;   // the loop ends after its tasks
  bool ended_ = false;      // the loop has ended

  std::condition_variable durable_changed_;
  replication::Ticket last_ticket_ = 0;     // guarded by mutex_
  replication::Ticket durable_ticket_ = 0;  // guarded by mutex_

  std::mutex connection_mutex_;
  std::function<void()> on_connection_;  // guarded by connection_mutex_
  BrokerLink link_;
  std::atomic<std::uint64_t> messages_dropped_{0};

  // For the loop only.
  std::deque<Parked> parked_;  // appends that wait for room, in order
  bool flush_wanted_ = false;
  std::shared_ptr<std::promise<Result<Seq>>> change_;   // the change that is not durable yet
  std::shared_ptr<std::promise<Result<bool>>> import_;  // the segment that is not durable yet
  OnEvent on_event_;
  ReadAhead ahead_;    // messages taken out of the mailbox
  Instant bulk_at_{};  // the bulk lane rests until then
  // Reads for the bulk lane, started one at a time and only while few bytes wait for the broker, so
  // that live messages are not delayed. The node may drop the oldest read; its peer then asks
  // again.
  std::deque<replication::Read> bulk_reads_;
  std::optional<replication::Token> bulk_reading_;  // the read in progress
  std::uint64_t refused_ = 0;                       // refused messages and segments
  std::uint64_t mutes_ = 0;
  bool listens_narrowly_ = false;  // subscribed to named writers only
  bool listens_anew_ = false;      // the loop must renew its subscriptions
  OnReplicated on_replicated_;
  RateLimit notices_;
  std::thread thread_;
};

}  // namespace dunlin::runtime
