#include "broker_session.h"

#include "client_access.h"
#include "hash_chain.h"

namespace dunlin::micro {

namespace {

constexpr uint8_t kConnect = 0x10, kConnAck = 0x20, kPublish = 0x30, kSubscribe = 0x82,
                  kSubAck = 0x90, kPingRequest = 0xc0, kPingResponse = 0xd0;
constexpr uint8_t kVersion311 = 4, kRetain = 1, kCleanSession = 2, kRetainedWill = 0x24;
constexpr uint32_t kAnswerTimeoutMs = 60000, kFirstBackOffMs = 1000, kDoublingsMax = 6;
constexpr uint32_t kBusyPollMs = 10;  // while the session connects, or has bytes to send
constexpr uint64_t kNever = ~uint64_t{0};
constexpr char kMalformed[] = "an MQTT packet is malformed";

Writer& write_string(Writer& out, const Bytes& bytes) {
  return out.big_endian(bytes.size, 2).raw(bytes);
}

}  // namespace

BrokerSession::BrokerSession(dunlin_micro* agent, const dunlin_micro_transport& transport,
                             uint16_t keep_alive_s)
    : agent_(agent),
      config_(*config_of(agent)),
      transport_(transport),
      keep_alive_s_(keep_alive_s) {}

uint32_t BrokerSession::poll() {
  const uint64_t before = now_;
  now_ = config_.port->clock_ms(config_.port->context);
  if (now_ < before) disconnect();  // the deadlines belong to the former clock
  if (phase_ == Phase::offline && now_ >= connect_at_) connect();
  if (phase_ == Phase::offline) return kPollMs;

  const bool received = receive();
  if (phase_ == Phase::online && now_ >= ping_at_) {
    give_up_at_ = lesser(give_up_at_, now_ + kAnswerTimeoutMs);
    if (!sending()) {
      queue(kPingRequest, begin_packet());
      ping_at_ = now_ + keep_alive_s_ * uint64_t{1000};
    }
  }
  uint32_t wait_ms = kBusyPollMs;
  if (phase_ == Phase::online && !sending()) wait_ms = poll_agent(agent_, publish, this);
  const bool sent = sending() && send();
  if (phase_ != Phase::offline && now_ >= give_up_at_) fail("the broker does not answer");
  return received || sent ? 0 : static_cast<uint32_t>(lesser(wait_ms, kPollMs));
}

// ---- connecting ----

void BrokerSession::connect() {
  const dunlin_micro_credentials& credentials = *config_.credentials;
  // A device that sleeps ends each connection on purpose, so no will may report it as down.
  const bool has_will = !config_.sleeps;
  Writer out = begin_packet();
  write_string(out, bytes_of("MQTT")).byte(kVersion311);
  out.byte(has_will ? kCleanSession | kRetainedWill : kCleanSession).big_endian(keep_alive_s_, 2);
  write_string(out, bytes_of(credentials.node));
  if (has_will) {
    const char* topic = nullptr;
    Bytes will{};
    const Result result = dunlin_micro_will(agent_, &topic, &will);
    if (result != DUNLIN_MICRO_OK) return fail(dunlin_micro_explain(result));
    write_string(out, bytes_of(topic));
    write_string(out, will);
  }
  queue(kConnect, out);
  uint16_t port = 0;
  const char* const host = dunlin_micro_broker(&credentials, broker_, &port);
  transport_.connect(transport_.context, host, port);
  phase_ = Phase::connecting;
  give_up_at_ = now_ + kAnswerTimeoutMs;
}

// Ends the connection, and schedules the next one. Without a reason, the transport gives one.
void BrokerSession::fail(const char* reason) {
  const char* const cause =
      phase_ == Phase::offline ? nullptr : transport_.disconnect(transport_.context);
  if (reason == nullptr) reason = cause;
  explanation_ = reason != nullptr ? reason : "the connection has failed";
  dunlin_micro_set_connected(agent_, false);
  // An address that has worked gets another attempt, unless it has fallen silent.
  const bool moves_on =
      phase_ != Phase::offline && (phase_ != Phase::online || now_ >= give_up_at_);
  if (moves_on) resume(static_cast<uint8_t>(broker_ + 1));
  const bool backs_off = !moves_on || broker_ == 0;
  phase_ = Phase::offline;
  incoming_ = {};
  unsent_ = {};

  // The random half keeps the devices of a fleet from returning all at once.
  const uint32_t half_ms = (kFirstBackOffMs << (backs_off ? failures_ : 0)) / 2;
  uint64_t random = 0;
  draw_random(*config_.port, random);
  connect_at_ = now_ + half_ms + random % half_ms;
  if (backs_off && failures_ < kDoublingsMax) failures_ += 1;
}

uint8_t BrokerSession::disconnect() {
  fail("connecting");
  connect_at_ = 0;
  failures_ = 0;
  return broker_;
}

// ---- sending ----

// Puts the header before the body. The limits of dunlin_micro.h make each body fit.
void BrokerSession::queue(uint8_t type, const Writer& body) {
  const size_t size = body.size(), header_size = size < 0x80 ? 2 : 3;
  uint8_t* const header = out_ + kHeaderMax - header_size;
  header[0] = type;
  header[1] = static_cast<uint8_t>(size);
  if (size >= 0x80) {
    header[1] |= 0x80;
    header[2] = static_cast<uint8_t>(size >> 7);
  }
  unsent_ = {header, header_size + size};
}

bool BrokerSession::publish(void* context, const char* topic, const void* payload, size_t size,
                            bool retain) {
  BrokerSession& session = *static_cast<BrokerSession*>(context);
  Writer out = session.begin_packet();
  write_string(out, bytes_of(topic)).raw({static_cast<const uint8_t*>(payload), size});
  session.queue(retain ? kPublish | kRetain : kPublish, out);
  return true;
}

bool BrokerSession::send() {
  const int count = transport_.write(transport_.context, unsent_.data, unsent_.size);
  if (count < 0) fail(nullptr);
  if (count <= 0) return false;
  unsent_ = {unsent_.data + count, unsent_.size - static_cast<size_t>(count)};
  return true;
}

// ---- receiving ----

// Returns after one read of a body, so a flood cannot keep the application from recording.
bool BrokerSession::receive() {
  while (incoming_.expects != Part::body) {
    uint8_t byte = 0;
    const int count = transport_.read(transport_.context, &byte, 1);
    if (count < 0) fail(nullptr);
    if (count > 0) on_header_byte(byte);
    if (count == 0 || phase_ == Phase::offline) return false;
  }
  const bool fits = incoming_.size <= sizeof in_;
  if (const uint32_t missing = incoming_.size - incoming_.received; missing > 0) {
    const int count = transport_.read(transport_.context, fits ? in_ + incoming_.received : in_,
                                      static_cast<size_t>(lesser(missing, sizeof in_)));
    if (count < 0) fail(nullptr);
    if (count <= 0) return false;
    incoming_.received += static_cast<uint32_t>(count);
  }
  if (incoming_.received < incoming_.size) return true;
  if (fits) on_packet(incoming_.type, {in_, incoming_.size});
  incoming_ = {};
  // Any packet counts as an answer, because our ping may wait behind a backlog on a slow link.
  if (phase_ == Phase::online) give_up_at_ = kNever;
  return true;
}

void BrokerSession::on_header_byte(uint8_t byte) {
  if (incoming_.expects == Part::type) {
    incoming_.type = byte;
    incoming_.expects = Part::length;
    return;
  }
  incoming_.size |= uint32_t{byte & 0x7fU} << incoming_.length_bits;
  incoming_.length_bits += 7;
  if (byte < 0x80) {
    incoming_.expects = Part::body;
  } else if (incoming_.length_bits == 28) {
    fail(kMalformed);
  }
}

void BrokerSession::on_packet(uint8_t type, const Bytes& body) {
  if (type == kPublish || type == (kPublish | kRetain)) {
    Reader in(body);
    const Bytes topic = in.raw(in.big_endian(2));
    if (!in.ok()) return fail(kMalformed);
    // A forged message is no reason to leave the broker, and the agent asks again for a missed one.
    dunlin_micro_receive(agent_, reinterpret_cast<const char*>(topic.data), topic.size,
                         in.rest().data, in.rest().size);
  } else if (phase_ == Phase::connecting && type == kConnAck && body.size == 2 && !sending()) {
    if (body.data[1] != 0) return fail("the broker refuses this device");
    Writer out = begin_packet();
    out.big_endian(1, 2);                                                    // the packet id
    write_string(out, bytes_of(dunlin_micro_subscription(agent_))).byte(0);  // QoS 0
    queue(kSubscribe, out);
    phase_ = Phase::subscribing;
  } else if (phase_ == Phase::subscribing && type == kSubAck && body.size == 3) {
    if (body.data[2] != 0) return fail("the broker refuses the subscription");
    phase_ = Phase::online;
    explanation_ = "online";
    ping_at_ = now_ + keep_alive_s_ * uint64_t{1000};
    dunlin_micro_set_connected(agent_, true);
  } else if (phase_ == Phase::online && type == kPingResponse) {
    failures_ = 0;  // only a connection that lasts ends the back-off
  } else {
    fail("an MQTT packet is unexpected");
  }
}

}  // namespace dunlin::micro
