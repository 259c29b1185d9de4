// A gateway for one microcontroller. It decodes with common/core, which shares no code with the
// agent, and fails the test on a malformed message, a wrong signature or a fork.
#pragma once

#include <gtest/gtest.h>

#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/core/replication/envelope.h"
#include "tests/support/micro/fast_signature.h"

namespace dunlin::test {

class ModelGateway {
 public:
  struct Log {
    std::map<Seq, Entry> entries;
    std::map<Seq, Hash> hashes;
    std::map<Seq, uint64_t> declared_at;  // when each lost entry was declared
    IntervalSet known;                    // stored or lost
  };

  Bytes key = Bytes(91, 7);
  uint64_t utc_ms = 1'760'000'000'000;
  bool tells_time = true;

  std::map<LogId, Log> logs;
  std::vector<LogId> epochs;       // their logs of readings, oldest first
  std::vector<Interval> arrivals;  // of readings
  replication::Hello hello;
  replication::Vector report;
  std::vector<replication::Message> answers;  // to be signed and sent

  std::string node() const { return node_id_of(key).to_string(); }

  void receive(const Bytes& payload) {
    const auto envelope = replication::decode_envelope(payload);
    ASSERT_TRUE(envelope.ok()) << envelope.error().message();
    nonce_ = envelope->nonce;
    if (!hello.public_key.empty() ||
        std::holds_alternative<replication::Hello>(envelope->message)) {
      std::visit([this](const auto& message) { this->take(message); }, envelope->message);
    } else {
      answers.emplace_back(replication::HelloQuery{});
    }
  }

  Bytes sign(replication::Message message) {
    replication::Envelope envelope{Nonce{1}, ++counter_, std::move(message)};
    if (auto* ack = std::get_if<replication::Ack>(&envelope.message))
      ack->signature = fast_signature(key, sha256(ack_statement(node_id_of(key), *ack, envelope)));
    if (auto* time = std::get_if<replication::TimeReply>(&envelope.message))
      time->signature = fast_signature(key, sha256(time_statement(node_id_of(key), *time)));
    return encode_envelope(envelope);
  }

  replication::Ack make_ack() {
    replication::Ack ack{hello.node, nonce_};
    if (const LogId control = report.logs.at(0).log; logs[control].known.empty())
      ack.logs.push_back({control, 0, Hash{}, {}});
    for (const auto& [id, log] : logs) {
      if (id.control() != report.logs.at(0).log || log.known.empty()) continue;
      const Seq head = *log.known.last();
      ack.logs.push_back({id, head, log.entries.contains(head) ? log.hashes.at(head) : Hash{},
                          log.known.complement({1, head})});
    }
    return ack;
  }

 private:
  void take(const auto& message) {
    ADD_FAILURE() << "unexpected " << replication::message_name(message);
  }

  void take(const replication::Hello& message) {
    hello = message;
    EXPECT_TRUE(hello.node == node_id_of(hello.public_key));
    EXPECT_TRUE(hello.signature ==
                fast_signature(hello.public_key, sha256(hello_statement(hello))));
  }

  void take(const replication::Vector& message) {
    report = message;
    const LogId readings{hello.node, report.logs.at(0).log.epoch, kSamplesTrack};
    if (logs.try_emplace(readings).second) epochs.push_back(readings);
    if (report.link.value().wants_ack) answers.emplace_back(make_ack());
  }

  void take(const replication::TimeQuery& query) {
    if (tells_time)
      answers.emplace_back(
          replication::TimeReply{hello.node, query.request, static_cast<UtcMicros>(utc_ms * 1000)});
  }

  void take(const replication::Segments& message) {
    for (const auto& bytes : message.segments) store(parse_segment(*bytes).value());
  }

  void take(const replication::Continuation& next) {
    const Log& log = logs[epochs.back()];
    if (!log.entries.contains(next.first - 1))
      return void(answers.emplace_back(replication::Vector{}));
    const Hash before = log.hashes.at(next.first - 1);
    ASSERT_TRUE(std::equal(next.before.begin(), next.before.end(), before.begin()))
        << "fork before " << next.first;
    store({epochs.back(), next.first, next.last, before, next.needs, PayloadCodec::columns,
           next.payload.size(), next.payload, next.signature});
  }

  void store(const SegmentHeader& header) {
    const auto chain = entry_hashes(header);
    ASSERT_TRUE(chain.ok()) << chain.error().message();
    ASSERT_TRUE(header.first > 1 || header.before == chain_start(header.log));
    const Bytes statement = head_statement(header.log, header.last, chain->at(header.last));
    ASSERT_TRUE(header.signature == fast_signature(hello.public_key, sha256(statement)));
    Log& log = logs[header.log];
    for (Seq seq = header.first - 1; seq <= header.last; ++seq) {
      ASSERT_TRUE(log.hashes.emplace(seq, chain->at(seq)).first->second == chain->at(seq))
          << "fork of track " << header.log.track.value << " at " << seq;
    }
    if (header.needs > logs[header.log.control()].known.prefix()) return;
    log.known.insert(Interval{header.first, header.last});
    if (header.log.track == kSamplesTrack) arrivals.push_back({header.first, header.last});
    std::vector<Entry> entries = decode_entries(header).value();
    for (Entry& entry : entries) {
      if (const auto* lost = std::get_if<Lost>(&entry.ops.at(0))) declare(*lost);
      log.entries.try_emplace(entry.seq, std::move(entry));
    }
  }

  void declare(const Lost& lost) {
    Log& log = logs[{hello.node, lost.epoch, lost.track}];
    for (const LostRange& range : lost.ranges) {
      EXPECT_EQ(range.readings, lost.track == kControlTrack ? 0 : range.last - range.first + 1);
      log.known.insert(Interval{range.first, range.last});
      for (Seq seq = range.first; seq <= range.last; ++seq) log.declared_at.emplace(seq, utc_ms);
    }
  }

  Nonce nonce_;
  uint64_t counter_ = 0;
};

}  // namespace dunlin::test
