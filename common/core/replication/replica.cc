#include "common/core/replication/replica.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/text/text.h"
#include "common/core/replication/origin/origin.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/core/replication/repair/former_logs.h"

namespace dunlin::replication {

namespace {

std::optional<UtcMicros> plausible_utc(const Moment& now) {
  return now.plausible() ? std::optional(now.utc) : std::nullopt;
}

}  // namespace

Replica::Replica(ReplicaOptions options, Nonce nonce, Signer& signer, Verifier& verifier)
    : options_(std::move(options)),
      context_{signer,
               verifier,
               Random(options_.seed),
               nonce,
               Members(options_.admission),
               Peers(signer.node(), options_.cells, context_.members),
               options_.role,
               options_.in_group.has_value()},
      uplink_(context_, options_.uplink),
      origin_(std::make_unique<Origin>(context_, uplink_, options_.origin)),
      branch_repair_(context_, *origin_, uplink_),
      forwarder_(context_, table_access_),
      fetcher_(context_, options_.receiver, [this](const LogId& log) { return wants(log); }),
      receiver_(context_, fetcher_, forwarder_, options_.receiver),
      subscriber_(context_, fetcher_, options_.interest),
      anti_entropy_(context_, fetcher_, options_.role,
                    options_.role == Role::agent && !options_.interest.beyond_cell()),
      authority_relay_(context_, receiver_, keeps_others()),
      responder_(context_, options_.link.catch_up_bytes_per_second),
      time_sync_(context_),
      pacer_(context_, *origin_, uplink_, responder_, options_.link) {
  context_.budget = Budget(options_.link);
  context_.former_nodes = options_.former_nodes;
  context_.schedule.paced = options_.link.paced();
  for (const TrackPolicy& policy : options_.origin.tracks) {
    if (policy.urgent) context_.schedule.urgent.insert(policy.track);
  }
  context_.table_logs.limits = options_.receiver.tables;
  context_.quota = options_.receiver.quota;
  if (context_.peers.backbone()) anti_entropy_.keep(*context_.peers.backbone());
  if (options_.interest.keeps_cell()) anti_entropy_.keep(0);
}

Replica::~Replica() = default;

Result<void> Replica::start(const Moment& now, ReplicaStart start) {
  context_.epoch = start.epoch;
  context_.table.nodes = std::move(start.nodes);
  presence_tracker_.start(now, start.presence);
  for (auto& [node, certificate] : start.certificates)
    context_.members.start(node, std::move(certificate));
  for (const auto& [at, revoke] : start.revocations) context_.members.revoke(at, revoke);
  (void)context_.members.take_revoked();  // an earlier run reported these revocations
  for (LogState& state : start.logs) {
    const LogId id = state.id();
    LogRecord& log = context_.table.log(id);
    log.state = std::move(state);
    log.settle(now.mono);
  }
  context_.table.forked.insert(start.forked.begin(), start.forked.end());
  context_.clock.start(start.own_hlc);
  const Result<LinkMemory> memory = decode_link_memory(start.link);
  if (!memory.ok() && !start.link.empty())
    context_.notice(Notice::Kind::storage_failed, self(),
                    "the link's count begins anew: " + memory.error().message());
  context_.budget.start(now, memory.ok() ? *memory : LinkMemory());
  context_.budget.advance(now.mono, plausible_utc(now));
  pacer_.start(now);
  DUNLIN_ASSIGN(will_, make_hello(now, NodeState::down));
  uplink_.start(now);
  origin_->start(now, start.own_streams, start.own_lost, std::move(start.unanchored));
  after_step(now);
  return {};
}

Result<void> Replica::step(const Moment& now, Input input) {
  context_.budget.advance(now.mono, plausible_utc(now));
  const Result<void> result = on_input(now, input);
  after_step(now);
  return result;
}

Result<void> Replica::step(const Moment& now, const Append& append) {
  context_.budget.advance(now.mono, plausible_utc(now));
  const Result<void> result = origin_->append(now, append);
  after_step(now);
  return result;
}

Result<void> Replica::on_input(const Moment& now, const Input& input) {
  if (const auto* append = std::get_if<Append>(&input)) return origin_->append(now, *append);
  if (const auto* change = std::get_if<Change>(&input)) return origin_->change(now, *change);
  if (const auto* received = std::get_if<Received>(&input)) return on_received(now, *received);
  if (std::holds_alternative<Flush>(input)) {
    origin_->flush(now);
    presence_tracker_.save(now);
  } else if (std::holds_alternative<ExpectChange>(input)) {
    origin_->expect_change(now);
  } else if (std::holds_alternative<LinkUp>(input)) {
    on_link_up(now);
  } else if (std::holds_alternative<LinkDown>(input)) {
    on_link_down(now);
  } else if (const auto* counted = std::get_if<LinkUsed>(&input)) {
    pacer_.on_used(now, *counted);
  } else if (const auto* order = std::get_if<LinkOrder>(&input)) {
    pacer_.on_order(now, *order);
  } else if (std::holds_alternative<SendNow>(input)) {
    pacer_.hurry(now);
    if (context_.in_group) receiver_.sign_acks(Instant::max());
  } else if (const auto* write = std::get_if<WriteFinished>(&input)) {
    if ((write->token & kFormerRollback) != 0) {
      if (!write->outcomes.ok())
        context_.notice(Notice::Kind::storage_failed, self(), write->outcomes.error().message());
      context_.outputs.push_back(TablesBehind{});
      for (const NodeId& gateway : context_.peers.gateways())
        subscriber_.on_gateway_up(now, gateway);
      return {};
    }
    DUNLIN_CHECK(presence_tracker_.on_write_finished(*write) ||
                 origin_->on_write_finished(now, *write) ||
                 receiver_.on_write_finished(now, *write));
  } else if (const auto* read = std::get_if<ReadFinished>(&input)) {
    // Offer the result to each component in turn. If none still waits for this read, drop the
    // result.
    (void)(uplink_.on_read_finished(now, *read) || branch_repair_.on_read_finished(now, *read) ||
           authority_relay_.on_read_finished(*read) || responder_.on_read_finished(now, *read) ||
           pacer_.on_read_finished(now, *read));
  } else if (const auto* listed = std::get_if<OldestListed>(&input)) {
    DUNLIN_CHECK(origin_->room().on_oldest_listed(now, *listed));
  } else if (const auto* used = std::get_if<StorageUsed>(&input)) {
    context_.storage = {used->bytes, used->disk_free, used->written};
    uplink_.on_disk_measured(now, used->disk_free);
    context_.table_logs.measured(used->tables, used->own_tables);
    // Free pages do not count, because readings have been dropped to gain them.
    if (const auto kept = used->free_beyond_limit)
      context_.table_logs.stretch(used->disk_free - std::min(used->disk_free, *kept));
    origin_->room().on_storage_used(*used);
  } else if (const auto* retire = std::get_if<Retire>(&input)) {
    on_retire(now, *retire);
  } else if (const auto* released = std::get_if<Reconsider>(&input)) {
    receiver_.reconsider(now, released->refused);
  } else if (const auto* brought = std::get_if<Import>(&input)) {
    receiver_.on_import(now, *brought);
  } else {
    on_deadline(now);
  }
  return {};
}

std::optional<Output> Replica::poll() {
  while (!context_.outputs.empty()) {
    Output output = std::move(context_.outputs.front());
    context_.outputs.pop_front();
    const auto* const send = std::get_if<Send>(&output);
    if (send == nullptr || send->topic != TopicClass::inbox ||
        send->payload.size() <= kMaxMessageMin ||
        send->payload.size() <= max_message_of(context_.peers, send->target).value_or(SIZE_MAX))
      return output;
    context_.refuse(send->target, {Errc::too_large, "the answer exceeds the node's max_message"});
  }
  return std::nullopt;
}

bool Replica::admits(const std::string& stream, bool may_be_new) const {
  return origin_->streams().admits(stream, may_be_new);
}

bool Replica::owns_epoch() const {
  return origin_->owns_epoch() && !has_twin_;
}

// Passes results between the replica's components after each input. The comments below say
// where the order matters.
void Replica::after_step(const Moment& now) {
  // Remove revoked nodes first. A revoked gateway's acknowledgements no longer count, and the later
  // steps must see the corrected set of acknowledged entries.
  for (const NodeId& node : context_.members.take_revoked()) expel(now, node);

  const Uplink::News news = uplink_.take_news();
  // A peer stores no Acks, because each new link repeats them.
  if (news.acks && !context_.in_group) origin_->on_acks_changed(now);
  if (news.acks) uplink_.forget_delivered();
  if (!news.written.empty()) {
    context_.schedule.paced ? pacer_.on_written(now, news.written)
                            : forwarder_.written(news.written);
  }
  if (context_.in_group && !news.written.empty()) anti_entropy_.on_written(now);
  if (news.restored && origin_->owns_epoch()) {
    origin_->writer().begin_epoch(now);
    anti_entropy_.compare_soon(now);  // we now accept the other entries of the former epoch
  }
  if (news.round_due) pacer_.on_gateway_up();

  // Start repairs before closing old logs, because a diverged log must be repaired before it is
  // closed.
  for (const Uplink::Stray& stray : news.strays) {
    seal_schedule_.forget(stray.item.log);
    branch_repair_.begin(now, stray);
  }
  for (const Vector::Item& item : news.ended) seal_schedule_.heard(now, item);
  origin_->end_logs(now, seal_schedule_.take_due(now));

  // Let these components continue their pending work; their order does not matter. Any results that
  // they produce are passed on after the replica's next input.
  branch_repair_.tick(now);
  std::map<LogId, NodeId> stored = receiver_.take_news();
  for (const auto& [log, sender] : stored) has_twin_ = has_twin_ || log.node == self();
  anti_entropy_.relay(now, std::move(stored));
  anti_entropy_.tick(now);
  subscriber_.tick(now);
  origin_->anchors().check_clock(now);
  pacer_.tick(now);

  // Announce this node again if peers need its time, or if it may now list its logs because they
  // were checked for forks. Do this last, so that the list includes a log that was just repaired.
  // A paced agent spares that Hello, unless only a Hello can introduce its former logs.
  const bool names_heads = news.confirmed && context_.link_up &&
                           (!context_.schedule.paced || uplink_.has_former_unsent());
  if (time_sync_.tick(now) || names_heads) publish_hello(now);

  set_timers();
}

// ---- timers ----

// Fires the timers that are due. The timers for closing old logs and for time synchronisation are
// handled in after_step() instead.
void Replica::on_deadline(const Moment& now) {
  const auto due = [&](Timer timer) { return context_.timers.due(timer, now.mono); };
  forwarder_.check_suspension(now);  // check for a process suspension whenever any timer fires
  if (due(Timer::own_log)) origin_->on_deadline(now);
  if (due(Timer::push_timeout)) uplink_.on_push_timeout(now);
  if (due(Timer::probe)) uplink_.on_probe(now);
  if (due(Timer::idle)) uplink_.on_idle(now);
  if (due(Timer::repair)) branch_repair_.on_deadline(now);
  if (due(Timer::ack)) receiver_.sign_acks(now.mono);
  if (due(Timer::fetch)) fetcher_.on_deadline(now);
  if (due(Timer::follow)) subscriber_.on_deadline(now);
  if (due(Timer::offer)) offer_former_logs(now);
  if (due(Timer::forward)) forwarder_.on_deadline(now);
  if (due(Timer::digest)) anti_entropy_.on_deadline(now);
  if (due(Timer::authority)) authority_relay_.publish();
  if (due(Timer::ask_authority)) authority_relay_.ask(now);
  if (due(Timer::respond)) responder_.on_deadline();
  if (due(Timer::ask_hello)) hello_requests_.on_deadline(now);
  presence_tracker_.on_deadline(now);
}

// Sets the timers of the components that report their next deadline. The other components set their
// timers themselves.
void Replica::set_timers() {
  Timers& timers = context_.timers;
  timers[Timer::own_log] = origin_->next_deadline();
  timers[Timer::push_timeout] = uplink_.push_timeout();
  timers[Timer::repair] = branch_repair_.next_deadline();
  timers[Timer::fetch] = fetcher_.next_deadline();
  timers[Timer::digest] = anti_entropy_.next_deadline();
  timers[Timer::pace] = pacer_.next_deadline();
  timers[Timer::seal] = seal_schedule_.next_deadline();
}

// ---- storage ----

void Replica::on_retire(const Moment& now, const Retire& retire) {
  std::vector<OldSegment> own;
  Retire foreign{{}, retire.reason};
  for (const OldSegment& old : retire.segments) {
    if (old.replaced_by && !context_.members.manages(*old.replaced_by)) continue;
    const LogId& log = old.release.log;
    const bool inherited = context_.former_nodes.contains(log.node) && !is_kept_whole(log.track);
    (context_.receives(log) && !inherited ? foreign.segments : own).push_back(old);
  }
  if (context_.in_group && retire.reason == Retire::Reason::bytes) {
    std::uint64_t readings = 0;
    for (const OldSegment& old : retire.segments) readings += old.readings;
    context_.notice(Notice::Kind::cut, self(),
                    "dropped the oldest " + count_of(readings, "reading") + " to make room");
  }
  origin_->room().on_retire(now, own);
  if (!foreign.segments.empty()) receiver_.on_retire(std::move(foreign));
}

}  // namespace dunlin::replication
