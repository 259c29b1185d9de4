#pragma once

#include "agent/micro/dunlin_micro.h"
#include "tests/simulation/cluster.h"
#include "tests/support/micro/nor_flash.h"

namespace dunlin::simulation {

struct MicroOptions {
  test::NorFlash::Geometry flash = {};
  Duration sample_every = std::chrono::seconds(30);
  std::chrono::seconds send_interval{300};
  bool sleeps = false;  // loses its memory between readings, and connects only to send
  bool has_clock = false;
  std::int64_t drift_ppm = 0;
  bool has_will = true;
  std::size_t named_gateways = 1;  // the credentials name so many of the first gateways
  std::int64_t bytes_per_second = 100'000;
};

// Runs agent/micro with an application around it, on the bus of a cluster with light keys. Reports
// errors of the agent and oversized messages to the cluster.
class MicroNode final : private TransportEvents {
 public:
  static constexpr UtcMicros kUtcAtStart = 1'750'000'000'000'000;

  // The first field of a reading is its index in `readings`.
  struct Appended {
    Instant at;
    std::uint64_t boot = 0;
    bool durable = false;
  };
  struct Traffic {
    std::uint64_t sent = 0, received = 0;  // messages
    std::uint64_t control_segments = 0;
    std::vector<Interval> pushes;  // of readings
    std::uint64_t pushed_readings() const;
  };

  MicroNode(Cluster& cluster, MicroOptions initial);

  static std::string room_of(std::size_t reading) { return "room " + std::to_string(reading % 3); }
  const NodeId& id() const { return id_; }
  const std::string& name() const { return name_; }
  dunlin_micro_status status() const { return status_; }  // as of the last poll

  void power_on();
  void power_off();
  void append(std::size_t count);
  void flush();

  MicroOptions options;
  test::NorFlash flash;  // after a cut, the power returns within a minute
  bool samples = true;
  bool new_firmware = false;  // from the next open, a stream has another unit
  std::vector<Appended> readings;
  std::set<std::uint64_t> boots_with_time;
  Traffic traffic;

 private:
  void on_connected() override;
  void on_disconnected(const Error&) override;
  void on_message(std::string_view topic, ByteView payload, bool retained) override;

  void make_credentials();
  void make_port();
  void later(Duration delay, const std::uint64_t& generation, std::function<void()> task);
  bool survives(dunlin_micro_result result);
  bool open(bool woke);
  void close();
  void sample();
  void connect();
  void poll_after(Duration delay);
  void poll();
  bool publish(const std::string& topic, ByteView payload, bool retain);
  std::string record(const replication::Message& message);

  Cluster& cluster_;
  const std::string name_ = "micro";
  NodeId id_;
  Bytes file_;
  dunlin_micro_credentials credentials_{};
  dunlin_micro_port port_{};
  std::unique_ptr<dunlin_micro> agent_;  // null without power and in deep sleep
  dunlin_micro_status status_{};
  std::unique_ptr<Transport> transport_;
  bool powered_ = false;
  // Incrementing a generation cancels the tasks that `later` has scheduled for it.
  std::uint64_t boot_ = 0, run_ = 0, connection_ = 0, poll_ = 0;
  Instant booted_{}, link_free_at_{}, minute_ends_{};
  int sent_in_minute_ = 0;
};

}  // namespace dunlin::simulation
