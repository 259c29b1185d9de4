#include "tests/simulation/micro/micro_node.h"

#include "common/base/check.h"
#include "common/core/codec/segment_codec.h"
#include "tests/support/micro/credentials_file.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;

constexpr Duration kAwakeMax = 60s;
constexpr int kMessagesPerMinuteMax = 250;
constexpr std::int64_t kSendBufferBytes = 4096;

constexpr dunlin_micro_field kOldFields[] = {
    {"id", DUNLIN_MICRO_INTEGER}, {"room", DUNLIN_MICRO_TAG}, {"level", DUNLIN_MICRO_DECIMAL, 1}};
constexpr dunlin_micro_field kNewFields[] = {
    kOldFields[0], kOldFields[1], {"level", DUNLIN_MICRO_DECIMAL, 1, "m"}};
constexpr dunlin_micro_stream kOldStreams[] = {{"even", kOldFields, 3}, {"odd", kOldFields, 3}};
constexpr dunlin_micro_stream kNewStreams[] = {kOldStreams[0], {"odd", kNewFields, 3}};

MicroNode& node_of(void* context) {
  return *static_cast<MicroNode*>(context);
}

// Returns the public key of a default CredentialsFile.
Bytes micro_public_key() {
  Bytes key{0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06,
            0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00, 0x04};
  const Bytes point = test::CredentialsFile{}.public_key;
  key.insert(key.end(), point.begin(), point.end());
  return key;
}

std::string interval_text(Interval interval) {
  return std::to_string(interval.first) + "-" + std::to_string(interval.last);
}

std::string logs_text(const std::vector<replication::Vector::Item>& logs) {
  std::string text;
  for (const auto& item : logs) {
    text += " " + std::to_string(item.log.track.value) + ":" + std::to_string(item.head);
    for (const Interval& gap : item.missing.intervals()) text += "!" + interval_text(gap);
  }
  return text;
}

}  // namespace

std::uint64_t MicroNode::Traffic::pushed_readings() const {
  std::uint64_t count = 0;
  for (const Interval& push : pushes) count += push.size();
  return count;
}

MicroNode::MicroNode(Cluster& cluster, MicroOptions initial)
    : options(initial),
      flash(initial.flash, cluster.random().next()),
      cluster_(cluster),
      id_(node_id_of(micro_public_key())) {
  make_credentials();
  make_port();
  power_on();
}

void MicroNode::make_credentials() {
  test::CredentialsFile file{.fleet = "sim", .name = name_};
  file.cell = cluster_.gateway().options().replica.cells.front();
  file.certificate = fixed_certificate(*authority_key(true), {id_, false, name_});
  for (std::size_t i = 0; i < options.named_gateways; ++i)
    file.gateways.push_back(cluster_.node(i).key().public_key());
  file_ = file.encode();
  DUNLIN_CHECK(dunlin_micro_read_credentials(file_.data(), file_.size(), &credentials_) ==
               DUNLIN_MICRO_OK);
}

void MicroNode::make_port() {
  port_ = {this, flash.geometry.size, flash.geometry.erase_size, flash.geometry.program_size};
  port_.read = [](void* self, std::uint32_t address, void* out, std::size_t size) {
    return node_of(self).flash.read(address, out, size);
  };
  port_.program = [](void* self, std::uint32_t address, const void* data, std::size_t size) {
    return node_of(self).flash.program(address, data, size);
  };
  port_.erase = [](void* self, std::uint32_t address) {
    return node_of(self).flash.erase(address);
  };
  port_.clock_ms = [](void* self) {
    const Duration uptime = node_of(self).cluster_.now() - node_of(self).booted_;
    const Duration drift = uptime * node_of(self).options.drift_ppm / 1'000'000;
    return static_cast<std::uint64_t>((uptime + drift) / 1ms);
  };
  port_.random = [](void* self, void* out, std::size_t size) {
    for (std::uint8_t& byte : std::span(static_cast<std::uint8_t*>(out), size))
      byte = static_cast<std::uint8_t>(node_of(self).cluster_.random().next());
    return true;
  };
  port_.publish = [](void* self, const char* topic, const void* data, std::size_t size,
                     bool retain) {
    return node_of(self).publish(topic, {static_cast<const std::uint8_t*>(data), size}, retain);
  };
}

void MicroNode::later(Duration delay, const std::uint64_t& generation, std::function<void()> task) {
  cluster_.after(delay, [&generation, scheduled = generation, run = std::move(task)] {
    if (generation == scheduled) run();
  });
}

// ---- power ----

void MicroNode::power_on() {
  if (std::exchange(powered_, true)) return;
  cluster_.trace(name_ + " starts");
  booted_ = cluster_.now();
  flash.power_up();
  if (!open(false)) return;
  connect();
  sample();
}

void MicroNode::power_off() {
  cluster_.trace(name_ + " loses its power");
  powered_ = false;
  boot_ += 1;
  cluster_.bus().kill(name_);
  close();
}

// Checks the result of a call. Returns false if the power has failed during the call.
bool MicroNode::survives(dunlin_micro_result result) {
  if (!flash.powered()) {
    power_off();
    later(std::chrono::seconds(cluster_.random().below(60)), boot_, [this] { power_on(); });
    return false;
  }
  if (result != DUNLIN_MICRO_OK) cluster_.on_problem(name_ + ": " + dunlin_micro_explain(result));
  return true;
}

bool MicroNode::open(bool woke) {
  if (agent_ || !powered_) return powered_;
  agent_ = std::make_unique<dunlin_micro>();
  const dunlin_micro_config config{
      .port = &port_,
      .credentials = &credentials_,
      .streams = new_firmware ? kNewStreams : kOldStreams,
      .stream_count = 2,
      .send_interval_s = static_cast<std::uint32_t>(options.send_interval.count()),
      .sleeps = options.sleeps,
      .woke = woke};
  if (!survives(dunlin_micro_open(agent_.get(), &config))) return false;
  const auto utc_ms = (Duration(kUtcAtStart) + cluster_.now().time_since_epoch()) / 1ms;
  return !options.has_clock ||
         survives(dunlin_micro_set_time(agent_.get(), static_cast<std::uint64_t>(utc_ms)));
}

void MicroNode::close() {
  transport_.reset();
  agent_.reset();
  run_ += 1;
  connection_ += 1;
  poll_ += 1;
}

// ---- the application ----

void MicroNode::sample() {
  later(options.sample_every, boot_, [this] { sample(); });
  if (samples) append(1);
}

void MicroNode::append(std::size_t count) {
  if (!open(true)) return;
  for (; count > 0; --count) {
    const std::size_t index = readings.size();
    const std::string room = room_of(index);
    const dunlin_micro_value values[] = {dunlin_micro_integer(static_cast<std::int64_t>(index)),
                                         dunlin_micro_text(room.c_str()),
                                         dunlin_micro_number(static_cast<double>(index) / -10)};
    const dunlin_micro_result result = dunlin_micro_append(agent_.get(), index % 2, values, 3);
    readings.push_back({cluster_.now(), boot_, result == DUNLIN_MICRO_OK && flash.powered()});
    if (!survives(result)) return;
  }
  transport_ ? poll_after(0s) : close();
}

void MicroNode::flush() {
  if (!transport_) return;
  dunlin_micro_flush(agent_.get());
  poll_after(0s);
}

void MicroNode::poll_after(Duration delay) {
  later(delay, ++poll_, [this] { poll(); });
}

void MicroNode::poll() {
  const std::chrono::milliseconds wait(dunlin_micro_poll(agent_.get()));
  status_ = dunlin_micro_get_status(agent_.get());
  if (!survives(status_.error)) return;
  if (status_.utc_ms != 0) boots_with_time.insert(boot_);
  if (options.sleeps && status_.settled) return close();
  poll_after(std::max(wait, 1ms));
}

// ---- the connection ----

void MicroNode::connect() {
  if (options.sleeps) later(options.send_interval, boot_, [this] { connect(); });
  if (transport_ || !open(true)) return;
  Will will;
  if (options.has_will) {
    const char* topic = "";
    dunlin_micro_bytes payload{};
    if (!survives(dunlin_micro_will(agent_.get(), &topic, &payload))) return;
    will = {topic, Bytes(payload.data, payload.data + payload.size)};
  }
  const std::shared_ptr<MemoryBus> unowned(std::shared_ptr<void>(), &cluster_.bus());
  transport_ = std::make_unique<MemoryTransport>(unowned, TransportOptions{.client_id = name_});
  DUNLIN_CHECK(transport_->start(*this, {{dunlin_micro_subscription(agent_.get())}}, will).ok());
  if (options.sleeps) later(kAwakeMax, run_, [this] { close(); });
}

void MicroNode::on_connected() {
  cluster_.trace(name_ + " connects");
  link_free_at_ = cluster_.now();
  dunlin_micro_set_connected(agent_.get(), true);
  poll_after(0s);
}

void MicroNode::on_disconnected(const Error&) {
  connection_ += 1;
  dunlin_micro_set_connected(agent_.get(), false);
  poll_after(0s);
}

void MicroNode::on_message(std::string_view topic, ByteView payload, bool) {
  traffic.received += 1;
  cluster_.trace(name_ + " gets " + record(replication::decode_envelope(payload)->message) +
                 " from " + std::string(topic.substr(topic.rfind('/') + 1, 8)));
  if (payload.size() > DUNLIN_MICRO_RECEIVE_MIN)
    return cluster_.on_problem(name_ + " gets " + std::to_string(payload.size()) + " bytes");
  if (survives(dunlin_micro_receive(agent_.get(), topic.data(), topic.size(), payload.data(),
                                    payload.size())))
    poll_after(0s);
}

bool MicroNode::publish(const std::string& topic, ByteView payload, bool retain) {
  const Duration per_byte = Duration(1s) / options.bytes_per_second;
  const Instant now = cluster_.now();
  const Instant sent_at = std::max(now, link_free_at_) + per_byte * std::ssize(payload);
  if (!flash.powered() || sent_at > now + per_byte * kSendBufferBytes) return false;
  link_free_at_ = sent_at;
  const auto envelope = replication::decode_envelope(payload);
  if (!envelope.ok() || payload.size() > DUNLIN_MICRO_SEND_MAX) {
    cluster_.on_problem(name_ + " sends a malformed or oversized message on " + topic);
    return true;
  }
  traffic.sent += 1;
  if (now >= minute_ends_) {
    minute_ends_ = now + 1min;
    sent_in_minute_ = 0;
  }
  if (++sent_in_minute_ > kMessagesPerMinuteMax) cluster_.on_problem(name_ + " floods the link");
  cluster_.trace(name_ + " sends " + record(envelope->message));
  later(sent_at - now, connection_, [=, this, copy = Bytes(payload.begin(), payload.end())] {
    if (!transport_->publish(topic, copy, {.retain = retain}).ok())
      cluster_.on_problem(name_ + " publishes without a connection");
  });
  return true;
}

// Counts the segments of a message, and describes the message for the trace.
std::string MicroNode::record(const replication::Message& message) {
  using namespace replication;
  std::string text(message_name(message));
  if (const auto* ack = std::get_if<Ack>(&message)) return text + logs_text(ack->logs);
  if (const auto* vector = std::get_if<Vector>(&message)) return text + logs_text(vector->logs);
  if (const auto* next = std::get_if<Continuation>(&message)) {
    traffic.pushes.push_back({next->first, next->last});
    return text + " " + interval_text(traffic.pushes.back());
  }
  const auto* segments = std::get_if<Segments>(&message);
  if (segments == nullptr) return text;
  for (const auto& bytes : segments->segments) {
    const SegmentHeader header = parse_segment(*bytes).value();
    const Interval entries{header.first, header.last};
    if (header.log.track == kControlTrack) {
      traffic.control_segments += 1;
    } else {
      traffic.pushes.push_back(entries);
    }
    text += " " + std::to_string(header.log.track.value) + ":" + interval_text(entries);
  }
  return text;
}

}  // namespace dunlin::simulation
