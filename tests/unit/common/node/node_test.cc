// check: medium -- NodeTest.MutesNobodyInAVeryLargeCell
#include "common/node/node.h"

#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <thread>

#include "common/node/transport/topic_filter.h"
#include "common/query/query.h"
#include "tests/support/eventually.h"
#include "tests/support/peer.h"
#include "tests/support/temp_dir.h"

namespace dunlin::node {
namespace {

using namespace std::chrono_literals;
using test::eventually;

// A fake transport that records published messages and lets tests inject incoming ones. A test can
// block publish() to stall the node's event loop.
class Wire final : public Transport {
 public:
  struct Published {
    std::string topic;
    Bytes payload;
    PublishOptions how;
  };

  Result<void> start(TransportEvents& events, std::vector<Subscription> all, Will will) override {
    listen(std::move(all));
    const std::lock_guard lock(mutex_);
    events_ = &events;
    will_ = std::move(will);
    return {};
  }
  Result<void> publish(const std::string& topic, ByteView payload, PublishOptions how) override {
    std::unique_lock lock(mutex_);
    if (const auto callback = on_publish_) {
      lock.unlock();
      callback();
      lock.lock();
    }
    published_.push_back({topic, Bytes(payload.begin(), payload.end()), how});
    wake_.notify_all();
    wake_.wait(lock, [this] { return !held_; });
    return {};
  }
  void listen(std::vector<Subscription> subscriptions) override {
    const std::lock_guard lock(mutex_);
    filters_.clear();
    for (Subscription& each : subscriptions) filters_.push_back(std::move(each.filter));
  }
  std::size_t unsent_bytes() override { return unsent; }
  void stop(bool) override {}

  std::atomic<std::size_t> unsent = 0;

  TransportEvents& events() { return *events_; }
  const Will& will() const { return will_; }
  void deliver(const std::string& topic, const Bytes& payload) {
    events_->on_message("dunlin/v1/fleet/" + topic, payload, false);
  }
  bool listens_to(const std::string& topic) const {
    const std::lock_guard lock(mutex_);
    return std::ranges::any_of(filters_, [&](const std::string& filter) {
      return topic_matches(filter, "dunlin/v1/fleet/" + topic);
    });
  }
  std::vector<Published> published() const {
    const std::lock_guard lock(mutex_);
    return published_;
  }
  bool published_to(const std::string& topic) const {
    for (const Published& each : published()) {
      if (each.topic == "dunlin/v1/fleet/" + topic) return true;
    }
    return false;
  }
  void hold() {
    const std::lock_guard lock(mutex_);
    held_ = true;
  }
  void release() {
    const std::lock_guard lock(mutex_);
    held_ = false;
    wake_.notify_all();
  }
  void on_publish(std::function<void()> callback) {
    const std::lock_guard lock(mutex_);
    on_publish_ = std::move(callback);
  }

 private:
  mutable std::mutex mutex_;
  std::condition_variable wake_;
  TransportEvents* events_ = nullptr;
  Will will_;
  std::function<void()> on_publish_;
  std::vector<Published> published_;
  std::vector<std::string> filters_;
  bool held_ = false;
};

const StreamSchema kNumbers{"numbers",
                            {{"n", FieldType::int64, "", 0}, {"text", FieldType::text, "", 0}}};

Rows numbers(std::int64_t first, std::int64_t last) {
  Rows rows(2);
  for (std::int64_t n = first; n <= last; ++n) {
    rows.begin_row(test::SegmentMaker::kStart + n);
    rows.add_integer(n);
    rows.add_text(std::string(80, 'x'));
  }
  return rows;
}

class NodeTest : public testing::Test {
 protected:
  NodeTest() {
    options_.fleet = "fleet";
    options_.replica.cells = {"cell"};
    options_.replica.origin.tracks[0].flush_interval = 1h;
  }
  void TearDown() override {
    if (wire_ != nullptr) wire_->release();
  }

  void start(std::unique_ptr<Verifier> ahead = {}, Signer* signer = nullptr) {
    auto opened = storage::LogStore::open({.path = path_, .fresh_epoch = Epoch{7}}, key_->node(),
                                          *verifier_, nullptr);
    ASSERT_TRUE(opened.ok()) << opened.error().message();
    auto wire = std::make_unique<Wire>();
    wire_ = wire.get();
    auto node = Node::start(options_, *std::move(opened), std::move(wire),
                            signer != nullptr ? *signer : *key_, *verifier_, std::move(ahead));
    ASSERT_TRUE(node.ok()) << node.error().message();
    node_ = *std::move(node);
    ASSERT_TRUE(eventually([&] { return integer("SELECT count(*) FROM nodes") > 0; }));
  }
  void start_gateway(std::unique_ptr<Verifier> ahead = {}) {
    options_.replica.role = Role::gateway;
    options_.replica.uplink.pushes = false;
    start(std::move(ahead));
  }
  std::string inbox_from(const test::Peer& peer) const {
    return "cell/inbox/" + key_->node().to_string() + "/" + peer.node().to_string();
  }
  std::string inbox_of(const test::Peer& peer) const {
    return "cell/inbox/" + peer.node().to_string() + "/" + key_->node().to_string();
  }
  Result<void> append(std::int64_t first, std::int64_t last, std::stop_token stop = {}) {
    return node_->append(kNumbers, numbers(first, last), {}, stop);
  }
  std::vector<std::int64_t> stored() const {
    std::vector<std::int64_t> found;
    auto reader = query::Reader::open(path_);
    if (!reader.ok()) return found;
    const auto table = reader->query("SELECT n FROM stream_numbers ORDER BY seq, row");
    if (!table.ok()) return found;
    for (const auto& row : table->rows) found.push_back(std::get<std::int64_t>(row[0]));
    return found;
  }
  std::int64_t integer(const std::string& sql) const {
    auto db = storage::Connection::open(path_, SQLITE_OPEN_READWRITE);
    const Result<std::int64_t> value = db.ok() ? db->query_integer(sql) : db.error();
    return value.ok() ? *value : -1;
  }
  static std::vector<std::int64_t> one_to(std::int64_t last) {
    std::vector<std::int64_t> all;
    for (std::int64_t n = 1; n <= last; ++n) all.push_back(n);
    return all;
  }
  // Locks the database while the object lives, so that commits wait.
  struct SlowDisk {
    explicit SlowDisk(const std::string& path)
        : db(storage::Connection::open(path, SQLITE_OPEN_READWRITE).value()) {
      EXPECT_TRUE(db.execute("BEGIN IMMEDIATE").ok());
    }
    ~SlowDisk() { EXPECT_TRUE(db.execute("ROLLBACK").ok()); }
    storage::Connection db;
  };

  test::TempDir folder_;
  std::string path_ = folder_.file("log.db");
  std::unique_ptr<security::NodeKey> key_ = security::NodeKey::generate().value();
  std::unique_ptr<Verifier> verifier_ = security::make_mbedtls_verifier();
  NodeOptions options_;
  Wire* wire_ = nullptr;  // owned by node_
  std::unique_ptr<Node> node_;
};

TEST_F(NodeTest, FlushedReadingsAreOnTheDisk) {
  start();
  EXPECT_TRUE(node_->flush(20s).ok());  // a flush succeeds even if nothing is buffered
  ASSERT_TRUE(append(1, 10).ok());
  ASSERT_TRUE(append(11, 20).ok());
  ASSERT_TRUE(node_->flush(20s).ok());
  EXPECT_EQ(stored(), one_to(20));
  EXPECT_EQ(node_->report().stats.readings_appended, 20u);
}

// Records on which thread entries are signed.
class WatchedSigner final : public Signer {
 public:
  explicit WatchedSigner(Signer& key) : key_(key) {}
  const NodeId& node() const override { return key_.node(); }
  const Bytes& public_key() const override { return key_.public_key(); }
  Result<Signature> sign(ByteView message) override {
    by = std::this_thread::get_id();
    return key_.sign(message);
  }
  std::atomic<std::thread::id> by;

 private:
  Signer& key_;
};

// While the node's loop sleeps, the appending thread signs the entry itself. That saves a second
// thread wake-up per reading.
TEST_F(NodeTest, TheAppendingThreadWorksWhileTheLoopSleeps) {
  options_.replica.origin.tracks[0].flush_readings = 1;
  WatchedSigner signer(*key_);
  start({}, &signer);
  ASSERT_TRUE(node_->flush(20s).ok());
  const std::thread::id here = std::this_thread::get_id();
  signer.by = std::thread::id();
  std::int64_t last = 0;
  EXPECT_TRUE(eventually([&] {
    EXPECT_TRUE(append(last + 1, last + 1).ok());
    last += 1;
    EXPECT_TRUE(node_->flush(20s).ok());
    return signer.by.load() == here;
  }));
  EXPECT_EQ(stored(), one_to(last));
}

TEST_F(NodeTest, ManyThreadsAppendWhileTheLoopRuns) {
  options_.replica.origin.tracks[0].flush_readings = 10;
  start();
  wire_->events().on_connected();
  constexpr std::int64_t kEach = 300;
  std::vector<std::thread> threads;
  for (std::int64_t n = 0; n < 4; ++n) {
    threads.emplace_back([&, n] {
      for (std::int64_t i = 1; i <= kEach; ++i)
        EXPECT_TRUE(append(n * kEach + i, n * kEach + i).ok());
    });
  }
  const test::Peer peer;
  for (int i = 0; i < 100; ++i) {
    wire_->deliver("cell/gossip/" + peer.node().to_string(), Bytes(30, 0xff));
    EXPECT_TRUE(node_->flush(20s).ok());
    EXPECT_LE(node_->report().stats.readings_appended, 4u * kEach);
  }
  for (std::thread& each : threads) each.join();
  node_->stop();
  std::vector<std::int64_t> all = stored();
  for (std::int64_t n = 0; n < 4; ++n) {  // each writer's readings are in order and not doubled
    std::vector<std::int64_t> of_one;
    std::ranges::copy_if(all, std::back_inserter(of_one),
                         [&](std::int64_t i) { return (i - 1) / kEach == n; });
    EXPECT_TRUE(std::ranges::is_sorted(of_one)) << n;
  }
  std::ranges::sort(all);
  EXPECT_EQ(all, one_to(4 * kEach));
}

TEST_F(NodeTest, StopFlushesAndRefusesLaterAppends) {
  start();
  ASSERT_TRUE(append(1, 30).ok());
  node_->stop();
  EXPECT_EQ(stored(), one_to(30));
  EXPECT_EQ(append(31, 40).error().code, Errc::closed);
  EXPECT_TRUE(node_->flush(20s).ok());  // no appended reading is missing
  EXPECT_TRUE(node_->report().nodes.empty());
  node_->on_replicated([](const auto&, Duration) {});
  node_->stop();
  EXPECT_EQ(stored(), one_to(30));
}

TEST_F(NodeTest, FlushSaysWhenTheDiskIsTooSlow) {
  start();
  {
    const SlowDisk slow(path_);
    ASSERT_TRUE(append(1, 10).ok());
    const Result<void> flushed = node_->flush(10ms);
    ASSERT_FALSE(flushed.ok());
    EXPECT_EQ(flushed.error().code, Errc::timeout);
  }
  EXPECT_TRUE(node_->flush(20s).ok());
  EXPECT_EQ(stored(), one_to(10));
}

TEST_F(NodeTest, AnAppendThatMustNotWaitLeavesNoTraceIfItWould) {
  options_.replica.origin.unwritten_bytes_max = 2000;
  start();
  {
    const SlowDisk slow(path_);
    ASSERT_TRUE(eventually([&] { return node_->try_append(kNumbers, numbers(1, 100), {}).ok(); }));
    for (int tries = 0; tries < 20; ++tries) {
      (void)node_->brief_report();
      EXPECT_EQ(node_->try_append(kNumbers, numbers(101, 102), {}).error().code,
                Errc::backpressure);
    }
  }
  ASSERT_TRUE(node_->flush(20s).ok());
  EXPECT_EQ(stored(), one_to(100));
}

TEST_F(NodeTest, TheDisksThreadSignsAndAnswersAWaitingWriter) {
  WatchedSigner signer(*key_);
  start({}, &signer);
  std::promise<std::thread::id> disk;
  std::future<std::thread::id> asked = disk.get_future();
  node_->disk().post([&] { disk.set_value(std::this_thread::get_id()); });
  const std::thread::id of_disk = asked.get();
  std::int64_t last = 0;
  EXPECT_TRUE(eventually([&] {
    last += 1;
    EXPECT_TRUE(append(last, last).ok());
    const auto answered = std::make_shared<std::promise<std::thread::id>>();
    std::future<std::thread::id> by = answered->get_future();
    node_->when_durable({}, [answered](const Result<void>& done) {
      EXPECT_TRUE(done.ok());
      answered->set_value(std::this_thread::get_id());
    });
    const bool on_disk_thread = by.get() == of_disk;
    EXPECT_EQ(stored(), one_to(last));
    return on_disk_thread && signer.by.load() == of_disk;
  }));
  node_->stop();  // before the signer ends
}

TEST_F(NodeTest, AWaitingWriterGivesUpOnAStalledDiskAfterAStop) {
  start();
  std::promise<void> gate;
  node_->disk().post([opened = gate.get_future().share()] { opened.wait(); });
  ASSERT_TRUE(append(1, 10).ok());
  std::stop_source stopped;
  stopped.request_stop();
  const auto answered = std::make_shared<std::promise<Result<void>>>();
  std::future<Result<void>> answer = answered->get_future();
  node_->when_durable(stopped.get_token(),
                      [answered](const Result<void>& done) { answered->set_value(done); });
  EXPECT_EQ(answer.get().error().code, Errc::timeout);
  gate.set_value();
  ASSERT_TRUE(node_->flush(20s).ok());
  EXPECT_EQ(stored(), one_to(10));
}

TEST_F(NodeTest, AppendsThatWaitForRoomKeepTheirOrder) {
  options_.replica.origin.unwritten_bytes_max = 2000;
  options_.replica.origin.tracks[0].flush_readings = 10;
  start();
  std::stop_source stopped;
  // Readings stay queued in order even if a blocked append() is cancelled.
  stopped.request_stop();
  int waiting = 0;
  {
    const SlowDisk slow(path_);
    for (std::int64_t n = 0; n < 6; ++n) {
      const Result<void> taken = append(n * 10 + 1, n * 10 + 10, stopped.get_token());
      if (taken.ok()) continue;
      EXPECT_EQ(taken.error().code, Errc::closed);
      waiting += 1;
    }
  }
  EXPECT_GT(waiting, 1);
  ASSERT_TRUE(node_->flush(20s).ok());
  EXPECT_EQ(stored(), one_to(60));
}

TEST_F(NodeTest, AMailboxThatIsFullDropsMessagesAndCountsThem) {
  options_.mailbox_bytes_max = 4000;
  start();
  wire_->hold();
  wire_->events().on_connected();
  // Wait until the node's event loop is blocked in publish().
  ASSERT_TRUE(eventually([&] { return !wire_->published().empty(); }));
  const Bytes noise(300, 0xff);
  const test::Peer peer, other;
  const std::string gossip = "cell/gossip/" + peer.node().to_string();
  for (int i = 0; i < 5; ++i) wire_->deliver(gossip, noise);
  // Deliver messages that belong to another fleet or are addressed to another node.
  for (int i = 0; i < 5; ++i) {
    wire_->events().on_message("dunlin/v1/another/" + gossip, noise, false);
    wire_->deliver("cell/inbox/" + other.node().to_string() + "/" + peer.node().to_string(), noise);
  }
  wire_->release();
  EXPECT_EQ(node_->report().messages_dropped, 3u);
  const auto refused = [&] {
    std::uint64_t sum = 0;
    const NodeReport report = node_->report();
    for (const auto& [reason, count] : report.stats.refused) sum += count;
    return sum;
  };
  EXPECT_TRUE(eventually([&] { return refused() == 2; }));
  wire_->deliver(gossip, noise);  // the mailbox has room again
  EXPECT_TRUE(eventually([&] { return refused() == 3; }));
  EXPECT_EQ(node_->report().messages_dropped, 3u);
}

// A refused message counts extra against its sender's rate limit. Other senders are not affected.
TEST_F(NodeTest, StopsReadingASenderOfGarbage) {
  start_gateway();
  wire_->events().on_connected();
  test::Peer hostile, honest;
  const std::string live = "cell/live/" + hostile.node().to_string();
  const Bytes noise(300, 0xff);
  const auto refused = [&] {
    std::uint64_t sum = 0;
    const NodeReport report = node_->report();
    for (const auto& [reason, count] : report.stats.refused) sum += count;
    return sum;
  };
  std::uint64_t sent = 0;
  while (sent < 1000 && node_->report().messages_dropped == 0) {
    // The allowance grows back meanwhile, so single messages are too slow on a busy machine.
    for (int n = 0; n < 20; ++n, ++sent) wire_->deliver(live, noise);
    ASSERT_TRUE(eventually([&] { return refused() + node_->report().messages_dropped == sent; }));
  }
  EXPECT_LT(sent, 1000u);
  EXPECT_GT(sent, 100u);
  wire_->deliver("cell/live/" + honest.node().to_string(), honest.segments({honest.open()}));
  EXPECT_TRUE(eventually([&] { return integer("SELECT count(*) FROM nodes") > 1; }));
}

// The node also unsubscribes from the flooding sender for a while. It still hears the others.
TEST_F(NodeTest, MutesAFloodingSender) {
  options_.muted_for = 1h;
  start_gateway();
  wire_->events().on_connected();
  const test::Peer hostile, other;
  test::Peer honest, late;
  const std::string live = "cell/live/" + hostile.node().to_string();
  const auto hears = [&](const test::Peer& peer) {
    const std::string id = peer.node().to_string();
    return wire_->listens_to("cell/live/" + id) && wire_->listens_to(inbox_from(peer));
  };
  wire_->deliver("cell/hello/" + honest.node().to_string(), honest.hello());
  ASSERT_TRUE(eventually([&] { return node_->report().nodes.size() == 2; }));
  EXPECT_TRUE(hears(hostile));
  const Bytes noise(300, 0xff);
  ASSERT_TRUE(eventually([&] {
    for (int n = 0; n < 10'000; ++n) wire_->deliver(live, noise);
    return node_->report().mutes > 0;
  }));
  EXPECT_TRUE(eventually([&] { return !hears(hostile) && hears(honest); }));
  EXPECT_FALSE(wire_->listens_to("cell/hello/" + hostile.node().to_string()));
  // While it mutes a sender, the node subscribes to each peer separately. So it hears a new peer
  // only after that peer has introduced itself.
  EXPECT_FALSE(hears(late));
  wire_->deliver("cell/hello/" + late.node().to_string(), late.hello());
  EXPECT_TRUE(eventually([&] { return hears(late); }));
  EXPECT_FALSE(hears(hostile));
  EXPECT_EQ(node_->report().mutes, 1u);
}

// To mute one sender, a node must subscribe to every other peer individually. The broker might
// reject hundreds of subscriptions, so in a large cell the node mutes nobody.
TEST_F(NodeTest, MutesNobodyInAVeryLargeCell) {
  options_.muted_for = 1h;
  start_gateway();
  wire_->events().on_connected();
  std::vector<test::Peer> others(700);
  for (test::Peer& other : others)
    wire_->deliver("cell/hello/" + other.node().to_string(), other.hello());
  ASSERT_TRUE(eventually([&] { return node_->report().nodes.size() == 701; }));
  const test::Peer hostile;
  const std::string live = "cell/live/" + hostile.node().to_string();
  const Bytes noise(300, 0xff);
  ASSERT_TRUE(eventually([&] {
    for (int n = 0; n < 10'000; ++n) wire_->deliver(live, noise);
    return node_->report().mutes > 0;
  }));
  (void)node_->report();  // the node has sent its subscriptions by now
  EXPECT_TRUE(wire_->listens_to(live));
  EXPECT_TRUE(wire_->listens_to("cell/live/" + others.back().node().to_string()));
}

TEST_F(NodeTest, UnmutesASenderAfterAWhile) {
  options_.muted_for = 1ms;
  start_gateway();
  wire_->events().on_connected();
  const test::Peer hostile;
  const std::string live = "cell/live/" + hostile.node().to_string();
  const Bytes noise(300, 0xff);
  ASSERT_TRUE(eventually([&] {
    for (int n = 0; n < 10'000; ++n) wire_->deliver(live, noise);
    return node_->report().mutes > 0;
  }));
  EXPECT_TRUE(eventually([&] { return wire_->listens_to(live); }));
}

// Live and backlog messages arrive in a burst, so the read-ahead thread and the event loop process
// them concurrently.
TEST_F(NodeTest, StoresSegmentsThatWereReadAhead) {
  start_gateway(security::make_openssl_verifier());
  wire_->events().on_connected();
  std::vector<test::Peer> origins(4);
  for (test::Peer& origin : origins) {
    wire_->deliver("cell/hello/" + origin.node().to_string(), origin.hello());
    wire_->deliver("cell/live/" + origin.node().to_string(),
                   origin.segments({origin.open(), origin.define(1)}));
  }
  ASSERT_TRUE(eventually([&] { return integer("SELECT count(*) FROM nodes") == 5; }));
  wire_->hold();  // the event loop will block when it next publishes
  for (int n = 0; n < 25; ++n) {
    for (test::Peer& origin : origins) {
      const std::string id = origin.node().to_string();
      wire_->deliver("cell/live/" + id, origin.segments({origin.samples(20)}));
      wire_->deliver(inbox_from(origin), origin.segments({origin.samples(20)}, 7));
    }
  }
  wire_->release();
  const std::string readings = "SELECT coalesce(sum(readings), 0) FROM segments";
  EXPECT_TRUE(eventually([&] { return integer(readings) == 4 * 25 * 40; })) << integer(readings);
  EXPECT_EQ(node_->report().stats.refused.size(), 0u);
}

TEST_F(NodeTest, TheCheaperReportKeepsTheLogsWithGapsOrLosses) {
  start_gateway();
  wire_->events().on_connected();
  test::Peer whole, behind, lossy;
  for (test::Peer* agent : {&whole, &behind, &lossy}) {
    std::vector<SegmentRecord> segments{agent->open(), agent->define(1)};
    if (agent != &whole) (void)agent->samples(3);
    if (agent == &lossy) {
      segments.push_back(
          agent->control({Lost{agent->log().epoch, kSamplesTrack, {{1, 3, {}, {}, 30}}}}));
    }
    segments.push_back(agent->samples());
    wire_->deliver("cell/hello/" + agent->node().to_string(), agent->hello());
    wire_->deliver("cell/live/" + agent->node().to_string(), agent->segments(segments));
  }
  using Logs = std::map<LogId, std::pair<std::uint64_t, std::uint64_t>>;  // missing, and lost
  const auto readings_in = [](const NodeReport& report) {
    Logs logs;
    for (const replication::NodeStatus& node : report.nodes) {
      for (const replication::LogStatus& log : node.logs) {
        if (log.log.track == kSamplesTrack && log.held_entries > 0)
          logs[log.log] = {log.missing_entries, log.lost_readings};
      }
    }
    return logs;
  };
  Logs expected{{whole.log(), {0, 0}}, {behind.log(), {3, 0}}, {lossy.log(), {0, 30}}};
  ASSERT_TRUE(eventually([&] { return readings_in(node_->report()) == expected; }));
  expected.erase(whole.log());
  EXPECT_EQ(readings_in(node_->gaps_report()), expected);
}

TEST_F(NodeTest, TheBulkLaneLeavesRoomForLiveMessages) {
  options_.mailbox_bytes_max = 32'000;
  start();
  wire_->hold();
  wire_->events().on_connected();
  // Wait until the node's event loop is blocked in publish().
  ASSERT_TRUE(eventually([&] { return !wire_->published().empty(); }));
  test::Peer peer;
  const Bytes bulk = peer.wrap(replication::Segments{
      .lane = replication::Lane::bulk, .segments = {std::make_shared<const Bytes>(300)}});
  const std::string id = peer.node().to_string();
  for (int i = 0; i < 10; ++i) wire_->deliver("cell/bulk/" + id, bulk);
  // Backlog messages may fill half of the mailbox, and one sender may use a quarter of that half.
  const std::size_t kept = 4000 / (bulk.size() + 128);
  const Bytes noise(300, 0xff);
  for (int i = 0; i < 4; ++i) wire_->deliver("cell/gossip/" + id, noise);
  wire_->release();
  EXPECT_EQ(node_->report().messages_dropped, 10 - kept);
  const auto taken = [&] {
    return node_->report().stats.traffic[{true, replication::Lane::bulk, "segments"}].messages;
  };
  EXPECT_TRUE(eventually([&] { return taken() == kept; }));
  wire_->deliver("cell/bulk/" + id, bulk);  // the mailbox has room again
  EXPECT_TRUE(eventually([&] { return taken() == kept + 1; }));
}

TEST_F(NodeTest, TakesLiveMessagesBeforeTheBacklog) {
  start_gateway();
  std::mutex mutex;
  std::vector<Seq> order;
  node_->on_replicated([&](const replication::Replicated& replicated, Duration) {
    if (replicated.log.track == kControlTrack) return;
    const std::lock_guard lock(mutex);
    order.push_back(replicated.last);
  });
  const auto stored_so_far = [&] {
    const std::lock_guard lock(mutex);
    return order;
  };
  test::Peer peer;
  const std::string live = "cell/live/" + peer.node().to_string();
  const std::string inbox = inbox_from(peer);
  wire_->hold();
  wire_->deliver(live, peer.segments({peer.open()}));
  // Wait until the node's event loop is blocked in publish().
  ASSERT_TRUE(eventually([&] { return !wire_->published().empty(); }));
  const SegmentRecord old[] = {peer.samples(), peer.samples()};
  for (const SegmentRecord& segment : old) wire_->deliver(inbox, peer.segments({segment}, 9));
  // A second live message could follow one of the backlog, if the first used up the loop's 2 ms.
  wire_->deliver(live, peer.segments({peer.samples()}));
  wire_->release();
  ASSERT_TRUE(eventually([&] { return stored_so_far().size() == 3; }));
  EXPECT_EQ(stored_so_far(), (std::vector<Seq>{3, 1, 2}));
}

// The test sends a new live message whenever the gateway publishes, so the live queue never
// empties. The gateway must still store the backlog.
TEST_F(NodeTest, TheBacklogGoesOnWhileLiveMessagesKeepComing) {
  start_gateway();
  wire_->events().on_connected();
  test::Peer peer;
  const std::string live = "cell/live/" + peer.node().to_string();
  const std::string inbox = inbox_from(peer);
  wire_->deliver(live, peer.segments({peer.open()}));
  ASSERT_TRUE(eventually([&] { return integer("SELECT count(*) FROM nodes") > 1; }));
  std::atomic<bool> stored = false;
  node_->on_replicated([&](const replication::Replicated& replicated, Duration) {
    if (replicated.log.track != kControlTrack) stored = true;
  });
  const Bytes vector = peer.wrap(replication::Vector{{{peer.log(kControlTrack), 1, Hash{1}, {}}}});
  wire_->on_publish([&] {
    if (!stored) wire_->deliver(inbox, vector);
  });
  wire_->deliver(inbox, vector);
  wire_->deliver(inbox, peer.segments({peer.samples()}, 9));
  EXPECT_TRUE(eventually([&] { return stored.load(); }));
  stored = true;
  node_->stop();  // stop now, because a callback refers to local variables
}

// The node holds back its backlog while the transport has many unsent bytes, so that live messages
// never wait behind a long queue.
TEST_F(NodeTest, TheBacklogWaitsWhileMuchIsUnsent) {
  start();
  wire_->events().on_connected();
  ASSERT_TRUE(append(1, 10).ok());
  ASSERT_TRUE(node_->flush(20s).ok());
  test::Peer gateway(Role::gateway);
  wire_->unsent = 1 << 20;
  IntervalSet wanted;
  wanted.insert({1, 1});
  const LogId log{key_->node(), node_->report().epoch, kSamplesTrack};
  wire_->deliver("cell/gate/" + gateway.node().to_string(), gateway.hello());
  wire_->deliver(inbox_from(gateway),
                 gateway.wrap(replication::Fetch{9, 1 << 20, {{log, wanted}}}));
  // Write a few more entries, to give the node time to read the requested old entry from disk.
  for (std::int64_t n = 11; n <= 40; n += 10) {
    ASSERT_TRUE(append(n, n + 9).ok());
    ASSERT_TRUE(node_->flush(20s).ok());
  }
  const std::string live = "cell/live/" + key_->node().to_string();
  EXPECT_TRUE(eventually([&] { return wire_->published_to(live); }));
  const std::string answer = inbox_of(gateway);
  EXPECT_FALSE(wire_->published_to(answer));
  wire_->unsent = 0;
  EXPECT_TRUE(eventually([&] { return wire_->published_to(answer); }));
}

TEST_F(NodeTest, IsPresentInEveryCell) {
  options_.replica.cells = {"north", "south"};
  start_gateway();
  wire_->events().on_connected();
  const std::string gate = "/gate/" + key_->node().to_string();
  for (const char* cell : {"north", "south"}) {
    EXPECT_TRUE(eventually([&] { return wire_->published_to(cell + gate); })) << cell;
  }
  for (const Wire::Published& each : wire_->published()) {
    EXPECT_TRUE(each.how.retain) << each.topic;
    EXPECT_EQ(each.how.qos, 1) << each.topic;
  }
  EXPECT_EQ(wire_->will().topic, "dunlin/v1/fleet/north" + gate);
  EXPECT_TRUE(node_->report().broker.connected);
  wire_->events().on_disconnected({Errc::io, "gone"});
  const BrokerState broker = node_->report().broker;
  EXPECT_FALSE(broker.connected);
  EXPECT_EQ(broker.reason, "gone");
  EXPECT_EQ(broker.failures.at("io"), 1U);
}

// An agent that no longer uses the gateways' shared topics clears its retained greeting (Hello)
// there. It repeats this on every connect, because the MQTT last will of an earlier connection may
// arrive late and be retained.
TEST_F(NodeTest, TakesItsHelloAwayFromTheBackboneThatItLeft) {
  const auto taken_away = [&] {
    std::size_t times = 0;
    for (const Wire::Published& each : wire_->published()) {
      if (each.topic != "dunlin/v1/fleet/_backbone/gate/" + key_->node().to_string()) continue;
      EXPECT_TRUE(each.payload.empty() && each.how.retain);
      times += 1;
    }
    return times;
  };
  for (const std::size_t left : {0u, 1u}) {
    options_.left_backbone = left == 1;
    start();
    for (std::size_t connections = 1; connections <= 2; ++connections) {
      wire_->events().on_connected();
      (void)node_->report();
      EXPECT_EQ(taken_away(), left * connections);
    }
    node_->stop();
  }
}

TEST_F(NodeTest, AnswersInTheCellWhereAPeerIs) {
  options_.replica.cells = {"north", "south"};
  start_gateway();
  wire_->events().on_connected();
  test::Peer peer;
  const std::string id = peer.node().to_string();
  peer.nonce = Nonce{1};
  const Bytes will = peer.hello(replication::NodeState::down);
  peer.nonce = Nonce{2};
  const Bytes here = peer.hello();
  test::Peer forger;
  wire_->deliver("south/hello/" + id, will);
  wire_->deliver("north/hello/" + id, here);
  wire_->deliver("south/hello/" + id, will);
  wire_->deliver("south/hello/" + id, forger.hello());
  wire_->deliver("north/live/" + id, peer.segments({peer.open()}));
  EXPECT_TRUE(eventually([&] { return wire_->published_to("north" + inbox_of(peer).substr(4)); }));
  EXPECT_FALSE(wire_->published_to("south" + inbox_of(peer).substr(4)));
  for (const replication::NodeStatus& node : node_->report().nodes) {
    if (node.node == peer.node()) {
      EXPECT_EQ(node.cell, "north");
    }
  }
}

TEST_F(NodeTest, AReplacedCallbackIsNeverCalledAgain) {
  start_gateway();
  wire_->events().on_connected();
  test::Peer peer;
  const std::string live = "cell/live/" + peer.node().to_string();
  std::atomic<int> first = 0;
  std::atomic<bool> held = true, left = false;
  node_->on_replicated([&](const replication::Replicated& replicated, Duration) {
    EXPECT_EQ(replicated.log, peer.log(kControlTrack));
    first += 1;
    eventually([&] { return !held; });
    left = true;
  });
  wire_->deliver(live, peer.segments({peer.open()}));
  ASSERT_TRUE(eventually([&] { return first == 1; }));
  std::atomic<std::uint64_t> readings = 0;
  std::thread replacing([&] {
    node_->on_replicated(
        [&](const replication::Replicated& r, Duration) { readings += r.readings; });
    EXPECT_TRUE(left);  // replacing a callback waits until the old one has returned
  });
  held = false;
  replacing.join();
  wire_->deliver(live, peer.segments({peer.samples(4)}));
  EXPECT_TRUE(eventually([&] { return readings == 4; }));
  EXPECT_EQ(first, 1);
}

TEST_F(NodeTest, SaysThatAStreamHasNoRoomForItsLabels) {
  start();
  Field field;
  for (int i = 0; i < 16; ++i) field.states.push_back({std::to_string(i), std::string(32, 'x')});
  StreamSchema schema{"doors", {}};
  for (int i = 0; i < 200; ++i) schema.fields.emplace_back(field).name = std::to_string(i);
  ASSERT_TRUE(node_->append(schema, Rows(200)).ok());
  ASSERT_TRUE(eventually([&] { return node_->report().problems.size() == 1; }));
  EXPECT_EQ(node_->report().problems[0].code, "readings_refused");
}

TEST_F(NodeTest, RefusesAPeerOfAnOlderProtocolAndListsItWhileItIsOnline) {
  start_gateway();
  wire_->events().on_connected();
  test::Peer peer;
  peer.name = "pond";
  const std::string topic = "cell/hello/" + peer.node().to_string();
  const auto older = [](Bytes message) {
    message.at(1) = replication::kProtocolVersion - 1;
    return message;
  };
  // The problem ends when the peer leaves, is cleared from the broker, or is upgraded.
  for (const Bytes& end :
       {older(peer.hello(replication::NodeState::down)), Bytes(), peer.hello()}) {
    wire_->deliver(topic, older(peer.hello()));
    ASSERT_TRUE(eventually([&] { return node_->report().problems.size() == 1; }));
    const NodeReport report = node_->report();
    EXPECT_EQ(report.problems[0].code, "version_mismatch");
    EXPECT_NE(report.problems[0].cause.find("pond"), std::string::npos);
    EXPECT_TRUE(report.stats.refused.contains("unsupported"));
    EXPECT_EQ(report.nodes.size(), 1U);
    for (const auto& each : wire_->published()) EXPECT_FALSE(each.topic.ends_with(inbox_of(peer)));
    wire_->deliver(topic, end);
    ASSERT_TRUE(eventually([&] { return node_->report().problems.empty(); }));
  }
}

}  // namespace
}  // namespace dunlin::node
