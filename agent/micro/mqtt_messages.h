#pragma once
// The messages that the agent writes and reads ("Messages" in docs/reference/wire_format.md).

#include "flash_store.h"

namespace dunlin::micro {

enum class Type : uint8_t {
  unknown = 0,
  hello = 1,
  vector = 3,
  segments = 5,
  ack = 6,
  time_query = 7,
  time_reply = 8,
  continuation = 10,
  hello_query = 11
};

// Returns the longest silence that the agent announces.
inline uint32_t contact_seconds(const dunlin_micro_config& config) {
  return config.send_interval_s > 300 ? config.send_interval_s : 300;
}

// What a report says to the gateway's status.
struct Health {
  uint32_t refused;  // readings since the agent was opened
  bool flash_failed;
  bool no_ack;
  bool clock_wrong;  // as a gateway has shown on this connection
};

// Builds one message at a time, and keeps it until the MQTT client takes it.
class Outbox {
 public:
  Outbox(const dunlin_micro_config& config, Store& store, uint64_t nonce)
      : config_(config), store_(store), nonce_(nonce) {}

  Result hello(bool up);
  void report(const Health& health);
  void time_query(const NodeId& gateway, uint64_t request);
  Result time_reply(const NodeId& gateway, uint64_t request);
  Result control(const ControlEntry& entry);
  // Sends the store's batch, and drops its oldest readings until it fits. The gateway is known to
  // have the hash of the entry `tip`.
  Result readings(uint64_t needs, uint64_t tip);

  bool empty() const { return size_ == 0; }
  void clear() { size_ = 0; }
  Type type() const { return type_; }
  Bytes payload() const { return {message_, size_}; }
  uint64_t nonce() const { return nonce_; }
  // These two share one buffer. The inbox of a null `sender` is a filter for all senders.
  const char* topic();
  const char* inbox(const NodeId* sender) { return format_topic("inbox/", &store_.node(), sender); }

 private:
  Writer begin(Type type, size_t items);
  Result add_signature(Writer& out, const Hash& statement);
  Result finish(const Writer& out);
  Writer begin_segment(uint8_t track, const Interval& entries, const Hash& before, uint64_t needs);
  Result finish_segment(Writer& out, size_t columns, const Hash& statement);
  const char* format_topic(const char* kind, const NodeId* reader, const NodeId* sender);

  const dunlin_micro_config& config_;
  Store& store_;
  uint64_t nonce_, counter_ = 0;
  Type type_ = Type::unknown;
  NodeId reader_{};
  size_t size_ = 0;
  size_t start_ = 0;  // of the message within its envelope, or of the segment within its message
  uint8_t topic_[DUNLIN_MICRO_TOPIC_MAX] = {};
  uint8_t message_[DUNLIN_MICRO_SEND_MAX] = {};
};

// A received message.
struct Envelope {
  Type type;
  Bytes instance;  // the nonce and the counter, as encoded
  Bytes head;      // the head of the message's array, and its code
  Bytes items;     // all after the code

  bool parse(const Bytes& payload);
  // Checks the signature of an Ack or a TimeReply.
  Result verify_from(const Bytes& public_key) const;
};

// What an Ack says of one log. It points into the message.
class Held {
 public:
  // Finds `log` in the list of an Ack. Returns false if the list is malformed.
  bool parse(Reader list, const LogId& log);
  // Returns the next interval of entries that the gateway has, in ascending order. It may be empty.
  bool next(Interval& out);
  // Returns the end of the entries that follow `seq` without a gap.
  uint64_t reach(uint64_t seq) const;

  bool listed = false;
  uint64_t head = 0;
  Hash hash{};

 private:
  Reader gaps_{Bytes{}};
  uint64_t passed_ = 0;
};

}  // namespace dunlin::micro
