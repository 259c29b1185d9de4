#include "tests/simulation/sim_node.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/node/replica_start.h"
#include "common/node/topics.h"
#include "common/security/keys.h"
#include "tests/simulation/scale/heap.h"

namespace dunlin::simulation {

namespace {

using namespace replication;

constexpr std::string_view kFleet = "sim";
constexpr int kDeadlinesAtOnceMax = 200;
constexpr std::uint64_t kAmpleSpace = 1ULL << 40;
// Roughly how many disk operations a commit takes.
constexpr std::uint64_t kOperationsOfACommit = 40;

// Returns the size of an MQTT 5 PUBLISH packet. With `alias`, a topic alias replaces the topic.
// Only agents use aliases, because gateways have more topics than the broker allows aliases.
std::size_t publish_bytes(std::size_t topic, std::size_t payload, bool acknowledged, bool alias) {
  std::size_t rest = 2 + (acknowledged ? 2 : 0) + 1 + (alias ? 3 : topic) + payload;
  std::size_t head = 2;
  for (std::size_t length = rest; length >= 128; length /= 128) head += 1;
  return head + rest;
}

}  // namespace

SimNode::SimNode(SimNodeOptions options, std::size_t index, std::shared_ptr<MemoryBus> bus,
                 SimObserver& observer)
    : options_(std::move(options)),
      index_(index),
      bus_(std::move(bus)),
      observer_(observer),
      verifier_(options_.light ? make_light_verifier() : security::make_openssl_verifier()),
      random_(options_.seed),
      sensors_(random_.next(), (index + 1) * 10'000'000),
      medium_(options_.light && !options_.real_store
                  ? make_memory_medium(random_.next(), authority_key(true)->node())
              : options_.replica.in_group
                  ? make_disk_medium(random_.next())
                  : make_disk_medium(random_.next(), authority_key(options_.light)->node())) {
  take_key();
  medium_->set_faults(options_.disk.faults);
}

void SimNode::take_key() {
  key_ = options_.light ? light_key(options_.key) : fixed_key(options_.key);
  if (options_.replica.in_group) return;
  const auto authority = authority_key(options_.light);
  const bool gateway = options_.replica.role == Role::gateway;
  options_.replica.admission = make_admission(*authority, *verifier_);
  options_.replica.certificate = fixed_certificate(
      *authority, {id(), gateway, options_.replica.origin.name, options_.replica.interest.any(),
                   options_.replica.interest.beyond_cell()});
}

void SimNode::set_keys(std::span<const std::uint64_t> keys) {
  DUNLIN_CHECK(!up());
  options_.replica.former_nodes.clear();
  std::map<NodeId, Bytes> certificates;
  for (const std::uint64_t key : keys) {
    options_.key = key;
    options_.replica.origin.name = "agent-" + std::to_string(key);
    take_key();
    if (key == keys.back()) break;
    options_.replica.former_nodes.insert(id());
    certificates[id()] = options_.replica.certificate;
  }
  if (certificates.empty()) return;
  // Stores the former certificates, as LogDatabase::open() does.
  DUNLIN_CHECK(open_store().ok());
  auto db = storage::Connection::open(store_->data_dir() + "/log.db", SQLITE_OPEN_READWRITE);
  for (const auto& [former, certificate] : certificates) {
    const Result<void> stored = db->run("UPDATE nodes SET certificate = ?2 WHERE node = ?1",
                                        ByteView(former.bytes), ByteView(certificate));
    DUNLIN_CHECK(stored.ok());
  }
}

SimNode::~SimNode() {
  if (transport_) transport_->stop(true);
}

SystemClock SimNode::system_clock() const {
  const ClockModel& clock = options_.clock;
  const Duration since_boot = now_ - booted_;
  const Duration uptime = since_boot + Duration(since_boot.count() / 1'000'000 * clock.drift_ppm);
  const bool set = clock.synchronises_after && *clock.synchronises_after <= since_boot;
  if (!clock.battery && !set)
    return {now_, uptime, (clock.saves_time ? saved_time_ : 0) + uptime.count()};
  return {now_, uptime,
          kSimulationStart + (booted_.time_since_epoch() + uptime + clock.offset).count(),
          set ? !clock.by_hand : clock.ntp_at_boot, clock.battery};
}

Moment SimNode::moment() const {
  return clock_.read(system_clock());
}

void SimNode::set_disk(DiskModel disk) {
  options_.disk = disk;
  medium_->set_faults(disk.faults);
}

// ---- starts and crashes ----

Result<void> SimNode::open_store() {
  store_.reset();
  Result<std::unique_ptr<SimStore>> store = medium_->open(id(), Epoch{random_.next()}, *verifier_);
  if (!store.ok()) {
    if (store.error().code == Errc::corrupt)
      observer_.on_problem(options_.name +
                           " finds its database damaged: " + store.error().message());
    return store.error();
  }
  store_ = *std::move(store);
  return {};
}

bool SimNode::start(Instant now) {
  now_ = booted_ = now;
  clock_ = NodeClock();
  if (!open_store().ok()) return false;
  Result<SimStore::Contents> contents = store_->load();
  if (!contents.ok()) {
    store_.reset();
    return false;
  }
  observer_.on_opened(index_, *contents);
  if (options_.replica.role == Role::gateway) clock_.serve_as_gateway();
  clock_.go_on_after(system_clock(), static_cast<UtcMicros>(contents->own_hlc.millis()) * 1000);
  options_.replica.seed = random_.next();
  options_.replica.origin.boot += 1;
  options_.replica.origin.hardware_clock = options_.clock.battery;
  instance_ = Nonce{random_.next()};
  {
    const HeapOwner owner(heap_owner());
    replica_ = std::make_unique<Replica>(options_.replica, instance_, *key_, *verifier_);
    DUNLIN_CHECK(replica_->start(moment(), node::replica_start(*std::move(contents))).ok());
  }
  options_.replica.origin.untouched = false;
  space_at_ = now + options_.space_every;
  committed_readings_ = ledger_.promised().size();
  counted_.clear();
  carry_out();

  if (options_.link) {
    auto link = std::make_unique<MeteredLink>(bus_, options_.name, *options_.link);
    metered_ = link.get();
    counted_bytes_ = 0;
    transport_ = std::move(link);
    carry_out();
  } else {
    transport_ =
        std::make_unique<MemoryTransport>(bus_, TransportOptions{.client_id = options_.name});
  }
  const Role role = options_.replica.role;
  const std::vector<std::string>& cells = options_.replica.cells;
  const Will will{node::will_topic(kFleet, cells, replica_->presence(), id()), replica_->will()};
  const Result<void> connected = transport_->start(
      *this, node::subscriptions(kFleet, cells, role, id(), options_.replica.interest.any()), will);
  DUNLIN_CHECK(connected.ok());
  return true;
}

void SimNode::crash(Death death) {
  if (!up()) return;
  saved_time_ = system_clock().utc;
  // The end of an idle process stands for a clean stop.
  options_.replica.origin.untouched =
      death == Death::process && disk_idle() && replica_->owns_epoch();
  bus_->kill(options_.name);
  transport_.reset();
  metered_ = nullptr;
  replica_.reset();
  std::vector<Write> under_way;
  for (Request& request : job_) {
    if (auto* write = std::get_if<Write>(&request)) under_way.push_back(std::move(*write));
  }
  // A pending rollback may reach the disk, so the audit must no longer expect its entries.
  for (const Write& write : under_way) {
    Write undone;
    undone.rollbacks = write.rollbacks;
    observer_.on_committed(index_, undone, {});
  }
  if (store_ && !under_way.empty()) {
    if (death == Death::power) {
      medium_->cut_power_before(random_.below(kOperationsOfACommit));
    } else {
      under_way.resize(random_.below(under_way.size() + 1));
    }
    // Pending writes may reach the disk before the crash without their completion being reported.
    if (!under_way.empty()) (void)store_batch(under_way);
  } else if (store_ && death == Death::power) {
    medium_->cut_power_before(random_.below(kOperationsOfACommit));
    (void)store_->merge_step();
  }
  death == Death::power ? medium_->cut_power() : medium_->kill();
  on_crash();
  store_.reset();
  job_.clear();
  requests_.clear();
  writing_bytes_ = 0;
  ledger_.crashed();
  observer_.on_touched(index_);
}

void SimNode::reflash() {
  crash();
  store_.reset();
  medium_->wipe();
  ledger_.reflashed();
}

std::any SimNode::backup() {
  DUNLIN_CHECK(!up());
  store_.reset();
  return medium_->backup();
}

void SimNode::restore(const std::any& backup) {
  crash();
  store_.reset();
  medium_->restore(backup);
  options_.replica.origin.untouched = false;
  ledger_.reflashed();
}

Result<SimStore::Contents> SimNode::contents() {
  if (!store_) DUNLIN_TRY(open_store());
  return store_->load();
}

// ---- inputs ----

Result<void> SimNode::append(std::size_t rows_max) {
  const Moment at = moment();
  return append(sensors_.next(rows_max, at.utc, !at.synchronised()));
}

Result<void> SimNode::append(Sensors::Batch batch) {
  batch.append.ticket = ++last_ticket_;
  const Ticket ticket = batch.append.ticket;
  Result<void> taken = take(batch.append);
  if (taken.ok()) ledger_.appended(ticket, std::move(batch));
  carry_out();
  return taken;
}

void SimNode::sample(const StreamSchema& schema, std::span<const std::int64_t> values) {
  now_ = std::max(now_, bus_->now());
  const Moment at = moment();
  Append append{schema, Rows(values.size()), !at.synchronised(), ++last_ticket_};
  append.rows.begin_row(at.utc);
  for (const std::int64_t value : values) append.rows.add_integer(value);
  Result<void> taken = take(append);
  // A program waits while the node deletes old readings.
  while (!taken.ok() && taken.error().code == Errc::backpressure && !job_.empty()) {
    finish_job();
    taken = take(append);
  }
  if (!taken.ok()) observer_.on_problem(options_.name + " refuses a reading");
  carry_out();
}

void SimNode::append_invalid() {
  Append append{{"stream.0", {{"id", FieldType::int64, "", 0}}}, Rows(2), false, ++last_ticket_};
  append.rows.begin_row(0);
  append.rows.add_integer(7);
  append.rows.add_integer(7);
  if (take(std::move(append)).ok()) observer_.on_problem("a row with too many cells passed");
  carry_out();
}

Result<void> SimNode::change(Change change) {
  now_ = std::max(now_, bus_->now());
  const Result<void> taken = take(std::move(change));
  carry_out();
  return taken;
}

void SimNode::step(Input input) {
  if (!up()) return;
  now_ = std::max(now_, bus_->now());
  count_link();
  (void)take(std::move(input));
  carry_out();
}

void SimNode::count_link() {
  if (metered_ == nullptr || metered_->link_bytes() == counted_bytes_) return;
  counted_bytes_ = metered_->link_bytes();
  (void)take(LinkUsed{counted_bytes_, 0});
}

Result<void> SimNode::take(Input input) {
  const HeapOwner owner(heap_owner());
  const auto began = std::chrono::steady_clock::now();
  Result<void> taken = replica_->step(moment(), std::move(input));
  busy_ += std::chrono::steady_clock::now() - began;
  return taken;
}

void SimNode::on_message(std::string_view topic, ByteView payload, bool retained) {
  received_.messages += 1;
  received_.bytes += publish_bytes(topic.size(), payload.size(), false, false);
  const auto parsed = node::parse_topic(kFleet, topic);
  if (!parsed) return observer_.on_problem("a topic that nobody wrote: " + std::string(topic));
  const auto cell = std::ranges::find(options_.replica.cells, parsed->cell);
  step(Received{parsed->topic, parsed->node, Bytes(payload.begin(), payload.end()), retained,
                static_cast<CellIndex>(cell - options_.replica.cells.begin())});
}

// ---- outputs ----

std::size_t SimNode::foreign_bytes(const Write& write) const {
  std::size_t bytes = 0;
  for (const SegmentRecord& segment : write.segments) {
    if (segment.info.log.node != id()) bytes += segment.bytes->size();
  }
  return bytes;
}

void SimNode::carry_out() {
  std::size_t outputs = 0;
  while (std::optional<Output> output = replica_->poll()) {
    if (++outputs == options_.outputs_max)
      observer_.on_problem(options_.name + " has too much to say at once");
    observer_.on_output(index_, *output);
    if (const auto* message = std::get_if<Send>(&*output)) {
      send(*message);
    } else if (const auto* durable = std::get_if<Durable>(&*output)) {
      ledger_.durable(durable->ticket);
      if (ledger_.promised().size() > committed_readings_) {
        observer_.on_problem(options_.name + " promises readings that are not committed");
      }
    } else if (auto* write = std::get_if<Write>(&*output)) {
      writing_bytes_ += foreign_bytes(*write);
      writing_bytes_peak_ = std::max(writing_bytes_peak_, writing_bytes_);
      requests_.push(std::move(*write));
    } else if (auto* read = std::get_if<Read>(&*output)) {
      requests_.push(std::move(*read));
    } else if (auto* list = std::get_if<ListOldest>(&*output)) {
      requests_.push(std::move(*list));
    } else if (const auto* told = std::get_if<GatewayTime>(&*output)) {
      clock_.tell(system_clock(), *told);
      (void)take(replication::DeadlinePassed{});
    }
  }
  if (metered_ != nullptr) {
    const LinkMode mode = replica_->link_mode();
    metered_->set_mode(mode == LinkMode::closed ? Transport::Mode::closed
                       : mode == LinkMode::open ? Transport::Mode::open
                                                : Transport::Mode::kept_open);
  }
  if (job_.empty()) begin_job();
  observer_.on_touched(index_);
}

void SimNode::send(const Send& send) {
  if (!transport_) return;
  const bool retained = is_retained(send.topic);
  for (const std::string& topic : node::topic_names(kFleet, options_.replica.cells, send, id())) {
    if (!transport_->publish(topic, send.payload, {.qos = retained ? 1 : 0, .retain = retained})
             .ok())
      continue;
    const bool alias = options_.replica.role == Role::agent;
    sent_.messages += 1;
    sent_.bytes += publish_bytes(topic.size(), send.payload.size(), retained, alias);
  }
}

// ---- the disk ----

void SimNode::begin_job() {
  if (requests_.empty()) return;
  job_ = requests_.next_round();
  const Duration spread = options_.disk.delay_max - options_.disk.delay_min;
  const auto more = random_.below(static_cast<std::uint64_t>(spread.count()) + 1);
  Duration::rep bytes = 0;
  for (const Request& request : job_) {
    const auto* write = std::get_if<Write>(&request);
    if (write == nullptr) continue;
    for (const SegmentRecord& segment : write->segments) bytes += std::ssize(*segment.bytes);
  }
  job_done_ = now_ + options_.disk.delay_min + Duration(static_cast<Duration::rep>(more)) +
              options_.disk.per_mebibyte * bytes / (1 << 20);
}

void SimNode::finish_job() {
  std::deque<Request> job = std::exchange(job_, {});
  std::vector<Write> batch;
  const auto finish_batch = [&] {
    if (!batch.empty() && up()) commit(std::exchange(batch, {}));
  };
  for (Request& request : job) {
    if (!up()) return;
    if (auto* write = std::get_if<Write>(&request)) {
      batch.push_back(std::move(*write));
      continue;
    }
    finish_batch();
    if (const auto* read = std::get_if<Read>(&request)) answer(*read);
    if (const auto* list = std::get_if<ListOldest>(&request)) answer(*list);
  }
  finish_batch();
  if (up() && job_.empty()) begin_job();
  if (up() && job_.empty() && store_) compact();
}

// Runs one compaction step, as node::Disk does when idle.
void SimNode::compact() {
  const Result<std::uint64_t> merged = store_->merge_step();
  if (merged.ok()) {
    merged_ += *merged;
  } else if (merged.error().code != Errc::storage_full &&
             merged.error().code != Errc::backpressure) {
    reopen();
  }
}

void SimNode::answer(const Read& read) {
  const bool fails = !store_ || random_.unit() < options_.disk.read_fails;
  step(ReadFinished{read.token, fails ? Result<std::vector<StoredSegment>>(Errc::io, "simulated")
                                      : store_->read(read.log, read.interval, read.bytes_max)});
}

void SimNode::answer(const ListOldest& list) {
  step(OldestListed{list.token, store_ ? store_->oldest(list.log, list.bytes_min, list.from)
                                       : Result<std::vector<OldSegment>>(Errc::io, "simulated")});
}

Result<std::vector<WriteOutcome>> SimNode::store_batch(const std::vector<Write>& batch) {
  Changes changes = batch.front();
  for (std::size_t i = 1; i < batch.size(); ++i) changes.append(batch[i]);
  return store_->commit(changes);
}

// Commits a batch as node::Disk does, with injected failures.
void SimNode::commit(std::vector<Write> batch) {
  const double luck = random_.unit();
  const DiskModel& disk = options_.disk;
  Result<std::vector<WriteOutcome>> outcomes{Errc::storage_full, "simulated"};
  if (luck >= disk.write_fails) {
    if (!store_) reopen();
    outcomes = store_ ? store_batch(batch) : Error{Errc::io, "the database cannot be opened"};
    // The parts of the batch are tried again, but never on a handle whose fsync failed.
    if (batch.size() > 1 && !outcomes.ok() && outcomes.error().code == Errc::io) store_.reset();
    if (luck < disk.write_fails + disk.write_unsure) outcomes = Error{Errc::io, "simulated"};
  }
  const bool all_store = std::all_of(batch.begin(), batch.end(),
                                     [](const Write& write) { return !write.segments.empty(); });
  if (!outcomes.ok() && batch.size() > 1 &&
      (outcomes.error().code != Errc::storage_full || !all_store)) {
    for (Write& write : batch) {
      if (up()) commit({std::move(write)});
    }
    return;
  }
  std::span<const WriteOutcome> rest;
  if (outcomes.ok()) rest = *outcomes;
  for (const Write& write : batch) {
    if (!up()) return;
    writing_bytes_ -= foreign_bytes(write);
    if (!outcomes.ok()) {
      step(WriteFinished{write.token, outcomes.error()});
      continue;
    }
    const auto mine = rest.first(write.segments.size());
    rest = rest.subspan(write.segments.size());
    for (std::size_t i = 0; i < mine.size(); ++i) {
      const SegmentInfo& info = write.segments[i].info;
      // Count each segment only once, although a commit that falsely reported failure writes it
      // twice.
      const bool fork = mine[i].kind == WriteOutcome::Kind::fork;
      if (fork || info.log.node != id() || counted_[info.log].contains(info.interval())) continue;
      counted_[info.log].insert(info.interval());
      committed_readings_ += info.readings;
    }
    observer_.on_committed(index_, write, mine);
    step(WriteFinished{write.token, std::vector<WriteOutcome>(mine.begin(), mine.end())});
  }
  const bool doubtful = !outcomes.ok() && outcomes.error().code != Errc::storage_full &&
                        outcomes.error().code != Errc::backpressure;
  if (doubtful && up()) reopen();
}

void SimNode::reopen() {
  if (!open_store().ok()) return;
  const Result<SimStore::Contents> contents = store_->load();
  if (!contents.ok()) return store_.reset();
  observer_.on_opened(index_, *contents);
}

void SimNode::report_space() {
  space_at_ = now_ + options_.space_every;
  observer_.on_touched(index_);
  if (!store_) return;
  const Result<std::uint64_t> bytes = store_->used_bytes();
  if (!bytes.ok()) return;
  const std::uint64_t room = std::min(options_.disk.faults.bytes_max, kAmpleSpace);
  StorageUsed used{*bytes, room - std::min(room, *bytes), {}};
  for (const LogId& log : store_->logs()) {
    const bool own = log.node == id() || options_.replica.former_nodes.contains(log.node);
    if (own && !is_kept_whole(log.track)) used.own[log] = store_->log_bytes(log);
  }
  step(std::move(used));
}

// ---- time ----

void SimNode::run(Instant now) {
  if (!up()) return;
  now_ = std::max(now_, now);
  if (metered_ != nullptr) metered_->run();
  if (!job_.empty() && job_done_ <= now_) finish_job();
  if (up() && options_.space_every > Duration{} && space_at_ <= now_) report_space();
  for (int n = 0; up(); ++n) {
    const std::optional<Instant> due = replica_->next_deadline();
    if (!due || *due > now_) break;
    if (n == kDeadlinesAtOnceMax) {
      observer_.on_problem(options_.name + " spins on its deadlines");
      break;
    }
    step(DeadlinePassed{});
  }
  observer_.on_touched(index_);
}

std::optional<Instant> SimNode::next_deadline() const {
  if (!up()) return std::nullopt;
  std::optional<Instant> next = replica_->next_deadline();
  const auto sooner = [&](Instant at) { next = std::min(next.value_or(at), at); };
  if (!job_.empty()) sooner(job_done_);
  if (const auto link = metered_ ? metered_->next_deadline() : std::nullopt) sooner(*link);
  if (options_.space_every > Duration{}) sooner(space_at_);
  return next;
}

}  // namespace dunlin::simulation
