#include "tests/simulation/bus/metered_link.h"

#include <algorithm>

namespace dunlin::simulation {

namespace {

constexpr std::uint64_t kPacketBytes = 52, kPacketPayload = 1400, kRecordBytes = 22;
// The handshakes of TCP and MQTT, the subscriptions and the close, without the will; and that of
// TLS.
constexpr std::uint64_t kSessionBytes = 1500, kTlsHandshakeBytes = 4600;
constexpr std::uint64_t kFailedAttemptBytes = 400;
constexpr Duration kTcpKeepAlive = std::chrono::seconds(265);
constexpr Duration kNatNoticed = std::chrono::milliseconds(1500);
constexpr Duration kOutageNoticed = std::chrono::seconds(60);
constexpr Duration kRetransmission = std::chrono::milliseconds(1200);

}  // namespace

MeteredLink::MeteredLink(std::shared_ptr<MemoryBus> bus, std::string client_id, LinkModel& model)
    : bus_(std::move(bus)),
      client_id_(std::move(client_id)),
      model_(model),
      billed_before_(model.billed) {}

Result<void> MeteredLink::start(TransportEvents& events, std::vector<Subscription> subscriptions,
                                Will will) {
  events_ = &events;
  subscriptions_ = std::move(subscriptions);
  will_ = std::move(will);
  return {};
}

// Each packet gets an acknowledgement of TCP, and a message with QoS 1 one of MQTT, too.
std::uint64_t MeteredLink::cost_of(std::size_t topic, std::size_t payload,
                                   bool acknowledged) const {
  const std::uint64_t record = model_.tls ? kRecordBytes : 0;
  const std::uint64_t bytes = 6 + topic + payload + record;
  const std::uint64_t packets = 1 + bytes / kPacketPayload;
  return bytes + (packets + (packets + 1) / 2) * kPacketBytes +
         (acknowledged ? 6 + record + kPacketBytes : 0);
}

// Returns whether a packet gets through now. If the device sent it in vain, it notices that later.
bool MeteredLink::reaches_broker() {
  const Instant now = bus_->now();
  forgotten_ =
      forgotten_ || (model_.nat_timeout > Duration{} && now > packet_at_ + model_.nat_timeout);
  const bool reaches = !forgotten_ && now >= model_.down_until;
  if (!reaches && !gives_up_at_) {
    const bool suspects_nat = mode_ == Mode::open && now > packet_at_ + std::chrono::minutes(5);
    gives_up_at_ = now + (suspects_nat ? kNatNoticed : kOutageNoticed);
  }
  packet_at_ = now;
  return reaches && !gives_up_at_;
}

Result<void> MeteredLink::publish(const std::string& topic, ByteView payload,
                                  PublishOptions options) {
  if (!connected_) return {Errc::not_connected, "no connection"};
  const std::size_t name = 3 + (aliases_.insert(topic).second ? topic.size() : 0);
  const std::uint64_t cost = cost_of(name, payload.size(), options.qos > 0);
  model_.billed += cost;
  if (!reaches_broker()) return {};
  if (model_.bytes_per_second == 0) return session_->publish(topic, payload, options);
  Instant leaves = std::max(bus_->now(), queue_.empty() ? Instant{} : queue_.back().leaves);
  leaves += Duration(cost * 1'000'000 / model_.bytes_per_second);
  for (std::uint64_t packet = 0; packet <= cost / kPacketPayload; ++packet) {
    if (random_.unit() >= model_.loss) continue;
    leaves += kRetransmission;
    model_.billed += std::min(cost, kPacketPayload);
  }
  queue_.push_back({leaves, topic, Bytes(payload.begin(), payload.end()), options});
  return {};
}

std::size_t MeteredLink::unsent_bytes() {
  std::size_t bytes = 0;
  for (const Queued& each : queue_) bytes += each.payload.size();
  return bytes;
}

void MeteredLink::on_connected() {
  connected_ = true;
  gives_up_at_.reset();
  packet_at_ = received_at_ = bus_->now();
  model_.connections += 1;
  model_.billed += kSessionBytes + will_.topic.size() + will_.payload.size() +
                   (model_.tls ? kTlsHandshakeBytes : 0);
  events_->on_connected();
}

void MeteredLink::on_message(std::string_view topic, ByteView payload, bool retained) {
  const Instant now = bus_->now();
  const bool idle = model_.nat_timeout > Duration{} && now > packet_at_ + model_.nat_timeout;
  if (connected_ && (idle || forgotten_ || now < model_.down_until)) return;
  packet_at_ = received_at_ = now;
  model_.billed += cost_of(topic.size(), payload.size(), topic.find("/inbox/") == topic.npos);
  events_->on_message(topic, payload, retained);
}

std::optional<Instant> MeteredLink::probe_at() const {
  if (!connected_ || gives_up_at_) return std::nullopt;
  const Instant ping = received_at_ + model_.keep_alive;
  return mode_ == Mode::kept_open ? std::min(ping, packet_at_ + kTcpKeepAlive) : ping;
}

void MeteredLink::end(const Error& reason) {
  const bool tells = connected_ || reason.code != Errc::closed;
  if (session_) session_->stop(false);
  session_.reset();
  attempt_at_ = bus_->now() +
                (reason.code == Errc::closed || forgotten_ ? Duration{} : std::chrono::seconds(1));
  connected_ = forgotten_ = false;
  gives_up_at_.reset();
  lost_.reset();
  queue_.clear();
  aliases_.clear();
  if (tells) events_->on_disconnected(reason);
}

void MeteredLink::run() {
  const Instant now = bus_->now();
  for (; !queue_.empty() && queue_.front().leaves <= now; queue_.pop_front())
    (void)session_->publish(queue_.front().topic, queue_.front().payload, queue_.front().options);
  if (const std::optional<Instant> probe = probe_at(); probe && *probe <= now) {
    const bool pings = now >= received_at_ + model_.keep_alive;
    model_.billed +=
        pings ? 3 * kPacketBytes + 4 + (model_.tls ? 2 * kRecordBytes : 0) : 2 * kPacketBytes;
    if (reaches_broker() && pings) received_at_ = now;
  }
  if (lost_) end(Error(*lost_));
  if (gives_up_at_ && *gives_up_at_ <= now) end({Errc::timeout, "no answer"});
  if (mode_ == Mode::closed) {
    if ((session_ || gives_up_at_) && queue_.empty()) end({Errc::closed, "closed"});
  } else if (!session_ && !gives_up_at_ && attempt_at_ <= now) {
    gives_up_at_ = now + std::chrono::seconds(15);
    if (now < model_.down_until) return void(model_.billed += kFailedAttemptBytes);
    session_ = std::make_unique<MemoryTransport>(bus_, TransportOptions{.client_id = client_id_});
    (void)session_->start(*this, subscriptions_, will_);
  }
}

std::optional<Instant> MeteredLink::next_deadline() const {
  std::optional<Instant> next = gives_up_at_ ? gives_up_at_ : probe_at();
  const auto sooner = [&](Instant at) { next = std::min(next.value_or(at), at); };
  const bool active = session_ || gives_up_at_;
  if (!queue_.empty()) sooner(queue_.front().leaves);
  if (lost_ || (mode_ == Mode::closed && active && queue_.empty())) sooner(bus_->now());
  if (mode_ != Mode::closed && !active) sooner(attempt_at_);
  return next;
}

}  // namespace dunlin::simulation
