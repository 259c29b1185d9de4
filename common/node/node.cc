#include "common/node/node.h"

#include <algorithm>
#include <mutex>
#include <utility>

#include "common/base/data_files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/node/loop/appends.h"
#include "common/node/loop/core.h"
#include "common/node/loop/events.h"
#include "common/node/loop/inbound.h"
#include "common/node/loop/outbound.h"
#include "common/node/loop/own_status.h"
#include "common/node/loop/paid_link.h"
#include "common/node/loop/server_news.h"
#include "common/node/loop/table_writes.h"
#include "common/node/process_clock.h"
#include "common/node/quotas.h"
#include "common/node/replica_start.h"
#include "common/node/topics.h"
#include "common/security/keys.h"

namespace dunlin::node {

namespace {

using namespace replication;

constexpr auto kIdleWait = std::chrono::seconds(60);
// Time limit for the last flush, chosen so that the whole shutdown takes at most 5 s.
constexpr auto kStopFlush = std::chrono::seconds(3);

// Returns whether a log adds nothing to the lag or the problems of its author.
bool is_complete(const LogStatus& log) {
  return log.missing_entries == 0 && log.lost_readings == 0 && log.reduced_readings == 0 &&
         log.gone.empty() && log.cut.empty() && !log.forked;
}

}  // namespace

// Connects the parts: it passes each event of the transport and the disk, and each output of the
// replica, to the part whose job it is.
struct Node::Parts final : Core, TransportEvents {
  Parts(NodeOptions its_options, std::unique_ptr<Transport> its_transport, Signer& signer,
        Verifier& verifier, std::unique_ptr<Verifier> ahead, std::unique_ptr<Journal> journal)
      : Core(std::move(its_options), Nonce{security::random_u64()}, std::move(its_transport),
             signer, verifier),
        inbound(*this, control_channel, server_news.topic(), std::move(ahead)),
        appends(*this, std::move(journal)) {}

  void on_connected() override;
  void on_disconnected(const Error& reason) override;
  void on_message(std::string_view topic, ByteView payload, bool retained) override;
  void on_disk(Input input);
  void on_problems_changed() override { own_status.report_problems(); }

  void run_round() override;
  Instant next_wake(Instant now) override;
  void step(const Moment& now, Input input) override;
  void carry_out(const Moment& now) override;
  void carry_out_later() override;
  void pass_on(const Moment& now, Output output);
  NodeReport report_after(const Moment& now, const NodeId* after, std::size_t nodes);

  ControlChannel control_channel{
      transport.get(), [this] { loop.post([this](const Moment&) { inbound.listen(); }); }};
  BrokerLink broker{transport != nullptr && !options.replica.in_group};
  Events events{*this};
  OwnStatus own_status{*this};
  PaidLink paid_link{*this};
  Outbound outbound{*this, paid_link};
  ServerNews server_news{*this, outbound};
  Inbound inbound;
  Appends appends;
  TableWrites table_writes{*this};

  std::mutex stop_mutex;
  // These two need the turn.
  std::optional<Output> first_output;           // carry_out_later() has taken it from the replica
  std::pair<ClockSource, Duration> last_clock;  // a change may call for an anchor or a Hello
};

void Node::Parts::on_connected() {
  loop.post([this](const Moment& now) {
    if (!options.replica.in_group) broker.up();
    step(now, LinkUp{});
    outbound.leave_backbone();
    server_news.publish();
  });
}

void Node::Parts::on_disconnected(const Error& reason) {
  control_channel.on_disconnected(reason);
  loop.post([this, reason](const Moment& now) {
    if (reason.code != Errc::closed)
      events.publish({Event::Kind::error, "", "no broker: " + reason.context});
    broker.down(reason, now.mono);
    // A restarted broker may have forgotten these peers. Otherwise it sends their Hellos again.
    if (reason.code != Errc::closed) inbound.forget_protocols();
    paid_link.count();  // the pause before the next attempt depends on the cost of this one
    step(now, LinkDown{});
  });
}

void Node::Parts::on_message(std::string_view topic, ByteView payload, bool retained) {
  paid_link.estimate(topic, payload);
  if (const std::optional<ParsedTopic> parsed = parse_topic(options.fleet, topic)) {
    inbound.on_message(topic, *parsed, payload, retained);
  } else if (!topic.empty() && topic == server_news.topic()) {
    server_news.on_message(payload);
  } else {
    control_channel.deliver(topic, payload);
  }
}

void Node::Parts::on_disk(Input input) {
  // A client may wait for these, so the disk's thread signs and answers if the loop is idle.
  const bool is_awaited =
      std::holds_alternative<Flush>(input) || std::holds_alternative<WriteFinished>(input);
  Loop::Task task = [this, input = std::move(input)](const Moment& now) mutable {
    step(now, std::move(input));
  };
  if (!is_awaited || !loop.try_run(task)) loop.post(std::move(task));
}

void Node::Parts::run_round() {
  paid_link.count_if_due(steady_now());
  loop.run_tasks();
  inbound.read();
  outbound.send_retained();
  outbound.read_bulk();
  const Moment moment = now();
  appends.expire(moment.mono);
  const std::optional<Instant> deadline = replica.next_deadline();
  const std::pair clock(moment.source, moment.anchor_offset);
  if (std::exchange(last_clock, clock) != clock || (deadline && *deadline <= moment.mono))
    step(moment, DeadlinePassed{});
}

Instant Node::Parts::next_wake(Instant now) {
  return std::min<Instant>({now + kIdleWait, replica.next_deadline().value_or(Instant::max()),
                            outbound.next_wake(now), inbound.next_wake(), appends.next_wake()});
}

void Node::Parts::step(const Moment& now, Input input) {
  if (const auto* read = std::get_if<ReadFinished>(&input)) outbound.on_read_finished(read->token);
  if (const auto* written = std::get_if<WriteFinished>(&input)) appends.on_written(*written);
  if (std::holds_alternative<Flush>(input)) appends.before_flush(now);
  const auto* used = std::get_if<StorageUsed>(&input);
  if (used != nullptr && role() == Role::peer && options.disk.stretches &&
      used->bytes > options.disk.retain_bytes / 2)
    disk->set_confirmed(replica.confirmed_readings());
  // Any input except a message from another node may make room for the appends that wait.
  const bool frees = !std::holds_alternative<Received>(input);
  const Result<void> result = replica.step(now, std::move(input));
  if (!result.ok()) telemetry::error("step_failed", {{"error", result.error().message()}});
  carry_out(now);
  if (frees) appends.offer(now);
}

void Node::Parts::carry_out(const Moment& now) {
  if (auto first = std::exchange(first_output, std::nullopt)) pass_on(now, *std::move(first));
  while (std::optional<Output> output = replica.poll()) pass_on(now, *std::move(output));
  paid_link.steer();
}

void Node::Parts::carry_out_later() {
  if (!first_output) first_output = replica.poll();
  if (first_output) loop.post([this](const Moment& now) { carry_out(now); });
}

void Node::Parts::pass_on(const Moment& now, Output output) {
  if (const auto* send = std::get_if<Send>(&output)) {
    outbound.send(*send);
  } else if (const auto* durable = std::get_if<Durable>(&output)) {
    appends.on_durable(durable->ticket);
    events.report_own_readings();
  } else if (const auto* changed = std::get_if<Changed>(&output)) {
    table_writes.on_changed(*changed);
  } else if (const auto* imported = std::get_if<Imported>(&output)) {
    table_writes.on_imported(*imported);
  } else if (std::holds_alternative<TablesBehind>(output)) {
    events.publish({Event::Kind::change, ""});
  } else if (const auto* told = std::get_if<GatewayTime>(&output)) {
    process_clock::tell(*told);
  } else if (const auto* replicated = std::get_if<Replicated>(&output)) {
    events.report_replicated(now, *replicated);
  } else if (const auto* notice = std::get_if<Notice>(&output)) {
    inbound.on_notice(*notice);
    events.report_notice(now, *notice);
  } else if (const auto* read = std::get_if<Read>(&output); read && read->lane == Lane::bulk) {
    outbound.queue_bulk_read(*read);
  } else {
    if (const auto* write = std::get_if<Write>(&output)) {
      events.note_own_readings(*write);
      appends.on_write(*write);
    }
    disk->submit(std::move(output));
  }
}

// Returns one page of the status report: up to `nodes` nodes, starting after `after`.
NodeReport Node::Parts::report_after(const Moment& now, const NodeId* after, std::size_t nodes) {
  NodeReport part{.now = now,
                  .self = replica.self(),
                  .epoch = replica.epoch(),
                  .nodes = replica.status(now, after, nodes),
                  .stats = replica.stats(),
                  .broker = broker.state(),
                  .broker_exposed = options.broker_exposed,
                  .disk = disk->state(),
                  .problems = problems.all(),
                  .awaits_ack = replica.awaits_ack(),
                  .round_runs = replica.round_runs()};
  if (options.replica.in_group)
    part.group = options.group_state ? options.group_state() : group::State();
  inbound.add_to(part);
  return part;
}

// ---- start and stop ----

Node::Node(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}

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
      new Node(std::make_unique<Parts>(std::move(options), std::move(transport), signer, verifier,
                                       std::move(ahead), std::move(journal))));
  Parts& parts = *node->parts_;
  const ReplicaOptions& replica = parts.options.replica;
  parts.disk = std::make_unique<Disk>(parts.options.disk, std::move(store), verifier,
                                      [&parts](Input input) { parts.on_disk(std::move(input)); });
  DUNLIN_TRY(parts.replica.start(now(), replica_start(std::move(contents))));
  if (replica.link.paced()) parts.broker.rest();
  parts.paid_link.steer();  // an agent without a budget left must not even connect
  parts.own_status.start();
  parts.loop.start();
  // The first query and the inputs' search for copies must see these readings.
  if (!unstored.empty()) parts.appends.replay(std::move(unstored));
  if (parts.transport != nullptr) {
    Will will{
        will_topic(parts.options.fleet, replica.cells, parts.replica.presence(), signer.node()),
        parts.replica.will()};
    DUNLIN_TRY(parts.transport->start(parts, parts.inbound.all_subscriptions(), std::move(will)));
  }
  return node;
}

Node::~Node() {
  stop();
}

void Node::stop() {
  Parts& parts = *parts_;
  const std::lock_guard one_at_a_time(parts.stop_mutex);
  if (!parts.loop.runs()) {
    if (parts.disk != nullptr) parts.disk->stop();
    return;
  }
  parts.appends.close();  // so that the flush below misses none
  if (const Result<void> flushed = flush(kStopFlush); !flushed.ok())
    telemetry::error("readings_not_stored",
                     {{"error", flushed.error().message()},
                      {"next", "check the disk; the next start stores what the journal has"}});
  const ReplicaOptions& replica = parts.options.replica;
  // Another short program may wait for our Ack.
  if (replica.in_group)
    parts.loop.run_and_wait([&](const Moment& at) { parts.step(at, SendNow{}); });
  if (replica.role == Role::agent && !replica.in_group) announce(kStopping, kStopping);
  // The broker's last-will message tells the peers that this node has left.
  if (parts.transport != nullptr) parts.transport->stop(false);
  parts.loop.stop();
  parts.appends.end();
  parts.table_writes.end();
  parts.disk->stop();
  parts.appends.close_journal();
}

// ---- callers ----

Moment Node::now() {
  return process_clock::now();
}

Result<void> Node::append(StreamSchema schema, Rows rows, AppendOptions options,
                          const std::stop_token& stop) {
  return parts_->appends.append(std::move(schema), std::move(rows), std::move(options), stop);
}

Result<void> Node::try_append(const StreamSchema& schema, const Rows& rows, AppendOptions options) {
  return parts_->appends.try_append(schema, rows, std::move(options));
}

Result<void> Node::flush(std::chrono::milliseconds timeout) {
  return parts_->appends.flush(timeout);
}

void Node::when_durable(std::stop_token stop, OnDurable done) {
  parts_->appends.when_durable(std::move(stop), std::move(done));
}

Result<Seq> Node::change(Change change, const std::stop_token& stop) {
  DUNLIN_TRY(parts_->table_writes.check_room());
  if (parts_->appends.closed()) return {Errc::closed, "the node is stopping"};
  return parts_->table_writes.change(std::move(change), stop);
}

Result<bool> Node::import_segment(Bytes segment, Bytes certificate) {
  return parts_->table_writes.import_segment(std::move(segment), std::move(certificate));
}

void Node::set_failing(std::vector<std::string> types) {
  parts_->own_status.set_failing(std::move(types));
}

void Node::count_refused(std::uint64_t readings) {
  parts_->loop.post([this, readings](const Moment&) { parts_->replica.count_refused(readings); });
}

void Node::excuse_silence(std::string stream) {
  parts_->loop.post([this, stream = std::move(stream)](const Moment&) {
    parts_->replica.excuse_silence(stream);
  });
}

void Node::send_now() {
  parts_->loop.post([this](const Moment& now) { parts_->step(now, SendNow{}); });
}

void Node::order_link(LinkOrder order) {
  parts_->loop.run_and_wait(
      [&](const Moment& now) { parts_->paid_link.order(now, std::move(order)); });
  (void)flush(kStopFlush);
}

void Node::expect_change() {
  parts_->loop.run_and_wait([&](const Moment& now) { parts_->step(now, ExpectChange{}); });
}

void Node::announce(const std::string& prefix, const std::string& capability) {
  parts_->loop.run_and_wait([&](const Moment& now) {
    parts_->replica.announce(now, prefix, capability);
    parts_->carry_out(now);
  });
}

void Node::grant_tables(const TableGrants& grants) {
  parts_->loop.run_and_wait([&](const Moment& now) {
    parts_->replica.grant_tables(now, grants);
    parts_->carry_out(now);
  });
}

// These three wait for the loop, so that the former callback cannot run afterwards.
void Node::on_event(OnEvent callback) {
  parts_->loop.run_and_wait([&](const Moment&) { parts_->events.on_event(std::move(callback)); });
}

void Node::on_replicated(OnReplicated callback) {
  parts_->loop.run_and_wait(
      [&](const Moment&) { parts_->events.on_replicated(std::move(callback)); });
}

void Node::on_readings(OnReadings callback) {
  parts_->loop.run_and_wait(
      [&](const Moment&) { parts_->events.on_readings(std::move(callback)); });
}

// Puts a question to the replica. Returns `after_end` once the loop has ended.
template <typename Answer, typename Question>
Answer Node::ask(Answer after_end, Question question) {
  parts_->loop.run_and_wait([&](const Moment&) { after_end = question(parts_->replica); });
  return after_end;
}

LogId Node::tables_log() {
  return ask(LogId{}, [](Replica& it) { return LogId{it.self(), it.epoch(), kTablesTrack}; });
}

std::size_t Node::gateways_holding(const SharedTables::Written& written) {
  const Track track = written.track == kManagementTrack.value ? kManagementTrack : kTablesTrack;
  const LogId log{parts_->replica.self(), Epoch{written.epoch}, track};
  return ask(std::size_t{0}, [&](Replica& it) { return it.gateways_holding(log, written.entry); });
}

std::size_t Node::peers_up_to_date() {
  return ask(std::size_t{0}, [](Replica& it) { return it.peers_up_to_date(); });
}

bool Node::delivered(Track track) {
  return ask(false, [&](Replica& it) { return it.delivered(track); });
}

// Once the event loop has stopped, we cannot check. To be safe, every node then counts as revoked.
bool Node::revoked(const NodeId& who) {
  return ask(true, [&](Replica& it) { return it.revoked(who); });
}

bool Node::admits(const std::string& stream, bool may_be_new) {
  return ask(true, [&](Replica& it) { return it.admits(stream, may_be_new); });
}

bool Node::keeps_other_cells() {
  return ask(true, [](Replica& it) { return it.keeps_other_cells(); });
}

bool Node::hears_of_customers() {
  return ask(false, [](Replica& it) { return it.table_access().hears_of_customers(); });
}

std::set<NodeId> Node::refused_tables() {
  return ask(std::set<NodeId>(), [](Replica& it) { return it.table_access().refused(); });
}

NodeReport Node::brief_report() {
  NodeReport report;
  parts_->loop.run_and_wait(
      [&](const Moment& now) { report = parts_->report_after(now, nullptr, 0); });
  return report;
}

// Builds the report page by page, so that a large fleet does not stall the event loop.
NodeReport Node::report(Logs logs) {
  std::vector<replication::NodeStatus> nodes;
  for (;;) {
    const NodeId* const after = nodes.empty() ? nullptr : &nodes.back().node;
    std::optional<NodeReport> report;
    parts_->loop.run_and_wait(
        [&](const Moment& now) { report = parts_->report_after(now, after, kReportNodes); });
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

std::uint64_t Node::journal_id() const {
  return parts_->appends.journal_id();
}

ControlChannel& Node::control_channel() {
  return parts_->control_channel;
}

Role Node::role() const {
  return parts_->role();
}

bool Node::is_gateway() const {
  return parts_->is_gateway();
}

bool Node::keeps_tables() const {
  return parts_->keeps_tables();
}

TableLogLimits Node::table_limits() const {
  return parts_->options.replica.receiver.tables;
}

ProblemList& Node::problems() {
  return parts_->problems;
}

BrokerState Node::broker() const {
  return parts_->broker.state();
}

DiskState Node::disk_state() const {
  return parts_->disk->state();
}

Disk& Node::disk() {
  return *parts_->disk;
}

bool Node::owns_epoch() const {
  return parts_->replica.owns_epoch();
}

}  // namespace dunlin::node
