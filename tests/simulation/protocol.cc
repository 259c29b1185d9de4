#include "tests/simulation/protocol.h"

#include <algorithm>
#include <cstdio>
#include <map>
#include <utility>

#include "common/base/check.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/replication/envelope.h"
#include "tests/simulation/cluster.h"

namespace dunlin::simulation {

namespace {

using namespace replication;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr std::size_t kAgent = 1;
constexpr const char* kNodes[] = {"gateway", "agent"};

// Names of topic classes and operations, in the order of TopicClass and Op.
constexpr const char* kTopicNames[] = {"hello", "gate", "authority", "gossip", "live", "bulk"};
constexpr const char* kOperations[] = {"Open", "Seal",       "Define", "Samples",
                                       "Lost", "TimeAnchor", "Revoke", "unknown"};

// Formats a message with the log entries it refers to. Labels a node's epochs (generations of its
// logs) e1, e2 ... in order of appearance.
class MessageText {
 public:
  std::string operator()(const Hello& hello) {
    text_ = "Hello";
    for (const Hello::Head& head : hello.heads)
      add({hello.node, head.epoch, head.track}, {{1, head.head}});
    return text_;
  }
  std::string operator()(const Vector& vector) {
    text_ = "Vector";
    for (const Vector::Item& item : vector.logs) add(item);
    return text_;
  }
  std::string operator()(const Ack& ack) {
    text_ = "Ack";
    for (const Vector::Item& item : ack.logs) add(item);
    return text_;
  }
  std::string operator()(const Fetch& fetch) {
    text_ = "Fetch";
    for (const Fetch::Want& want : fetch.wants) add(want.log, want.wanted.intervals());
    return text_;
  }
  std::string operator()(const Segments& message) {
    text_ = "Segments";
    for (const auto& bytes : message.segments) {
      const Result<SegmentHeader> header = parse_segment(*bytes);
      DUNLIN_CHECK(header.ok());
      add(header->log, {{header->first, header->last}});
      if (header->log.track == kControlTrack) add_operations(*header);
    }
    return text_ + (message.done ? "; done" : "");
  }
  std::string operator()(const Continuation& message) {
    return "Continuation " + std::to_string(message.first);
  }
  std::string operator()(const auto& other) { return std::string(message_name(other)); }

 private:
  void add(const Vector::Item& item) {
    add(item.log, item.missing.complement({1, item.head}).intervals());
  }
  void add(const LogId& log, const std::vector<Interval>& entries) {
    std::vector<Epoch>& epochs = epochs_[log.node];
    const auto epoch = std::find(epochs.begin(), epochs.end(), log.epoch) - epochs.begin();
    if (epoch == std::ssize(epochs)) epochs.push_back(log.epoch);
    text_ += text_.find(' ') == std::string::npos ? " e" : "; e";
    text_ += std::to_string(epoch + 1) + (log.track == kControlTrack ? " control" : " samples");
    for (const auto& [first, last] : entries) {
      text_ += (first == entries.front().first ? " " : ", ") + std::to_string(first);
      if (last > first) text_ += "-" + std::to_string(last);
    }
  }
  void add_operations(const SegmentHeader& header) {
    const Result<std::vector<Entry>> entries = decode_entries(header);
    DUNLIN_CHECK(entries.ok());
    const char* before = " (";
    for (const Entry& entry : *entries) {
      for (const Op& op : entry.ops)
        text_ += std::exchange(before, ", ") + std::string(kOperations[op.index()]);
    }
    text_ += ")";
  }

  std::string text_;
  std::map<NodeId, std::vector<Epoch>> epochs_;
};

}  // namespace

std::string protocol_transcript(std::string_view name) {
  ClusterOptions options;
  options.agents = 1;
  options.light = true;
  options.link = {.delay_min = milliseconds(10), .delay_max = milliseconds(10)};
  options.agent_disk.delay_min = options.agent_disk.delay_max = milliseconds(5);
  options.gateway_disk = options.agent_disk;
  Cluster cluster(options);

  std::string out;
  Instant began{};
  const auto print = [&](const std::string& line) {
    const std::chrono::duration<double> time = cluster.now() - began;
    char stamp[16];
    std::snprintf(stamp, sizeof stamp, "%7.3f  ", time.count());
    out += stamp + line + "\n";
  };
  MessageText text;
  cluster.watch([&](std::size_t node, const Output& output) {
    const auto* send = std::get_if<Send>(&output);
    if (send == nullptr || send->message == "roster") return;  // only gateways read those
    const Result<Envelope> envelope = decode_envelope(send->payload);
    DUNLIN_CHECK(envelope.ok());
    std::string way = std::string(kNodes[node]) + " -> ";
    way += send->topic == TopicClass::inbox ? kNodes[1 - node]
                                            : kTopicNames[static_cast<std::size_t>(send->topic)];
    way.resize(18, ' ');
    print(way + std::visit(text, envelope->message));
  });
  const auto begin = [&] {
    out.clear();
    began = cluster.now();
  };
  const auto append = [&] {
    print("the agent appends a reading");
    const std::int64_t value = 215;
    cluster.node(kAgent).run(cluster.now());  // advances the agent's clock
    cluster.node(kAgent).sample({"room", {{"temperature", FieldType::decimal, "Cel", 1}}},
                                {&value, 1});
    cluster.run_for(seconds(10));
  };

  cluster.run_for(seconds(10));  // lets agent and gateway discover each other
  begin();
  append();
  append();
  if (name == "append") {
    cluster.run_for(seconds(30));
    return out;
  }
  begin();
  if (name == "outage") {
    print("the agent loses its connection");
    cluster.partition_for(kAgent, seconds(60));
    cluster.bus().break_link(cluster.node(kAgent).client_id());
    append();
    append();
    append();
    cluster.run_for(seconds(40));
  } else {
    print("the agent starts with an empty database");
    cluster.reflash(kAgent);
    cluster.start(kAgent);
    cluster.run_for(seconds(10));
    append();
    cluster.run_for(seconds(60));
  }
  return out;
}

}  // namespace dunlin::simulation
