#pragma once

#include "cbor_io.h"
#include "dunlin_micro_client.h"

namespace dunlin::micro {

// Keeps an open agent connected with MQTT 3.1.1 and QoS 0. dunlin_micro_client.h describes the
// functions. After a write has returned 0, the session repeats the same bytes, as Mbed TLS
// requires.
class BrokerSession {
 public:
  static constexpr size_t kReceiveMax = 1024;  // bytes of a payload; larger packets are skipped
  static constexpr uint32_t kPollMs = 100;

  BrokerSession(dunlin_micro* agent, const dunlin_micro_transport& transport,
                uint16_t keep_alive_s);

  uint32_t poll();
  uint8_t disconnect();
  void resume(uint8_t broker) { broker_ = broker < config_.credentials->broker_count ? broker : 0; }
  const char* explain() const { return explanation_; }

 private:
  enum class Phase : uint8_t { offline, connecting, subscribing, online };
  enum class Part : uint8_t { type, length, body };
  static constexpr size_t kHeaderMax = 3;  // of our own packets

  void connect();
  void fail(const char* reason);
  bool sending() const { return unsent_.size > 0; }
  Writer begin_packet() { return {out_ + kHeaderMax, sizeof out_ - kHeaderMax}; }
  void queue(uint8_t type, const Writer& body);
  static bool publish(void* context, const char* topic, const void* payload, size_t size,
                      bool retain);
  // These two return whether they have moved any bytes.
  bool send();
  bool receive();
  void on_header_byte(uint8_t byte);
  void on_packet(uint8_t type, const Bytes& body);

  dunlin_micro* const agent_;
  const dunlin_micro_config& config_;
  const dunlin_micro_transport transport_;
  const uint16_t keep_alive_s_;

  Phase phase_ = Phase::offline;
  const char* explanation_ = "connecting";
  uint8_t failures_ = 0;  // rounds through all addresses since the last connection that lasted
  uint8_t broker_ = 0;    // the index of the address in use, or of the next one to try
  uint64_t now_ = 0, connect_at_ = 0, ping_at_ = 0, give_up_at_ = 0;

  struct {
    Part expects;
    uint8_t type, length_bits;
    uint32_t size, received;
  } incoming_{};
  Bytes unsent_{};  // points into out_
  uint8_t out_[64 + DUNLIN_MICRO_TOPIC_MAX + DUNLIN_MICRO_SEND_MAX];
  uint8_t in_[2 + DUNLIN_MICRO_TOPIC_MAX + kReceiveMax];
};

}  // namespace dunlin::micro
