#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <set>

#include "tests/simulation/bus/memory_transport.h"

namespace dunlin::simulation {

// A mobile link and its bill. It outlives the processes that use it.
struct LinkModel {
  bool tls = true;
  Duration keep_alive = std::chrono::hours(18);  // of MQTT
  Duration nat_timeout{0};                       // an idle connection dies silently; 0 = never
  std::uint64_t bytes_per_second = 0;            // from the device; 0 = no limit
  double loss = 0;       // of packets from the device; TCP repeats them, and later ones wait
  Instant down_until{};  // the device has no coverage before this time
  std::uint64_t billed = 0, connections = 0;
};

// A transport that behaves like MQTT over TCP on a LinkModel. The constants of its bill come from
// real processes, which tests/system/link measures.
class MeteredLink final : public Transport, private TransportEvents {
 public:
  MeteredLink(std::shared_ptr<MemoryBus> bus, std::string client_id, LinkModel& model);

  Result<void> start(TransportEvents& events, std::vector<Subscription> subscriptions,
                     Will will) override;
  void listen(std::vector<Subscription>) override {}
  Result<void> publish(const std::string& topic, ByteView payload, PublishOptions options) override;
  std::size_t unsent_bytes() override;
  std::uint64_t link_bytes() override { return model_.billed - billed_before_; }
  void set_mode(Mode mode) override { mode_ = mode; }
  void stop(bool) override { session_.reset(); }

  void run();  // does what is due at the time of the bus
  std::optional<Instant> next_deadline() const;

 private:
  struct Queued {
    Instant leaves;
    std::string topic;
    Bytes payload;
    PublishOptions options;
  };

  void on_connected() override;
  void on_disconnected(const Error& reason) override { lost_ = reason; }
  void on_message(std::string_view topic, ByteView payload, bool retained) override;

  bool reaches_broker();
  std::uint64_t cost_of(std::size_t topic, std::size_t payload, bool acknowledged) const;
  std::optional<Instant> probe_at() const;
  void end(const Error& reason);

  const std::shared_ptr<MemoryBus> bus_;
  const std::string client_id_;
  LinkModel& model_;
  const std::uint64_t billed_before_;
  Random random_{1};
  TransportEvents* events_ = nullptr;
  std::vector<Subscription> subscriptions_;
  Will will_;
  Mode mode_ = Mode::open;
  std::unique_ptr<MemoryTransport> session_;
  bool connected_ = false, forgotten_ = false;
  std::optional<Error> lost_;
  std::optional<Instant> gives_up_at_;
  Instant attempt_at_{}, packet_at_{}, received_at_{};
  std::deque<Queued> queue_;
  std::set<std::string> aliases_;
};

}  // namespace dunlin::simulation
