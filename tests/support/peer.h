#pragma once

#include <algorithm>
#include <utility>
#include <vector>

#include "common/core/replication/envelope.h"
#include "tests/support/segment_maker.h"

namespace dunlin::test {

// A fake remote node that builds protocol messages. As on a real node, each message carries the id
// of the process's run (nonce) and an increasing counter.
class Peer : public SegmentMaker {
 public:
  explicit Peer(Role role = Role::agent, std::shared_ptr<Signer> key = {})
      : SegmentMaker(Epoch{5}, std::move(key)), role_(role) {}

  // Returns a clone with the same key and empty logs.
  Peer twin() const { return Peer(role_, shared_key()); }

  replication::Envelope envelope_of(replication::Message message) {
    return {nonce, ++counter_, std::move(message), later};
  }
  Bytes wrap(replication::Message message) {
    return replication::encode_envelope(envelope_of(std::move(message)));
  }
  Bytes hello(replication::NodeState state = replication::NodeState::up,
              std::vector<replication::Hello::Head> heads = {}) {
    replication::Hello hello;
    hello.node = node();
    hello.public_key = key().public_key();
    hello.name = name;
    hello.role = role_;
    hello.state = state;
    hello.heads = std::move(heads);
    hello.nonce = nonce;
    hello.counter = counter_ + 1;
    hello.hlc = hlc;
    hello.utc = utc;
    hello.minor = minor;
    hello.capabilities = capabilities;
    hello.certificate = certificate;
    hello.signature = key().sign(hello_statement(hello, later)).value();
    return wrap(std::move(hello));
  }
  Bytes time_reply(const NodeId& asker, std::uint64_t request, UtcMicros now,
                   bool confirmed = false) {
    replication::TimeReply reply{asker, request, now, {}, confirmed};
    reply.signature = key().sign(time_statement(node(), reply, later)).value();
    return wrap(reply);
  }
  Bytes ack(const NodeId& origin, Nonce instance, std::vector<replication::Vector::Item> logs) {
    replication::Ack ack{origin, instance, in_order(std::move(logs)), {}};
    replication::Envelope envelope = envelope_of({});
    ack.signature = key().sign(ack_statement(node(), ack, envelope)).value();
    envelope.message = std::move(ack);
    return encode_envelope(envelope);
  }
  Bytes vector(std::vector<replication::Vector::Item> logs, bool whole = true) {
    return wrap(replication::Vector{in_order(std::move(logs)), whole});
  }
  // Makes a message that carries segments. It answers the request with the id `request`, or is
  // unsolicited if that is 0.
  Bytes segments(const std::vector<SegmentRecord>& records, std::uint64_t request = 0,
                 bool done = false) {
    replication::Segments message;
    message.lane = request == 0 ? replication::Lane::live : replication::Lane::bulk;
    message.request = request;
    message.done = done;
    for (const SegmentRecord& record : records) message.segments.push_back(record.bytes);
    return wrap(std::move(message));
  }

  Nonce nonce{4711};  // identifies this run of the node; change it to simulate a restart
  Hlc hlc;            // the hybrid logical clock that the peer announces
  std::optional<UtcMicros> utc;
  std::uint64_t minor = 0;
  std::vector<std::string> capabilities;
  std::string name = "peer";
  Bytes certificate;               // empty if the fleet uses no certificates
  replication::LaterFields later;  // extra fields for every message, as a newer version might send

 private:
  static std::vector<replication::Vector::Item> in_order(
      std::vector<replication::Vector::Item> logs) {
    std::sort(logs.begin(), logs.end(), [](const auto& a, const auto& b) { return a.log < b.log; });
    return logs;
  }

  Role role_;
  std::uint64_t counter_ = 0;
};

}  // namespace dunlin::test
