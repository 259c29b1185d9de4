#include "common/node/node.h"

#include <algorithm>

#include "common/base/data_files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "common/core/replication/envelope.h"
#include "common/node/link_problems.h"
#include "common/node/process_clock.h"
#include "common/node/quotas.h"
#include "common/node/replica_start.h"
#include "common/node/topics.h"
#include "common/security/keys.h"

namespace dunlin::node {

namespace {

using namespace replication;

constexpr auto kIdleWait = std::chrono::seconds(60);
// To ignore a peer that floods it, a node subscribes to each other peer separately. It does so only
// if that takes at most this many subscriptions.
constexpr std::size_t kNamedFiltersMax = 4096;
// Time limit for the last flush, chosen so that the whole shutdown takes at most 5 s.
constexpr auto kStopFlush = std::chrono::seconds(3);
// Backlog is sent only while the transport has at most this many unsent bytes.
constexpr std::size_t kBulkUnsentBytes = 32 * 1024;
constexpr Duration kUnsentPoll = std::chrono::milliseconds(2);
constexpr std::size_t kBulkReadsMax = 64;
// For this long after a segment with new readings arrives, the loop spends at most half of its time
// on backlog (bulk) messages.
constexpr Duration kLiveComes = std::chrono::milliseconds(200);
// A background thread decodes up to this many messages with backlog in advance. While new readings
// are arriving, the limit is one message, so that the backlog does not delay them.
constexpr std::size_t kBulkAhead = 4;
// The event loop processes messages for this long before it checks for completed disk requests.
constexpr Duration kReadingTime = std::chrono::milliseconds(2);
// Many lone readings wait this long for each other, and then share a wake-up and a commit.
constexpr Duration kGatherTime = std::chrono::milliseconds(250);
constexpr Duration kRetainedPoll = std::chrono::milliseconds(20);
// The headers of MQTT, TLS, TCP and IP of a message and of its TCP acknowledgement.
constexpr std::size_t kHeaderBytes = 130;

std::string_view notice_name(Notice::Kind kind) {
  switch (kind) {
    case Notice::Kind::refused:
      return "message_refused";
    case Notice::Kind::fork:
      return "fork_detected";
    case Notice::Kind::epoch_begun:
      return "epoch_begun";
    case Notice::Kind::clone:
      return "clone_detected";
    case Notice::Kind::revoked:
      return "node_revoked";
    case Notice::Kind::flush_late:
      return "flush_late";
    case Notice::Kind::former_backlog_late:
      return "former_backlog_late";
    case Notice::Kind::former_backlog_settled:
      return "former_backlog_settled";
    case Notice::Kind::lost:
      return "entries_lost";
    case Notice::Kind::reduced:
      return "readings_reduced_to_summaries";
    case Notice::Kind::cut:
      return "readings_cut";
    case Notice::Kind::labels_dropped:
      return "labels_dropped";
    case Notice::Kind::peer_up:
      return "peer_up";
    case Notice::Kind::peer_down:
      return "peer_down";
    case Notice::Kind::caught_up:
      return "tables_caught_up";
    case Notice::Kind::storage_failed:
      return "storage_failed";
  }
  return "notice";
}

// Converts a notice of the replica to an Event of the public API, if it has an equivalent.
std::optional<Event> event_for(const Notice& notice) {
  switch (notice.kind) {
    case Notice::Kind::peer_up:
      return Event{Event::Kind::peer_up, notice.node.to_string(), notice.detail};
    case Notice::Kind::peer_down:
      return Event{Event::Kind::peer_down, notice.node.to_string(), notice.detail};
    case Notice::Kind::caught_up:
      return Event{Event::Kind::caught_up, notice.node.to_string()};
    case Notice::Kind::cut:
      return Event{Event::Kind::cut, notice.node.to_string(), notice.detail};
    case Notice::Kind::storage_failed:
      return Event{Event::Kind::error, "", notice.detail};
    default:
      return std::nullopt;
  }
}

// Returns whether a log adds nothing to the lag or the problems of its author.
bool is_complete(const LogStatus& log) {
  return log.missing_entries == 0 && log.lost_readings == 0 && log.reduced_readings == 0 &&
         log.gone.empty() && log.cut.empty() && !log.forked;
}

}  // namespace

Moment Node::now() {
  return process_clock::now();
}

Node::Node(NodeOptions options, std::unique_ptr<Transport> transport, Signer& signer,
           Verifier& verifier, std::unique_ptr<Verifier> ahead)
    : options_(std::move(options)),
      replica_(options_.replica, Nonce{security::random_u64()}, signer, verifier),
      transport_(std::move(transport)),
      control_channel_(transport_.get(), [this] { post([this](const Moment&) { listen(); }); }),
      mailbox_(options_.mailbox_bytes_max),
      bulk_(options_.mailbox_bytes_max / 2),
      muted_(options_.muted_for),
      ahead_(std::move(ahead)) {}

Result<std::unique_ptr<Node>> Node::start(NodeOptions options, storage::LogStore store,
                                          std::unique_ptr<Transport> transport, Signer& signer,
                                          Verifier& verifier, std::unique_ptr<Verifier> ahead) {
  DUNLIN_ASSIGN(storage::Contents contents, store.load());
  std::vector<Append> unstored;
  DUNLIN_ASSIGN(std::unique_ptr<Journal> journal,
                Journal::open(store.options().path + kJournalSuffix, options.journal, signer.node(),
                              contents, unstored));
  const process_clock::Boot boot =
      process_clock::start(options.replica.role == Role::gateway,
                           static_cast<UtcMicros>(contents.own_hlc.millis()) * 1000);
  options.replica.origin.boot_id = boot.kernel_id;
  options.replica.origin.hardware_clock = boot.hardware_clock;
  DUNLIN_ASSIGN(options.replica.origin.boot, store.note_boot(boot.key));
  options.disk.node = signer.node();
  options.disk.role = options.replica.in_group.value_or(options.replica.role);
  options.disk.has_broker = options.replica.origin.has_broker;
  options.disk.former_nodes = options.replica.former_nodes;
  const auto quotas = options.disk.quotas = std::make_shared<Quotas>();
  if (options.replica.role == Role::gateway) {
    options.replica.receiver.quota = {
        [quotas](const NodeId& device) { return quotas->admits({device}); },
        [quotas](const NodeId& device, std::uint64_t bytes) { quotas->charge({device}, bytes); }};
  }

  std::unique_ptr<Node> node(
      new Node(std::move(options), std::move(transport), signer, verifier, std::move(ahead)));
  node->journal_ = std::move(journal);
  node->disk_ = std::make_unique<Disk>(
      node->options_.disk, std::move(store), verifier, [n = node.get()](Input input) {
        // A client may wait for this write, so save the switch to the loop if that is idle.
        const bool ends_write = std::holds_alternative<WriteFinished>(input);
        Task task = [n, input = std::move(input)](const Moment& now) { n->step(now, input); };
        if (!ends_write) return n->post(std::move(task));
        n->run_or_post(std::unique_lock(n->mutex_), std::move(task));
      });
  DUNLIN_TRY(node->replica_.start(now(), replica_start(std::move(contents))));
  if (node->options_.replica.link.paced()) node->link_.rest();
  node->steer_link();  // an agent without a budget left must not even connect
  node->post([n = node.get()](const Moment& moment) {
    // Report soon even without problems, because gateways still show those of the last run.
    if (n->options_.replica.role == Role::agent)
      n->replica_.set_problems(moment, n->reported_problems_);
    n->carry_out(moment);
  });
  node->thread_ = std::thread([n = node.get()] { n->run(); });
  if (!unstored.empty()) node->replay(std::move(unstored));
  if (node->transport_ != nullptr) {
    const ReplicaOptions& replica = node->options_.replica;
    Will will{
        will_topic(node->options_.fleet, replica.cells, node->replica_.presence(), signer.node()),
        node->replica_.will()};
    DUNLIN_TRY(node->transport_->start(*node, node->all_subscriptions(), std::move(will)));
  }
  return node;
}

// Waits for the commit, so that the first query and the inputs' search for copies see the readings.
void Node::replay(std::vector<Append> appends) {
  std::size_t readings = 0;
  {
    const std::lock_guard lock(mutex_);
    for (Append& append : appends) {
      append.ticket = ++last_ticket_;
      readings += append.rows.size();
    }
  }
  telemetry::info("journal_replayed", {{"readings", readings}});
  (void)ask([&](const Moment& now) {
    for (Append& append : appends) parked_.push_back({std::move(append)});
    retry_parked(now);
    return true;
  });
  (void)await_commit({});
}

Node::~Node() {
  stop();
}

void Node::stop() {
  const std::lock_guard one_at_a_time(stop_mutex_);
  if (!thread_.joinable()) {
    if (disk_ != nullptr) disk_->stop();
    return;
  }
  {
    const std::lock_guard lock(mutex_);
    closing_ = true;  // refuse new appends, so that the flush below misses none
  }
  if (const Result<void> flushed = flush(kStopFlush); !flushed.ok())
    telemetry::error("readings_not_stored",
                     {{"error", flushed.error().message()},
                      {"next", "check the disk; the next start stores what the journal has"}});
  // Another short program may wait for our Ack.
  if (options_.replica.in_group) {
    (void)ask([&](const Moment& now) {
      step(now, SendNow{});
      return true;
    });
  }
  if (options_.replica.role == Role::agent && !options_.replica.in_group)
    announce(replication::kStopping, replication::kStopping);
  // The broker's last-will message tells the peers that this node has left.
  if (transport_ != nullptr) transport_->stop(false);
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  durable_changed_.notify_all();
  thread_.join();
  disk_->stop();
  journal_->close();
}

// ---- callers ----

void Node::post(Task task) {
  {
    const std::lock_guard lock(mutex_);
    tasks_.push_back(std::move(task));
  }
  wake_.notify_one();
}

// Runs a task on the calling thread if the loop sleeps and has no work, which saves two thread
// switches. Otherwise queues the task for the loop. `lock` must hold mutex_.
void Node::run_or_post(std::unique_lock<std::mutex> lock, Task task) {
  std::unique_lock turn(turn_, std::try_to_lock);
  const Moment moment = now();
  if (turn.owns_lock() && !work_waits() && moment.mono < wakes_at_) {
    lock.unlock();
    task(moment);
    lock.lock();
    const Instant wakes_at = next_wake(moment.mono);
    if (wakes_at >= wakes_at_) return;
    wakes_at_ = wakes_at;
  } else {
    tasks_.push_back(std::move(task));
  }
  lock.unlock();
  turn = {};
  wake_.notify_one();
}

Result<void> Node::append(StreamSchema schema, Rows rows, AppendOptions options,
                          const std::stop_token& stop) {
  auto result = std::make_shared<std::promise<Result<bool>>>();
  std::future<Result<bool>> done = result->get_future();
  const bool needs_journal = !options.flushes && !rows.empty() && rows.source().empty();
  // Callers block until their batch is accepted, so at most one batch per thread is queued.
  auto append =
      std::make_shared<Append>(Append{std::move(schema), std::move(rows), options.provisional, 0});
  append->import = options.import;
  append->token = std::move(options.token);
  const Task take = [this, append, needs_journal, result](const Moment& now) {
    parked_.push_back({std::move(*append), needs_journal, result});
    retry_parked(now);
  };
  {
    std::unique_lock lock(mutex_);
    if (closing_) return {Errc::closed, "the node is stopping"};
    append->ticket = ++last_ticket_;
    append->since = steady_now();
    run_or_post(std::move(lock), take);
  }
  while (done.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) {
    if (!stop.stop_requested()) continue;
    // A stop was requested, but the append cannot be cancelled: the loop thread may be running it.
    // Wait briefly for its result, then give up.
    if (done.wait_for(std::chrono::milliseconds(100)) == std::future_status::ready) break;
    return {Errc::closed, "the node stopped while it waited for the disk"};
  }
  DUNLIN_ASSIGN(const bool needs_commit, done.get());
  return needs_commit ? await_commit(stop) : Result<void>();
}

Result<void> Node::await_commit(const std::stop_token& stop) {
  // A full agent first deletes old readings, and then repeats the write.
  constexpr int kTriesOnFullDisk = 20;
  for (int tries = 1;; ++tries) {
    const Result<void> flushed = flush(std::chrono::milliseconds(100));
    if (flushed.ok() || flushed.error().code != Errc::timeout) return flushed;
    if (stop.stop_requested())
      return {Errc::closed, "the node stopped while it waited for the disk"};
    if (tries >= kTriesOnFullDisk && !disk_->state().writable) return waits_in_memory();
  }
}

Error Node::waits_in_memory() {
  return {Errc::storage_full,
          "the disk is full or cannot be written; the readings wait in memory, and may still be "
          "stored",
          kOutcomeUnknown};
}

void Node::count_refused(std::uint64_t readings) {
  const std::lock_guard lock(mutex_);
  if (ended_) return;
  tasks_.push_back([this, readings](const Moment&) { replica_.count_refused(readings); });
  wake_.notify_one();
}

void Node::excuse_silence(std::string stream) {
  post([this, stream = std::move(stream)](const Moment&) { replica_.excuse_silence(stream); });
}

void Node::set_failing(std::vector<std::string> types) {
  {
    const std::lock_guard lock(mutex_);
    if (std::exchange(failing_, types) == types) return;
  }
  post([this, types = std::move(types)](const Moment& now) {
    replica_.set_failing(now, types);
    carry_out(now);
  });
}

// Passes the most urgent problems on to an agent's gateways, or to a peer's neighbours.
void Node::report_problems() {
  if (role() == Role::gateway) return;
  post([this](const Moment& now) {
    std::vector<Problem> all = problems_.all();
    std::ranges::stable_sort(all, {}, &Problem::severity);
    std::vector<replication::Vector::Problem> own;
    for (const Problem& problem : all) {
      if (problem.node || own.size() == replication::kVectorProblemsMax) continue;
      const std::string& said = problem.data.empty() ? problem.cause : problem.data;
      own.push_back({problem.code, fitted_utf8(said, replication::kProblemCauseBytesMax),
                     problem.severity != Problem::Severity::notice});
    }
    if (std::exchange(reported_problems_, own) != own) replica_.set_problems(now, std::move(own));
    carry_out(now);
  });
}

Result<void> Node::flush(std::chrono::milliseconds timeout) {
  std::unique_lock lock(mutex_);
  const Ticket ticket = last_ticket_;
  if (!stopping_) {
    run_or_post(std::move(lock), [this](const Moment& now) {
      flush_wanted_ = !parked_.empty();  // also flush appends that still wait for room
      step(now, Flush{});
    });
    lock = std::unique_lock(mutex_);
  }
  const bool done = durable_changed_.wait_for(
      lock, timeout, [&] { return durable_ticket_ >= ticket || stopping_; });
  if (!done) return {Errc::timeout, "readings are not on the disk yet"};
  if (durable_ticket_ < ticket) return {Errc::closed, "the node stopped"};
  return {};
}

template <typename Question>
auto Node::ask(Question question) -> std::optional<decltype(question(Moment{}))> {
  auto promise = std::make_shared<std::promise<decltype(question(Moment{}))>>();
  auto answer = promise->get_future();
  {
    const std::lock_guard lock(mutex_);
    if (ended_) return std::nullopt;
    tasks_.push_back([promise, question = std::move(question)](const Moment& now) {
      promise->set_value(question(now));
    });
  }
  wake_.notify_one();
  return answer.get();
}

LogId Node::tables_log() {
  return ask([&](const Moment&) { return LogId{replica_.self(), replica_.epoch(), kTablesTrack}; })
      .value_or(LogId{});
}

void Node::expect_change() {
  (void)ask([&](const Moment& now) {
    step(now, replication::ExpectChange{});
    return true;
  });
}

Result<Seq> Node::change(Change change, const std::stop_token& stop) {
  // Check for a full disk before appending the table change. Once the change is in the log, we can
  // no longer withdraw it and report a failure. On a gateway, it may use min_free_bytes.
  constexpr std::uint64_t kMarginBytes = 1 << 20;
  // The last measurement may be ten seconds old, and an empty task repeats it.
  if (!disk_->state().writable)
    (void)disk_->use_store([](storage::LogStore&) { return Result<void>(); }, /*grows=*/true);
  const DiskState disk = disk_->state();
  const bool fits_reserve =
      disk.disk_free > kMarginBytes && disk.disk_free < disk_->options().free_min + kMarginBytes;
  if (!disk.writable && !fits_reserve)
    return {Errc::storage_full, "the disk has no room for changes of the tables"};
  auto result = std::make_shared<std::promise<Result<Seq>>>();
  std::future<Result<Seq>> done = result->get_future();
  {
    std::unique_lock lock(mutex_);
    if (closing_) return {Errc::closed, "the node is stopping"};
    run_or_post(std::move(lock), [this, result, change = std::move(change)](const Moment& now) {
      const Result<void> taken = replica_.step(now, change);
      if (taken.ok()) change_ = result;
      if (!taken.ok()) result->set_value(taken.error());
      carry_out(now);
    });
  }
  while (done.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) {
    if (stop.stop_requested())
      return {Errc::closed, "the program stopped while the change waited for the disk"};
  }
  return done.get();
}

replication::TableLogLimits Node::table_limits() const {
  return options_.replica.receiver.tables;
}

std::size_t Node::gateways_holding(const SharedTables::Written& written) {
  const Track track = written.track == kManagementTrack.value ? kManagementTrack : kTablesTrack;
  const LogId log{replica_.self(), Epoch{written.epoch}, track};
  return ask([&](const Moment&) { return replica_.gateways_holding(log, written.entry); })
      .value_or(0);
}

std::size_t Node::peers_up_to_date() {
  return ask([&](const Moment&) { return replica_.peers_up_to_date(); }).value_or(0);
}

bool Node::delivered(Track track) {
  return ask([&](const Moment&) { return replica_.delivered(track); }).value_or(false);
}

void Node::order_link(LinkOrder order) {
  (void)ask([&](const Moment& now) {
    count_link();  // earlier bytes must not become free
    const LinkTrouble before = link_trouble_;
    step(now, std::move(order));
    // The order's own report may leave before the problems change, and the next one hours later.
    if (link_trouble_ != before) send_now();
    return true;
  });
  (void)flush(kStopFlush);
}

void Node::send_now() {
  post([this](const Moment& now) { step(now, SendNow{}); });
}

Result<bool> Node::import_segment(Bytes segment, Bytes certificate) {
  const auto result = std::make_shared<std::promise<Result<bool>>>();
  std::future<Result<bool>> done = result->get_future();
  const auto begun = ask([&](const Moment& now) {
    import_ = result;
    step(now, Import{std::make_shared<const Bytes>(std::move(segment)), std::move(certificate)});
    return true;
  });
  return begun ? done.get() : Error{Errc::closed, "the node has stopped"};
}

void Node::on_event(OnEvent callback) {
  (void)ask([&](const Moment&) {
    on_event_ = std::move(callback);
    for (const Event& event : std::exchange(early_events_, {}).value_or(std::vector<Event>()))
      publish(event);
    return true;
  });
}

void Node::on_replicated(OnReplicated callback) {
  // Wait until the event loop has replaced the callback, so that the old one cannot run afterwards.
  (void)ask([&](const Moment&) {
    on_replicated_ = std::move(callback);
    return true;
  });
}

void Node::on_readings(OnReadings callback) {
  (void)ask([&](const Moment&) {
    on_readings_ = std::move(callback);
    return true;
  });
}

// Once the event loop has stopped, we cannot check. To be safe, every node then counts as revoked.
bool Node::revoked(const NodeId& who) {
  return ask([&](const Moment&) { return replica_.revoked(who); }).value_or(true);
}

bool Node::admits(const std::string& stream, bool may_be_new) {
  return ask([&](const Moment&) { return replica_.admits(stream, may_be_new); }).value_or(true);
}

bool Node::keeps_other_cells() {
  return ask([&](const Moment&) { return replica_.keeps_other_cells(); }).value_or(true);
}

void Node::announce(const std::string& prefix, const std::string& capability) {
  (void)ask([&](const Moment& now) {
    replica_.announce(now, prefix, capability);
    carry_out(now);
    return true;
  });
}

void Node::grant_tables(const replication::TableGrants& grants) {
  (void)ask([&](const Moment& now) {
    replica_.grant_tables(now, grants);
    carry_out(now);
    return true;
  });
}

bool Node::hears_of_customers() {
  return ask([&](const Moment&) { return replica_.table_access().hears_of_customers(); })
      .value_or(false);
}

std::set<NodeId> Node::refused_tables() {
  return ask([&](const Moment&) { return replica_.table_access().refused(); })
      .value_or(std::set<NodeId>());
}

// Returns one page of the status report: up to `nodes` nodes, starting after `after`.
NodeReport Node::report_after(const Moment& now, const NodeId* after, std::size_t nodes) {
  NodeReport part{.now = now,
                  .self = replica_.self(),
                  .epoch = replica_.epoch(),
                  .nodes = replica_.status(now, after, nodes),
                  .stats = replica_.stats(),
                  .broker = link_.state(),
                  .broker_exposed = options_.broker_exposed,
                  .messages_dropped = messages_dropped_,
                  .mutes = mutes_,
                  .disk = disk_->state(),
                  .problems = problems_.all(),
                  .awaits_ack = replica_.awaits_ack(),
                  .round_runs = replica_.round_runs()};
  if (options_.replica.in_group)
    part.group = options_.group_state ? options_.group_state() : group::State();
  const std::lock_guard lock(mutex_);
  part.messages_waiting = mailbox_.messages() + bulk_.messages();
  part.messages_waiting_bytes = mailbox_.bytes() + bulk_.bytes();
  return part;
}

NodeReport Node::brief_report() {
  return ask([&](const Moment& now) { return report_after(now, nullptr, 0); })
      .value_or(NodeReport());
}

// Builds the report page by page, so that a large fleet does not stall the event loop.
NodeReport Node::report(Logs logs) {
  std::vector<replication::NodeStatus> nodes;
  for (;;) {
    const NodeId* const after = nodes.empty() ? nullptr : &nodes.back().node;
    std::optional<NodeReport> report =
        ask([&](const Moment& now) { return report_after(now, after, kReportNodes); });
    if (!report) return {};
    const bool last = report->nodes.size() < kReportNodes;
    for (NodeStatus& node : report->nodes) {
      if (logs == Logs::with_gaps && node.role == Role::agent && node.node != report->self)
        std::erase_if(node.logs, is_complete);
      node.logs.shrink_to_fit();
      nodes.push_back(std::move(node));
    }
    if (!last) continue;
    report->nodes = std::move(nodes);
    return *std::move(report);
  }
}

// ---- the transport's thread ----

void Node::on_connected() {
  post([this](const Moment& now) {
    if (!options_.replica.in_group) link_.up();
    step(now, LinkUp{});
    leave_backbone();
    publish_servers();
  });
}

void Node::on_disconnected(const Error& reason) {
  control_channel_.on_disconnected(reason);
  post([this, reason](const Moment& now) {
    if (reason.code != Errc::closed)
      publish({Event::Kind::error, "", "no broker: " + reason.context});
    link_.down(reason, now.mono);
    // A restarted broker may have forgotten these peers. Otherwise it sends their Hellos again.
    if (reason.code != Errc::closed && !std::exchange(other_protocols_, {}).empty())
      problems_.clear("protocols");
    count_link();  // the pause before the next attempt depends on the cost of this one
    step(now, LinkDown{});
  });
}

void Node::on_message(std::string_view topic, ByteView payload, bool retained) {
  estimated_bytes_ += topic.size() + payload.size() + kHeaderBytes;
  const std::optional<ParsedTopic> parsed = parse_topic(options_.fleet, topic);
  if (!parsed && options_.servers && topic == servers_filter()) {
    std::unique_lock lock(mutex_);
    const bool posted = heard_servers_.has_value();
    heard_servers_ = as_text(payload).substr(0, KnownServers::kListBytesMax);
    lock.unlock();
    if (!posted) post([this](const Moment& moment) { on_servers(moment); });
    return;
  }
  if (!parsed) return control_channel_.deliver(topic, payload);
  telemetry::debug("received", {{"topic", topic}, {"bytes", payload.size()}});
  if (parsed->topic == TopicClass::inbox && parsed->reader != replica_.self()) return;
  const std::vector<std::string>& cells = options_.replica.cells;
  const auto cell = std::ranges::find(cells, parsed->cell);
  if (cell == cells.end()) return;
  const std::size_t size = payload.size() + 128;
  const bool bulk = peek_lane(payload) == Lane::bulk;
  const auto task = [&]() -> Task {
    return [this, lane = bulk ? Lane::bulk : Lane::live,
            message = Received{parsed->topic, parsed->node, Bytes(payload.begin(), payload.end()),
                               retained, static_cast<CellIndex>(cell - cells.begin())}](
               const Moment&) mutable { read_ahead(lane, std::move(message)); };
  };
  {
    const std::lock_guard lock(mutex_);
    const Instant current = now().mono;
    const bool was_empty = mailbox_.empty();
    const bool taken = (bulk ? bulk_ : mailbox_).push(parsed->node, size, current, task);
    if (!taken) {
      // Dropping a message is safe: nodes compare their logs later and fetch the missing entries.
      messages_dropped_ += 1;
      const Muted::Writer writer{static_cast<CellIndex>(cell - cells.begin()), parsed->node};
      if (!muted_.refused(writer, size, current)) return;
      tasks_.push_back(
          [this, writer, on = std::string(topic)](const Moment&) { mute(writer, on); });
    } else if (parsed->topic == TopicClass::live) {
      live_at_ = current;
    }
    const bool lone = taken && is_continuation(payload);
    if (lone && !lone_pushes_.take(current)) gathers_until_ = current + std::chrono::seconds(1);
    const bool gathers = lone && current < gathers_until_;
    if (gathers && !was_empty) return;
    read_at_ = gathers ? current + kGatherTime : std::min(read_at_, current);
  }
  wake_.notify_one();
}

// Queues a received message, which a background thread may decode and verify in advance. Passing no
// key skips that work. We skip it for topics that carry no segments, and for messages that gateways
// forward to each other, where the work might be wasted.
void Node::read_ahead(Lane lane, Received message) {
  const bool pushed = message.topic == TopicClass::live || message.topic == TopicClass::bulk;
  const bool handed_on = pushed && options_.replica.cells[message.cell] == kBackboneName;
  const bool wanted = (pushed && !handed_on) || message.topic == TopicClass::inbox;
  const Bytes* const key = wanted ? replica_.key_of(message.topic_node) : nullptr;
  ahead_.add(lane, std::move(message), key);
}

// Lists online peers of another major version in the status. The replica refuses their messages.
void Node::note_protocol(const Received& message) {
  constexpr std::size_t kListedMax = 20;
  const NodeId& peer = message.topic_node;
  const Result<HelloStart> hello = peek_hello(message.payload);
  const bool refused =
      hello.ok() && hello->up && hello->version != kProtocolVersion && peer != replica_.self();
  if (other_protocols_.erase(peer) == 0 && !refused) return;
  if (refused && other_protocols_.size() < kListedMax) {
    other_protocols_.emplace(
        peer,
        make_problem("version_mismatch",
                     "The device " + foreign_text(hello->name) + " (" + peer.to_string() +
                         ") speaks protocol " + std::to_string(hello->version) + " instead of " +
                         std::to_string(kProtocolVersion) + ", so no data is exchanged with it."));
  }
  std::vector<Problem> listed;
  for (const auto& each : other_protocols_) listed.push_back(each.second);
  problems_.set("protocols", std::move(listed));
}

void Node::read_message(const Moment& now, Received message) {
  if (message.topic == TopicClass::hello || message.topic == TopicClass::gate)
    note_protocol(message);
  const NodeId sender = message.topic_node;
  // The cost of decoding counts against the sender's rate limit only if the sender pushed new
  // readings. It does not count for older data that we asked for.
  const bool live = message.topic == TopicClass::live;
  const std::size_t bytes = message.payload.size();
  const std::uint64_t prepared = message.prepared.cost();
  const std::uint64_t refused = refused_, decoded = replica_.stats().decoded_bytes;
  step(now, std::move(message));
  const std::uint64_t used = replica_.stats().decoded_bytes - decoded;
  const std::uint64_t in_vain = prepared - std::min(prepared, used);
  const std::size_t cost = cost_besides(bytes, (live ? used : 0) + in_vain, refused_ != refused);
  if (cost == 0) return;
  const std::lock_guard lock(mutex_);
  mailbox_.charge(sender, cost);
  bulk_.charge(sender, cost);
}

// ---- the loop ----

// Returns the event loop's next timer deadline.
Instant Node::next_wake(Instant current) const {
  Instant at = current + kIdleWait;
  if (const auto deadline = replica_.next_deadline()) at = std::min(at, *deadline);
  if (!bulk_reads_.empty() && !bulk_reading_) at = std::min(at, current + kUnsentPoll);
  if (const auto end = muted_.deadline()) at = std::min(at, *end);
  if (!unsent_.empty()) at = std::min(at, current + kRetainedPoll);
  return at;
}

bool Node::work_waits() const {
  return stopping_ || !tasks_.empty() || (!mailbox_.empty() && steady_now() >= read_at_);
}

// Blocks until work is queued or a timer expires.
void Node::wait_for_work(std::unique_lock<std::mutex>& lock) {
  while (!work_waits()) {
    const bool bulk = !bulk_.empty() || ahead_.size(Lane::bulk) > 0;
    Instant until = bulk ? std::min(wakes_at_, bulk_at_) : wakes_at_;
    if (!mailbox_.empty()) until = std::min(until, read_at_);
    if (now().mono >= until) break;
    wake_.wait_until(lock, std::chrono::steady_clock::time_point(until.time_since_epoch()));
  }
}

void Node::run() {
  std::unique_lock turn(turn_);
  std::pair<ClockSource, Duration> last_clock;  // a change may call for an anchor or a Hello
  while (true) {
    std::deque<Task> tasks;
    std::deque<Task> bulk;
    bool live_comes = false;
    {
      std::unique_lock lock(mutex_);
      wakes_at_ = next_wake(now().mono);
      turn.unlock();
      wait_for_work(lock);
      lock.unlock();
      turn.lock();
      lock.lock();
      if (stopping_ && tasks_.empty()) {
        ended_ = true;
        break;
      }
      const Instant current = now().mono;
      if (muted_.lift(current)) listens_anew_ = true;
      tasks = std::exchange(tasks_, {});
      live_comes = current < live_at_ + kLiveComes;
      const std::size_t room = ahead_.has_thread() && !live_comes ? kBulkAhead : 1;
      while (!bulk_.empty() && ahead_.size(Lane::bulk) + bulk.size() < room)
        bulk.push_back(bulk_.take());
    }
    if (now().mono >= count_link_at_) count_link();
    for (Task& task : tasks) {
      task(now());
      task = nullptr;
    }
    for (Task& task : bulk) task(now());
    read_messages();
    send_retained();
    if (std::exchange(listens_anew_, false)) listen();
    if (ahead_.size(Lane::bulk) > 0 && now().mono >= bulk_at_) {
      const Moment begin = now();
      read_message(begin, ahead_.take(Lane::bulk));
      const Instant end = now().mono;
      bulk_at_ = live_comes ? end + (end - begin.mono) : end;
    }
    read_bulk();
    const Moment moment = now();
    const std::optional<Instant> deadline = replica_.next_deadline();
    const std::pair clock(moment.source, moment.anchor_offset);
    if (std::exchange(last_clock, clock) != clock || (deadline && *deadline <= moment.mono))
      step(moment, DeadlinePassed{});
  }
  for (Parked& parked : parked_) {
    if (parked.result) parked.result->set_value({Errc::closed, "the node is stopping"});
  }
  parked_.clear();
  if (import_) import_->set_value({Errc::closed, "the node is stopping"});
  if (change_) change_->set_value({Errc::closed, "the node is stopping"});
}

// Reads messages in rounds until the mailbox is empty or kReadingTime has passed.
void Node::read_messages() {
  const Instant began = now().mono;
  bool gathered = false;
  {
    const std::lock_guard lock(mutex_);
    if (mailbox_.empty() || began < read_at_) return;
    gathered = began < gathers_until_;
  }
  if (gathered) disk_->hold(true);
  const Instant end = began + (gathered ? 10 : 1) * kReadingTime;
  do {
    std::deque<Task> round;
    {
      const std::lock_guard lock(mutex_);
      if (mailbox_.empty()) break;
      mailbox_.take_round(round);
    }
    for (Task& task : round) {
      task(now());
      task = nullptr;
    }
    while (ahead_.size(Lane::live) > 0) read_message(now(), ahead_.take(Lane::live));
  } while (now().mono < end);
  if (gathered) disk_->hold(false);
}

void Node::step(const Moment& now, Input input) {
  const auto* read = std::get_if<ReadFinished>(&input);
  if (read != nullptr && read->token == bulk_reading_) bulk_reading_.reset();
  if (const auto* written = std::get_if<WriteFinished>(&input))
    journal_->on_write_finished(*written);
  const auto* used = std::get_if<StorageUsed>(&input);
  if (used != nullptr && role() == Role::peer && options_.disk.stretches &&
      used->bytes > options_.disk.retain_bytes / 2)
    disk_->set_confirmed(replica_.confirmed_readings());
  // Any input except a message from another node may free buffer space. After such an input, retry
  // the appends that are waiting for space.
  const bool frees = !std::holds_alternative<Received>(input);
  const Result<void> result = replica_.step(now, std::move(input));
  if (!result.ok()) telemetry::error("step_failed", {{"error", result.error().message()}});
  carry_out(now);
  if (frees) retry_parked(now);
}

// Retries blocked appends in order, stopping at the first that still hits backpressure.
void Node::retry_parked(const Moment& now) {
  while (!parked_.empty()) {
    auto& [append, needs_journal, result] = parked_.front();
    if (needs_journal) append.first_row = journal_->next_row();
    const Result<void> taken = replica_.step(now, append);
    const bool needs_commit =
        taken.ok() && needs_journal && !journal_->add(append, options_.replica.origin.boot);
    carry_out(now);
    if (!taken.ok() && taken.error().code == Errc::backpressure) return;
    if (result) {
      result->set_value(taken.ok() ? Result<bool>(needs_commit) : taken.error());
    } else if (!taken.ok()) {
      journal_->refused(append, taken.error());
    }
    parked_.pop_front();
    if (flush_wanted_ && parked_.empty()) {
      flush_wanted_ = false;
      (void)replica_.step(now, Flush{});
      carry_out(now);
    }
  }
}

void Node::carry_out(const Moment& now) {
  while (std::optional<Output> output = replica_.poll()) {
    if (auto* item = std::get_if<Send>(&*output)) {
      send(*item);
    } else if (auto* durable = std::get_if<Durable>(&*output)) {
      {
        const std::lock_guard lock(mutex_);
        durable_ticket_ = std::max(durable_ticket_, durable->ticket);
      }
      durable_changed_.notify_all();
      const UtcMicros earliest = std::exchange(own_earliest_, std::nullopt).value_or(0);
      if (on_readings_) on_readings_(replica_.self(), earliest);
    } else if (auto* changed = std::get_if<Changed>(&*output)) {
      const Error ended{Errc::revoked, "the log has ended with its epoch"};
      std::exchange(change_, nullptr)
          ->set_value(changed->seq > 0 ? Result<Seq>(changed->seq) : ended);
    } else if (std::holds_alternative<TablesBehind>(*output)) {
      publish({Event::Kind::change, ""});
    } else if (const auto* told = std::get_if<GatewayTime>(&*output)) {
      process_clock::tell(*told);
    } else if (auto* imported = std::get_if<Imported>(&*output)) {
      std::exchange(import_, nullptr)->set_value(imported->stored);
    } else if (auto* replicated = std::get_if<Replicated>(&*output)) {
      const auto appended = static_cast<UtcMicros>(replicated->hlc.millis() * 1000);
      if (telemetry::enabled(telemetry::Level::debug)) {
        telemetry::debug("replicated", {{"log", replicated->log.to_string()},
                                        {"last", replicated->last},
                                        {"readings", replicated->readings},
                                        {"durable_us", now.utc}});
      }
      // Notify the listener even if the entries hold no readings. They may record when a device
      // booted, which gives its earlier readings a UTC time.
      if (on_readings_ && !holds_tables(replicated->log.track))
        on_readings_(replicated->log.node, replicated->earliest);
      if (on_replicated_) on_replicated_(*replicated, Duration(now.utc - appended));
    } else if (auto* notice = std::get_if<Notice>(&*output)) {
      if (notice->kind == Notice::Kind::refused) refused_ += 1;
      if (notice->kind == Notice::Kind::peer_up && listens_narrowly_) listens_anew_ = true;
      report_notice(now, *notice);
    } else if (auto* read = std::get_if<Read>(&*output); read && read->lane == Lane::bulk) {
      if (bulk_reads_.size() == kBulkReadsMax) bulk_reads_.pop_front();
      bulk_reads_.push_back(*read);
    } else {
      if (const auto* write = std::get_if<Write>(&*output)) {
        note_own_readings(*write);
        journal_->on_write(*write);
      }
      disk_->submit(std::move(*output));
    }
  }
  steer_link();
}

// Tells an agent's replica what has crossed the link.
void Node::count_link() {
  if (transport_ == nullptr || options_.replica.role != Role::agent) return;
  const Moment moment = now();
  if (!options_.replica.link.paced()) count_link_at_ = moment.mono + std::chrono::milliseconds(500);
  const std::uint64_t counted = transport_->link_bytes();
  const LinkUsed used{counted > 0 ? counted : estimated_bytes_.load(), transport_->unsent_bytes()};
  if (std::exchange(link_used_, used) != used) step(moment, used);
}

// Passes the decisions of a paced replica on to the transport and to the status.
void Node::steer_link() {
  if (transport_ == nullptr || !options_.replica.link.paced()) return;
  const LinkMode mode = replica_.link_mode();
  if (std::exchange(link_mode_, mode) != mode) {
    transport_->set_mode(mode == LinkMode::closed ? Transport::Mode::closed
                         : mode == LinkMode::open ? Transport::Mode::open
                                                  : Transport::Mode::kept_open);
  }
  if (options_.replica.link.budget_bytes > 0 &&
      (replica_.stats().epochs_begun > 0 || replica_.stats().had_other_database)) {
    problems_.set(
        "budget_uncounted",
        make_notice("budget_low",
                    "The card was restored or replaced, so the budget misses bytes of that month.",
                    {.advice = "Ask the provider, and lower `budget` in [link] for that month."}));
  }
  const LinkTrouble trouble = replica_.link_trouble();
  if (std::exchange(link_trouble_, trouble) == trouble) return;
  std::vector<Problem> problems = link_problems(trouble);
  for (const Problem& each : problems) {
    telemetry::event(each.severity == Problem::Severity::notice ? telemetry::Level::info
                                                                : telemetry::Level::warn,
                     "link_problem", {{"code", each.code}, {"detail", each.cause}});
  }
  problems_.set("link", std::move(problems));
}

void Node::note_own_readings(const Write& write) {
  for (const SegmentRecord& segment : write.segments) {
    const SegmentInfo& info = segment.info;
    if (info.log.node != replica_.self() || holds_tables(info.log.track)) continue;
    // Own readings without UTC are those of the present, so they hide no earlier one.
    if (info.time_min <= info.time_max)
      own_earliest_ = std::min(own_earliest_.value_or(info.time_min), info.time_min);
  }
}

void Node::read_bulk() {
  if (bulk_reads_.empty() || bulk_reading_) return;
  if (transport_ != nullptr && transport_->unsent_bytes() > kBulkUnsentBytes) return;
  bulk_reading_ = bulk_reads_.front().token;
  disk_->submit(bulk_reads_.front());
  bulk_reads_.pop_front();
}

void Node::send(const Send& send) {
  if (transport_ == nullptr) return;
  const bool retained = is_retained(send.topic);
  const PublishOptions how{.qos = retained ? 1 : 0, .retain = retained};
  for (const std::string& topic :
       topic_names(options_.fleet, options_.replica.cells, send, replica_.self())) {
    const Result<void> sent = transport_->publish(topic, send.payload, how);
    unsent_.erase(topic);
    if (retained && !sent.ok() && sent.error().code != Errc::not_connected)
      unsent_[topic] = send.payload;
    if (!sent.ok()) {
      telemetry::debug("publish_failed",
                       {{"message", send.message}, {"error", sent.error().message()}});
      continue;
    }
    estimated_bytes_ += topic.size() + send.payload.size() + kHeaderBytes;
    telemetry::debug("sent",
                     {{"topic", topic}, {"message", send.message}, {"bytes", send.payload.size()}});
  }
}

// The replica does not repeat retained messages. mosquitto takes only 20 at a time, and a gateway
// has a Hello for each of its cells.
void Node::send_retained() {
  for (; !unsent_.empty(); unsent_.erase(unsent_.begin())) {
    const auto& [topic, payload] = *unsent_.begin();
    const Result<void> sent = transport_->publish(topic, payload, {.qos = 1, .retain = true});
    if (sent.ok() || sent.error().code == Errc::not_connected) continue;  // LinkUp sends it again
    if (sent.error().code == Errc::backpressure) return;
    telemetry::warn("publish_failed", {{"topic", topic}, {"error", sent.error().message()}});
  }
}

// Deletes the retained MQTT message by which this agent once told the gateways that it replicates
// the whole fleet. Runs on every connect, because an old connection's last will may restore that
// message.
void Node::leave_backbone() {
  if (!options_.left_backbone) return;
  const std::string topic =
      topic_name(options_.fleet, kBackboneName, presence_topic(true), replica_.self());
  unsent_[topic] = {};
  send_retained();
}

std::string Node::servers_filter() const {
  return servers_topic(options_.fleet, is_gateway() ? kBackboneName : options_.replica.cells[0]);
}

void Node::on_servers(const Moment& now) {
  std::unique_lock lock(mutex_);
  const std::string text = *std::exchange(heard_servers_, std::nullopt);
  lock.unlock();
  KnownServers& servers = *options_.servers;
  const KnownServers::Heard heard = servers.hear(text);
  if (heard == KnownServers::Heard::unusable && server_corrections_.take(now.mono))
    publish_servers();
  if (heard != KnownServers::Heard::newer) return;
  publish_servers();
  transport_->set_urls(servers.broker_urls());
  replica_.announce(now, kServersCapability, servers.capability());
  carry_out(now);
}

// Makes a gateway retain its list of servers in all of its cells.
void Node::publish_servers() {
  const std::string text = is_gateway() && options_.servers ? options_.servers->text() : "";
  if (text.empty()) return;
  for (const std::string& cell : options_.replica.cells)
    unsent_[servers_topic(options_.fleet, cell)] = Bytes(text.begin(), text.end());
  send_retained();
}

std::vector<Transport::Subscription> Node::all_subscriptions() const {
  const ReplicaOptions& replica = options_.replica;
  std::vector<Transport::Subscription> all = subscriptions(
      options_.fleet, replica.cells, replica.role, replica_.self(), replica.interest.any(),
      replica.admission ? &replica.admission->authority() : nullptr);
  if (options_.servers) all.push_back({servers_filter(), 0});
  return all;
}

void Node::mute(const Muted::Writer& writer, const std::string& topic) {
  mutes_ += 1;
  telemetry::event(telemetry::Level::warn, "node_muted",
                   {{"node", writer.node.to_string()}, {"topic", topic}});
  listens_anew_ = true;
}

// Subscribes to the topics of all peers except those muted for flooding. MQTT wildcards cannot
// exclude a peer, so wildcards that match a muted peer are replaced with per-peer subscriptions.
void Node::listen() {
  if (transport_ == nullptr) return;
  std::set<Muted::Writer> muted;
  {
    const std::lock_guard lock(mutex_);
    muted = muted_.writers();
  }
  std::vector<Transport::Subscription> all = all_subscriptions();
  const std::vector<std::string>& cells = options_.replica.cells;
  for (CellIndex cell = 0; cell < cells.size(); ++cell) {
    const auto here = [&](const Muted::Writer& writer) { return writer.cell == cell; };
    if (std::ranges::none_of(muted, here)) continue;
    std::vector<NodeId> writers = replica_.met_in(cell);
    std::erase_if(writers, [&](const NodeId& node) { return muted.contains({cell, node}); });
    all = narrowed(std::move(all), options_.fleet, cells[cell], writers);
  }
  // Fall back to wildcards if there are too many topic filters, since the broker might reject them.
  listens_narrowly_ = !muted.empty() && all.size() <= kNamedFiltersMax;
  if (!listens_narrowly_) all = all_subscriptions();
  control_channel_.add_to(all);
  transport_->listen(std::move(all));
}

// Logs each kind of notice at most once a minute per peer, so that a peer cannot flood the output.
// A peer may link before the tables have subscribed, so the first events wait for them.
void Node::publish(const Event& event) {
  constexpr std::size_t kEarlyEventsMax = 256;
  if (on_event_) return on_event_(event);
  if (early_events_ && keeps_tables() && early_events_->size() < kEarlyEventsMax)
    early_events_->push_back(event);
}

void Node::report_notice(const Moment& now, const Notice& notice) {
  const std::optional<Event> event = event_for(notice);
  if (event) publish(*event);
  if (notice.kind == Notice::Kind::fork && options_.replica.former_nodes.contains(notice.node)) {
    problems_.set(
        "former_branch",
        make_notice("former_key",
                    "The card cannot deliver entries of its original, which was restored or "
                    "revoked. It keeps the readings, but not the changes of tables."));
  }
  if (notice.kind == Notice::Kind::former_backlog_settled) return problems_.clear("former_backlog");
  if (notice.kind == Notice::Kind::former_backlog_late) {
    problems_.set("former_backlog",
                  make_problem("former_key",
                               "Entries from before the copy are unacknowledged after "
                               "minutes online. They may still arrive."));
  }
  if (notice.kind == Notice::Kind::labels_dropped) {
    problems_.set("labels_dropped",
                  make_notice("readings_refused",
                              "The stream " + foreign_text(notice.detail) +
                                  " has no room for the labels and states of its last fields.",
                              {.advice = "Its readings are stored. Shorten these texts, or set "
                                         "them in the console instead."}));
  }
  const std::string_view name = notice_name(notice.kind);
  const std::string peer = notice.node.to_string();
  const auto repeated = notices_.pass(std::string(name) + peer, now.mono);
  if (!repeated) return;
  const bool of_other = notice.kind == Notice::Kind::revoked && notice.node != replica_.self();
  const bool good = of_other || notice.kind == Notice::Kind::reduced ||
                    (event && event->kind != Event::Kind::error);
  telemetry::event(good ? telemetry::Level::info : telemetry::Level::warn, name,
                   {{"node", peer}, {"detail", notice.detail}, {"repeated", *repeated}});
}

}  // namespace dunlin::node
