#include "common/core/replication/repair/branch_repair.h"

#include <filesystem>

#include "common/core/codec/moved_lineage.h"
#include "common/core/codec/table_ops.h"
#include "tests/unit/common/core/replication/replica_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;

// Tests an agent that was restored from a backup while a gateway holds its newer entries.
class BranchRepairTest : public ReplicaTest {
 protected:
  // The agent stores `entries` entries, and we make a backup of its database.
  void live_first_life(int entries) {
    start(agent_options());
    serve();
    for (int i = 0; i < entries; ++i) store_entry();
    store_.reset();
    std::filesystem::copy_file(folder_.file("log.db"), folder_.file("backup.db"));
    start(agent_options());
    serve();
  }
  // Copies the agent's entries to the fake gateway, then restores the agent from its backup.
  void go_back(Seq samples_head) {
    const Seq control_head = this->stored(own(kControlTrack)).head();
    for (const auto& [track, head] :
         {std::pair(kControlTrack, control_head), std::pair(kSamplesTrack, samples_head)}) {
      there_.push_back(item(own(track), head));
      const auto stored = store_->read(own(track), {1, head}, 1 << 20).value();
      for (const StoredSegment& segment : stored)
        segments_[track].push_back(std::make_shared<const Bytes>(segment.bytes));
    }
    store_.reset();
    std::filesystem::remove(folder_.file("log.db-wal"));
    std::filesystem::remove(folder_.file("log.db-shm"));
    std::filesystem::copy_file(folder_.file("backup.db"), folder_.file("log.db"),
                               std::filesystem::copy_options::overwrite_existing);
    start(agent_options());
    serve();
  }
  void forget_everything() {
    replica_.reset();
    store_.reset();
    for (const char* file : {"backup.db", "log.db", "log.db-wal", "log.db-shm"})
      std::filesystem::remove(folder_.file(file));
    there_.clear();
    segments_.clear();
  }
  void link() {
    ASSERT_TRUE(step(LinkUp{}).ok());
    greet(gateway_, Role::gateway);
  }
  void say(const std::vector<Vector::Item>& items) {
    hear(TopicClass::inbox, gateway_.node(), gateway_.vector(items));
  }
  // Makes the gateway report that it holds these logs and send a signed acknowledgement for them.
  void sign(const std::vector<Vector::Item>& items) {
    say(items);
    hear(TopicClass::inbox, gateway_.node(), gateway_.ack(replica_->self(), nonce_, items));
  }
  // Plays the gateway's role until the agent stops sending requests.
  void be_the_gateway() {
    for (int quiet = 0; quiet < 2; ++quiet) {
      serve();
      for (const Vector& vector : sent<Vector>()) {
        if (vector.logs.empty()) {
          say(there_);
          quiet = 0;
        }
      }
      if (answer_fetches()) quiet = 0;
    }
  }
  // Answers the agent's fetch requests as the gateway would. Returns false if there were none.
  bool answer_fetches() {
    const auto fetches = sent<Fetch>();
    for (const Fetch& fetch : fetches) {
      const Fetch::Want& want = fetch.wants.at(0);
      Segments answer{.lane = Lane::bulk, .request = fetch.request, .segments = {}};
      for (const auto& bytes : segments_[want.log.track]) {
        const SegmentHeader header = parse_segment(*bytes).value();
        if (header.log == want.log && want.wanted.intersects({header.first, header.last}))
          answer.segments.push_back(bytes);
      }
      answer.done = answer.segments.empty();
      hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(answer));
    }
    return !fetches.empty();
  }
  std::vector<Op> stored_ops(Epoch epoch) {
    std::vector<Op> ops;
    const LogId log{replica_->self(), epoch, kControlTrack};
    const auto stored = store_->read(log, {1, 1000}, 1 << 20).value();
    for (const StoredSegment& segment : stored) {
      const SegmentHeader header = parse_segment(segment.bytes).value();
      std::vector<Entry> entries = decode_entries(header).value();
      for (Entry& entry : entries)
        std::move(entry.ops.begin(), entry.ops.end(), std::back_inserter(ops));
    }
    return ops;
  }
  std::map<Track, Seq> seals(Epoch epoch) {
    std::map<Track, Seq> found;
    for (const Op& op : stored_ops(replica_->epoch())) {
      const auto* seal = std::get_if<Seal>(&op);
      if (seal != nullptr && seal->epoch == epoch)
        found[seal->track] = std::max(found[seal->track], seal->last);
    }
    return found;
  }

  Peer gateway_{Role::gateway};
  std::vector<Vector::Item> there_;
  std::map<Track, std::vector<std::shared_ptr<const Bytes>>> segments_;
};

TEST_F(BranchRepairTest, NothingIsSentBeforeAGatewayConfirmsTheDatabase) {
  live_first_life(3);
  link();
  store_entry();
  EXPECT_TRUE(sent<Segments>().empty());
  // After a start, the agent's database might be an old backup. So the agent neither advertises nor
  // serves its log until a gateway confirms that the log is current.
  hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(Fetch{9, 1000, {{own(), set_of(1, 4)}}}));
  pass(3s);
  serve();
  EXPECT_TRUE(sent<Segments>().empty());
  const auto asked = sent<Vector>();
  ASSERT_FALSE(asked.empty());
  for (const Vector& vector : asked) EXPECT_TRUE(vector.logs.empty());
  say({item(own(kControlTrack), 2), item(own(), 3)});
  serve();
  const std::vector<Hello> hellos = sent<Hello>();
  EXPECT_TRUE(hellos.at(0).heads.empty());
  EXPECT_EQ(hellos.back().heads.size(), 2u);
  EXPECT_EQ(carried(sent<Segments>()), (std::vector<std::pair<Track, Interval>>{
                                           {kControlTrack, {3, 3}}, {kSamplesTrack, {4, 4}}}));
  store_entry();
  EXPECT_EQ(carried(sent<Segments>()),
            (std::vector<std::pair<Track, Interval>>{{kSamplesTrack, {5, 5}}}));
}

TEST_F(BranchRepairTest, OnlyAWholeVectorConfirmsADatabase) {
  live_first_life(1);
  link();
  hear(TopicClass::inbox, gateway_.node(),
       gateway_.wrap(Vector{{item(own(kControlTrack), 2)}, false}));
  serve();
  EXPECT_TRUE(sent<Segments>().empty());
}

TEST_F(BranchRepairTest, AFreshDatabaseNeedsNoConfirmation) {
  start(agent_options());
  serve();
  link();
  store_entry();
  EXPECT_FALSE(sent<Segments>().empty());
}

TEST_F(BranchRepairTest, EntriesOfAnOldCopyMoveToANewEpoch) {
  live_first_life(3);
  store_entry();
  store_entry();
  go_back(5);
  const Epoch old = replica_->epoch();
  store_entry();
  store_entry();
  store_entry();
  const LogId log = own();
  ASSERT_EQ(stored(log).head(), 6u);
  link();
  say(there_);
  be_the_gateway();
  ASSERT_NE(replica_->epoch(), old);
  EXPECT_EQ(stored(log).held(), set_of(1, 3));
  EXPECT_EQ(stored(log).head(), 3u);
  EXPECT_EQ(stored(own()).held(), set_of(1, 3));
  sign(there_);
  pass(60s);  // the agent closes its old log of stream definitions after a minute
  serve();
  EXPECT_EQ(seals(old), (std::map<Track, Seq>{{kControlTrack, 3}, {kSamplesTrack, 5}}));
  EXPECT_EQ(replica_->stats().entries_moved, 3u);
  EXPECT_EQ(replica_->stats().branches, 1u);
  // The agent's new entry 4 conflicts with the gateway's, so it must never be sent in the old log.
  for (const auto& message : sent<Segments>()) {
    for (const auto& bytes : message.segments) {
      const SegmentHeader header = parse_segment(*bytes).value();
      EXPECT_TRUE(header.log.epoch != old || header.last <= 3) << header.first;
    }
  }
  // A second report of the fork changes nothing, and new readings go into the new log.
  say(there_);
  be_the_gateway();
  start(agent_options());
  serve();
  EXPECT_NE(replica_->epoch(), old);
  store_entry();
  EXPECT_EQ(stored(own()).head(), 4u);
  EXPECT_EQ(replica_->stats().entries_moved, 0u);
}

TEST(Lineage, KeepsItsFormat) {
  const Lineage lineage{Track{1}, 301, {0xdeadbeef, 7}};
  EXPECT_EQ(to_hex(std::get<UnknownOp>(lineage_op(lineage)).cbor), "850a0119012d1adeadbeef07");
  EXPECT_EQ(lineage_in(lineage_op(lineage)), lineage);
  const std::vector<Hlc> clocks{Hlc::of(1000, 0), Hlc::of(1010, 0), Hlc::of(1020, 7)};
  const Op moved = moved_lineage_op(lineage, clocks);
  EXPECT_EQ(to_hex(std::get<UnknownOp>(moved).cbor),
            "860a0119012d1adeadbeef07831903e83903dd820700");
  EXPECT_EQ(moved_clocks_in(moved), clocks);
  EXPECT_FALSE(lineage_in(lineage_op({Track{1}, 0, {1, 1}})));
}

// Restores images of a card. The gateway acknowledges nothing, and keeps only the newest segment of
// each log of data.
class RestoredCardTest : public BranchRepairTest {
 protected:
  void SetUp() override {
    restart();
    store_entry();
  }
  void execute(const std::string& sql) {
    ASSERT_TRUE(storage::Connection::open(folder_.file("log.db"), SQLITE_OPEN_READWRITE)
                    .value()
                    .execute(sql.c_str())
                    .ok());
  }
  void restart() {
    ReplicaOptions options = agent_options();
    if (has_randomness_) options.seed = nonce_.value;
    options.origin.storage_bytes_max = 1'000'000;
    start(std::move(options));
    serve();
  }
  void save(const std::string& image) {
    execute("PRAGMA wal_checkpoint(TRUNCATE)");
    std::filesystem::copy_file(folder_.file("log.db"), folder_.file(image));
  }
  void restore(const std::string& image) {
    store_.reset();
    for (const char* file : {"log.db", "log.db-wal", "log.db-shm"})
      std::filesystem::remove(folder_.file(file));
    std::filesystem::copy_file(folder_.file(image), folder_.file("log.db"));
    restart();
  }
  // Leaves the gateway with readings 1 and 2, and the card with 1 on another branch.
  void diverge() {
    save("old");
    restart();
    store_entry();
    deliver();
    restore("old");
  }
  void repair() {
    link();
    for (int i = 0; i < 2; ++i) {
      say(there_);
      be_the_gateway();
      pass(1s);
    }
    be_the_gateway();
  }
  void deliver() {
    repair();
    const auto contents = store_->load().value();
    for (const LogState& state : contents.logs) {
      const LogId log = state.id();
      const auto known = std::ranges::find(there_, log, &Vector::Item::log);
      const Seq had = known == there_.end() ? 0 : known->head;
      if (state.head() <= had) continue;
      (had == 0 ? there_.emplace_back() : *known) = item(log, state.head());
      auto& kept = segments_[log.track];
      if (log.track != kControlTrack)
        std::erase_if(kept,
                      [&](const auto& bytes) { return parse_segment(*bytes).value().log == log; });
      const auto fresh = store_->read(log, {had + 1, state.head()}, 1 << 20).value();
      for (const StoredSegment& segment : fresh) {
        if (log.track == kControlTrack || segment.interval.last == state.head())
          kept.push_back(std::make_shared<const Bytes>(segment.bytes));
        const auto entries = decode_entries(parse_segment(segment.bytes).value()).value();
        for (const Entry& entry : entries) {
          for (const Op& op : entry.ops) count(op);
        }
      }
    }
  }
  void count(const Op& op) {
    if (const auto* samples = std::get_if<Samples>(&op); samples && samples->stream == 1)
      readings_.insert(samples->rows.cell(0, 0).integer);
    if (const auto* define = std::get_if<Define>(&op)) warned_ |= define->schema.name == "@repeats";
    if (change_in(op)) changes_ += 1;
    if (const auto* lost = std::get_if<Lost>(&op)) {
      std::uint64_t sum = 0;
      for (const LostRange& range : lost->ranges) sum += range.readings;
      lost_[lost->epoch] = std::max(lost_[lost->epoch], sum);
    }
  }
  std::uint64_t lost_readings() const {
    std::uint64_t sum = 0;
    for (const auto& [epoch, readings] : lost_) sum += readings;
    return sum;
  }
  void expect_each_once(std::int64_t last) {
    std::multiset<std::int64_t> all;
    for (std::int64_t n = 1; n <= last; ++n) all.insert(n);
    EXPECT_EQ(readings_, all);
    EXPECT_FALSE(warned_);
  }

  std::multiset<std::int64_t> readings_;  // at the gateway, like the following
  std::map<Epoch, std::uint64_t> lost_;
  int changes_ = 0;
  bool warned_ = false;
  bool has_randomness_ = true;
};

TEST_F(RestoredCardTest, ManyRestartsAndAShortTailDoubleNothing) {
  save("old");
  for (int day = 0; day < 40; ++day) {
    restart();
    store_entry();
  }
  deliver();
  EXPECT_LT(store_->log_bytes(own(kControlTrack)), 42u * 220);
  restore("old");
  store_entry();
  deliver();
  expect_each_once(42);
}

TEST_F(RestoredCardTest, MovedReadingsAndChangesDoNotMoveAgain) {
  diverge();
  store_entry();
  ASSERT_TRUE(step(Change{own(kTablesTrack), {kChangeCode, {0x81, 0x04}}}).ok());
  serve();
  save("offline");
  for (int n = 0; n < 3; ++n) {
    store_entry();
    deliver();
    restore("offline");
  }
  expect_each_once(6);
  EXPECT_EQ(changes_, 1);
}

// The second image has no diverged log: the gateway has never heard of its new epoch.
TEST_F(RestoredCardTest, TwoImagesThatMovedTheSameReadingsDeliverThemOnce) {
  diverge();
  store_entry();
  save("before");
  repair();
  store_entry();
  save("after");
  for (const char* image : {"before", "after", "before", "after"}) {
    restore(image);
    deliver();
  }
  expect_each_once(4);
}

TEST_F(RestoredCardTest, TwoImagesThatDrawTheSameEpochDoubleNothing) {
  has_randomness_ = false;
  diverge();
  store_entry();
  save("before");
  repair();
  save("after");
  for (const char* image : {"before", "after"}) {
    restore(image);
    deliver();
  }
  expect_each_once(3);
}

TEST_F(RestoredCardTest, AnImageAfterEachCommitOfARepairDoublesNothing) {
  diverge();
  for (int i = 0; i < 3; ++i) store_entry();
  link();
  say(there_);
  int images = 0;
  for (int round = 0; round < 50; ++round) {
    for (const Write& write : take<Write>()) {
      finish(write);
      save(std::to_string(images++));
    }
    for (const Read& read : take<Read>()) answer(read);
    answer_fetches();
    pass(5ms);
  }
  ASSERT_GE(images, 5);
  for (int image = 0; image < images; ++image) {
    restore(std::to_string((image + 2) % images));
    store_entry();
    deliver();
  }
  expect_each_once(5 + images);
}

TEST_F(RestoredCardTest, ImagesOfARunningAgentDoubleNothing) {
  save("early");
  store_entry();
  save("late");
  for (int i = 0; i < 3; ++i) store_entry();
  deliver();
  for (const char* image : {"early", "late"}) {
    restore(image);
    store_entry();
    deliver();
  }
  expect_each_once(7);
}

TEST_F(RestoredCardTest, LossesReachTheGatewayOnce) {
  diverge();
  for (int i = 0; i < 3; ++i) store_entry();
  StorageUsed full{1ULL << 40, 1ULL << 40, {}};
  full.own[own()] = store_->log_bytes(own());
  ASSERT_TRUE(step(full).ok());
  for (const ListOldest& list : take<ListOldest>())
    ASSERT_TRUE(step(OldestListed{list.token, store_->oldest(list.log, 1, 2)}).ok());
  ASSERT_TRUE(step(StorageUsed{0, 1ULL << 40, {}}).ok());
  serve();
  ASSERT_EQ(stored(own()).lost_readings(), 1u);
  save("full");
  for (int n = 0; n < 2; ++n) {
    restore("full");
    deliver();
    EXPECT_EQ(lost_readings(), 1u);
    EXPECT_EQ(readings_, (std::multiset<std::int64_t>{1, 2, 4, 5}));
  }
}

TEST_F(RestoredCardTest, ReadingsWhoseDefinitionIsDestroyedAreDeclaredLost) {
  diverge();
  store_entry();
  store_.reset();
  execute(
      "DELETE FROM segments WHERE log IN (SELECT id FROM logs WHERE track = 0);"
      "DELETE FROM logs WHERE track = 0; DELETE FROM streams;"
      "INSERT INTO meta VALUES('restored', 7)");
  fresh_epoch_ = Epoch{8};
  restart();
  deliver();
  expect_each_once(2);
  EXPECT_EQ(lost_readings(), 1u);
}

TEST_F(RestoredCardTest, WarnsIfDamageHasDestroyedTheGatewaysLineage) {
  save("old");
  restart();
  for (int i = 0; i < 3; ++i) store_entry();
  deliver();
  std::ranges::find(there_, own(kControlTrack), &Vector::Item::log)->missing = set_of(1, 1);
  restore("old");
  deliver();
  EXPECT_TRUE(warned_);
}

TEST_F(RestoredCardTest, WarnsOfChangesThatMayCountTwice) {
  const auto change = [&] {
    ASSERT_TRUE(step(Change{own(kTablesTrack), {kChangeCode, {0x81, 0x04}}}).ok());
    serve();
  };
  change();
  save("old");
  restart();
  for (int i = 0; i < 3; ++i) change();
  deliver();
  std::ranges::find(there_, own(kControlTrack), &Vector::Item::log)->missing = set_of(1, 1);
  restore("old");
  deliver();
  EXPECT_EQ(changes_, 5);
  EXPECT_TRUE(warned_);
}

TEST_F(RestoredCardTest, WarnsIfALaggingGatewayHasTakenMovedReadingsAgain) {
  diverge();
  store_entry();
  save("offline");
  const std::vector<Vector::Item> lagging = there_;
  deliver();
  const std::vector<Vector::Item> complete = std::exchange(there_, lagging);
  restore("offline");
  deliver();
  ASSERT_EQ(readings_.count(3), 2u);
  ASSERT_FALSE(warned_);
  there_.insert(there_.end(), complete.begin() + std::ssize(lagging), complete.end());
  deliver();
  EXPECT_TRUE(warned_);
}

// The gateway's entries continue our run, but are older than our last ones.
TEST_F(RestoredCardTest, AMachineRestoredWithItsMemoryDeliversAfterARestart) {
  const Moment began = now_;
  const auto live = [&](Duration pause, int entries) {
    replica_.reset();
    store_.reset();
    for (const char* file : {"log.db", "log.db-wal", "log.db-shm"})
      std::filesystem::remove(folder_.file(file));
    now_ = began;
    restart();
    ASSERT_TRUE(step(Append{kNoise, Rows(2), false, next_ticket()}).ok());
    serve();
    pass(pause);
    for (int i = 0; i < entries; ++i) store_entry();
  };
  live(1s, 5);
  deliver();
  live(1min, 2);
  ASSERT_EQ(item(own(kControlTrack), 2), there_.front());
  restart();
  deliver();
  EXPECT_EQ(readings_, (std::multiset<std::int64_t>{2, 3, 4, 5, 6, 7, 8}));
  EXPECT_TRUE(warned_);
}

// A failed disk read aborts the repair of a forked log without changing the log. The gateway's next
// version vector starts the repair again.
TEST_F(BranchRepairTest, AFailedReadStopsTheRepair) {
  live_first_life(3);
  store_entry();
  store_entry();
  go_back(5);
  store_entry();
  const LogId log = own();
  link();
  for (int failures = 1; failures <= 2; ++failures) {
    say(there_);
    int failed = 0;
    for (int quiet = 0; quiet < 4;) {
      quiet += 1;
      for (const Write& write : take<Write>()) {
        finish(write);
        quiet = 0;
      }
      for (const Read& read : take<Read>()) {
        quiet = 0;
        if (++failed < failures) {
          answer(read);
        } else {
          (void)step(ReadFinished{read.token, Error{Errc::io, "a bad sector"}});
        }
      }
      answer_fetches();
      pass(5ms);
    }
    EXPECT_GE(failed, failures);
    EXPECT_EQ(stored(log).head(), 4u);
    EXPECT_EQ(replica_->stats().entries_moved, 0u);
    outputs_.clear();
  }
  say(there_);
  be_the_gateway();
  EXPECT_EQ(stored(log).head(), 3u);
  EXPECT_EQ(stored(own()).held(), set_of(1, 1));
  EXPECT_EQ(replica_->stats().entries_moved, 1u);
}

// While an agent moves forked entries to a new log, it deletes none of them, even at its disk
// limit. Otherwise they would be reported lost in the old log but exist in the new one.
TEST_F(BranchRepairTest, NoEntriesAreDeletedFromALogThatMoves) {
  live_first_life(3);
  store_entry(4000);
  store_entry(4000);
  go_back(5);
  for (int i = 0; i < 4; ++i) store_entry(4000);
  const LogId log = own();
  ReplicaOptions options = agent_options();
  options.origin.storage_bytes_max = 1'000'000;
  start(std::move(options));
  serve();
  link();
  say(there_);
  StorageUsed full{1ULL << 40, 1ULL << 40, {}};
  full.own[log] = store_->log_bytes(log);
  bool moving = false;
  for (int quiet = 0; quiet < 2;) {
    quiet += 1;
    for (const Write& write : take<Write>()) {
      moving = moving || !write.rollbacks.empty();
      finish(write);
      quiet = 0;
    }
    if (moving) (void)step(StorageUsed(full));
    if (moving && replica_->stats().entries_moved < 3) {
      EXPECT_TRUE(append().ok());
    }
    for (const ListOldest& list : take<ListOldest>()) answer(list);
    for (const Read& read : take<Read>()) {
      answer(read);
      quiet = 0;
    }
    if (answer_fetches()) quiet = 0;
    pass(5ms);
  }
  EXPECT_TRUE(moving);
  EXPECT_EQ(replica_->stats().entries_moved, 4u);
}

TEST_F(BranchRepairTest, AnOldCopyWithoutNewEntriesOnlyBeginsANewEpoch) {
  live_first_life(3);
  store_entry();
  go_back(4);
  const Epoch old = replica_->epoch();
  const LogId log = own();
  link();
  say(there_);
  be_the_gateway();
  EXPECT_NE(replica_->epoch(), old);
  EXPECT_EQ(stored(log).head(), 3u);
  EXPECT_EQ(replica_->stats().entries_moved, 0u);
  sign(there_);
  pass(60s);
  serve();
  EXPECT_EQ(seals(old), (std::map<Track, Seq>{{kControlTrack, 3}, {kSamplesTrack, 4}}));
}

// After a crash between any two writes, each entry is in exactly one of the two logs.
TEST_F(BranchRepairTest, ACrashDuringTheRepairLosesNothing) {
  for (int writes_done = 0; writes_done < 8; ++writes_done) {
    SCOPED_TRACE(writes_done);
    forget_everything();
    live_first_life(2);
    store_entry();
    go_back(3);
    for (int i = 0; i < 3; ++i) store_entry();
    const Epoch old = replica_->epoch();
    link();
    say(there_);
    int writes = 0;
    for (int quiet = 0; quiet < 4 && writes < writes_done; ++quiet) {
      for (const Write& write : take<Write>()) {
        if (writes++ < writes_done) {
          finish(write);
          quiet = 0;
        }
      }
      for (const Read& read : take<Read>()) {
        answer(read);
        quiet = 0;
      }
      if (answer_fetches()) quiet = 0;
      pass(5ms);
    }
    start(agent_options());
    serve();
    link();
    say(there_);
    be_the_gateway();
    say(there_);
    be_the_gateway();
    Seq held = 0;
    const auto contents = store_->load().value();
    for (const LogState& state : contents.logs) {
      if (state.id().track == kSamplesTrack) held += state.held().count();
    }
    EXPECT_EQ(held, 5u);
    EXPECT_EQ(stored({replica_->self(), old, kSamplesTrack}).head(), 2u);
  }
}

TEST_F(BranchRepairTest, DataMovesWithTheTrackZeroItNeeds) {
  live_first_life(1);
  // After the backup, the agent defines another stream. The gateway gets the definition, but not
  // the stream's readings.
  Append other{{"other", {{"x", FieldType::int64, "", 0}}}, Rows(1), false, next_ticket()};
  other.rows.begin_row(now_.utc);
  other.rows.add_integer(1);
  ASSERT_TRUE(step(other).ok());
  ASSERT_TRUE(step(Flush{}).ok());
  serve();
  go_back(1);
  const LogId log = own();
  Append mine{{"mine", {{"y", FieldType::text, "", 0}}}, Rows(1), false, next_ticket()};
  mine.rows.begin_row(now_.utc);
  mine.rows.add_text("mine");
  ASSERT_TRUE(step(mine).ok());
  ASSERT_TRUE(step(Flush{}).ok());
  serve();
  ASSERT_EQ(stored(log).head(), 2u);
  link();
  say(there_);
  be_the_gateway();
  say({item(own(kControlTrack), 1), there_[0], there_[1]});
  be_the_gateway();
  EXPECT_EQ(stored(log).head(), 1u);
  EXPECT_EQ(stored(log.control()).head(), 2u);
  EXPECT_EQ(stored(own()).head(), 1u);
  int defined = 0;
  for (const Op& op : stored_ops(replica_->epoch())) {
    const auto* define = std::get_if<Define>(&op);
    if (define != nullptr && define->schema.name == "mine") defined += 1;
  }
  EXPECT_EQ(defined, 1);
}

TEST_F(BranchRepairTest, AClaimWithoutProofIsIgnored) {
  live_first_life(3);
  const Epoch epoch = replica_->epoch();
  link();
  Vector::Item lie = item(own(), 3);
  lie.head = 9;
  lie.hash = sha256(as_bytes("a lie"));
  say({item(own(kControlTrack), 2), lie});
  const auto fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  Peer stranger;
  hear_answer(stranger, {stranger.open()}, fetches[0].request, true);
  for (int asked = 0; asked < 4; ++asked) {
    pass(1s);
    answer_fetches();
  }
  EXPECT_EQ(replica_->epoch(), epoch);
  EXPECT_EQ(refusals(), 1u);
  store_entry();
  EXPECT_FALSE(sent<Segments>().empty());
  say({item(own(kControlTrack), 2), lie});
  EXPECT_TRUE(sent<Fetch>().empty());
}

TEST_F(BranchRepairTest, AClaimWithoutProofDoesNotHoldUpTheAgentAfterAReconnect) {
  live_first_life(3);
  Vector::Item lie = item(own(), 3);
  lie.hash = sha256(as_bytes("a lie"));
  for (int connection = 0; connection < 2; ++connection) {
    link();
    say({item(own(kControlTrack), 2), lie});
    serve();
    pass(20s);
    serve();
    outputs_.clear();
    store_entry();
    EXPECT_FALSE(sent<Segments>().empty()) << connection;
    ASSERT_TRUE(step(LinkDown{}).ok());
  }
}

TEST_F(BranchRepairTest, AGatewayThatLagsDoesNotReleaseADivergedLog) {
  live_first_life(3);
  link();
  Peer lagging{Role::gateway};
  greet(lagging, Role::gateway);
  Vector::Item other = item(own(), 3);
  other.hash = sha256(as_bytes("another branch"));
  say({item(own(kControlTrack), 2), other});
  hear(TopicClass::inbox, lagging.node(),
       lagging.vector({item(own(kControlTrack), 2), item(own(), 2)}));
  serve();
  store_entry();
  EXPECT_TRUE(sent<Segments>().empty());
}

TEST_F(BranchRepairTest, AGatewayThatLagsConfirmsOnlyIfTheOthersStaySilent) {
  live_first_life(3);
  link();
  Peer slow{Role::gateway};
  greet(slow, Role::gateway);
  for (const bool waits : {true, false}) {
    say({item(own(kControlTrack), 2), item(own(), 3)});
    store_entry();
    EXPECT_EQ(sent<Segments>().empty(), waits);
    pass(3s);
  }
}

TEST_F(BranchRepairTest, ASilentGatewayDoesNotHoldUpTheAgent) {
  live_first_life(3);
  link();
  Vector::Item lie = item(own(), 3);
  lie.hash = sha256(as_bytes("a lie"));
  say({item(own(kControlTrack), 2), lie});
  EXPECT_EQ(sent<Fetch>().size(), 1u);
  pass(20s);
  EXPECT_EQ(sent<Fetch>().size(), 3u);
  store_entry();
  EXPECT_FALSE(sent<Segments>().empty());
}

TEST_F(BranchRepairTest, AnotherGatewayTakesOverIfTheFirstStops) {
  live_first_life(3);
  store_entry();
  go_back(4);
  pass(1s);
  store_entry();
  link();
  Peer first{Role::gateway};
  greet(first, Role::gateway);
  hear(TopicClass::inbox, first.node(), first.vector(there_));
  ASSERT_EQ(sent<Fetch>().size(), 1u);
  hear(TopicClass::gate, first.node(), first.hello(NodeState::down));
  pass(20s);
  serve();
  EXPECT_TRUE(sent<Segments>().empty()) << "the agent has published its own branch";
  EXPECT_EQ(refusals(), 0u);
  be_the_gateway();
  EXPECT_EQ(replica_->stats().entries_moved, 1u);
}

TEST_F(BranchRepairTest, AcksOfAnotherBranchCauseFewInquiries) {
  live_first_life(3);
  link();
  say({item(own(kControlTrack), 2), item(own(), 3)});
  serve();
  outputs_.clear();
  const Vector::Item unknown{own(kTablesTrack), 1, sha256(as_bytes("after the backup")), {}};
  for (int n = 0; n < 5; ++n)
    hear(TopicClass::inbox, gateway_.node(), gateway_.ack(replica_->self(), nonce_, {unknown}));
  EXPECT_EQ(sent<Vector>().size(), 1u);
}

// An agent that pushes quietly gets Acks, but no Vectors.
TEST_F(BranchRepairTest, AnAckOfAnotherBranchLeadsToARepair) {
  live_first_life(3);
  store_entry();
  go_back(4);
  const Epoch old = replica_->epoch();
  link();
  say({item(own(kControlTrack), 2), item(own(), 3)});
  serve();
  outputs_.clear();
  hear(TopicClass::inbox, gateway_.node(), gateway_.ack(replica_->self(), nonce_, there_));
  be_the_gateway();
  EXPECT_EQ(seals(old)[kSamplesTrack], 4u);
}

// The agent's log has forked. One gateway has acknowledged the agent's version, and a second
// gateway holds the conflicting version.
TEST_F(BranchRepairTest, TheSmallerHashDecidesBetweenPublicBranches) {
  for (int round = 0; round < 8; ++round) {
    SCOPED_TRACE(round);
    forget_everything();
    live_first_life(1);
    store_entry();
    go_back(2);
    store_entry();
    const LogId log = own();
    const Hash ours = item(log, 2).hash;
    const Hash theirs = there_[1].hash;
    ASSERT_NE(ours, theirs);
    Peer first(Role::gateway);
    ASSERT_TRUE(step(LinkUp{}).ok());
    greet(first, Role::gateway);
    acknowledge(first, log.control(), 2);
    acknowledge(first, log, 2);
    hear(TopicClass::inbox, first.node(),
         first.wrap(Vector{{item(log.control(), 2), item(log, 2)}}));
    pass(11s);
    serve();
    ASSERT_EQ(stored(log).acked(), set_of(1, 2));
    outputs_.clear();
    greet(gateway_, Role::gateway);
    say(there_);
    be_the_gateway();
    EXPECT_NE(replica_->epoch(), log.epoch);
    if (ours < theirs) {
      EXPECT_EQ(stored(log).head(), 2u);
      EXPECT_EQ(stored(own()).head(), 0u);
      const auto shown = carried(sent<Segments>());
      EXPECT_NE(
          std::find(shown.begin(), shown.end(), std::pair<Track, Interval>{kSamplesTrack, {2, 2}}),
          shown.end());
    } else {
      EXPECT_EQ(stored(log).head(), 1u);
      EXPECT_EQ(stored(own()).head(), 1u);
    }
  }
}

TEST_F(BranchRepairTest, APushThatNoGatewayReportsCanWinOnlyUntilAReconnect) {
  for (const bool reconnects : {false, true}) {
    do {  // until the agent's branch has the smaller hash
      forget_everything();
      live_first_life(1);
      store_entry();
      go_back(2);
      link();
      say({item(own(kControlTrack), 2), item(own(), 1)});
      store_entry();
    } while (there_[1].hash < item(own(), 2).hash ||
             there_[0].hash < item(own(kControlTrack), 3).hash);
    const LogId log = own();
    if (reconnects) {
      ASSERT_TRUE(step(LinkDown{}).ok());
      link();
    }
    outputs_.clear();
    say(there_);
    be_the_gateway();
    EXPECT_EQ(stored(log).head(), reconnects ? 1u : 2u);
    EXPECT_EQ(stored(own()).head(), reconnects ? 1u : 0u);
  }
}

TEST_F(BranchRepairTest, FormerEpochsAreSealedOnce) {
  start(agent_options());
  serve();
  link();
  const LogId former{replica_->self(), Epoch{99}, kSamplesTrack};
  const Vector::Item known{former, 12, sha256(as_bytes("twelve")), set_of(3, 3)};
  // An agent that lost its database closes (seals) its previous log. It first waits until a gateway
  // has acknowledged that log and the reported length stops changing.
  say({known, item(own(kControlTrack), 1)});
  pass(70s);
  serve();
  EXPECT_TRUE(seals(former.epoch).empty());
  sign({{former, 11, sha256(as_bytes("eleven")), set_of(3, 3)}, item(own(kControlTrack), 1)});
  pass(40s);
  sign({known, item(own(kControlTrack), 1)});
  pass(40s);
  serve();
  EXPECT_TRUE(seals(former.epoch).empty());
  for (int n = 0; n < 3; ++n) {
    sign({known, item(own(kControlTrack), 1)});
    pass(20s);
    serve();
  }
  EXPECT_EQ(seals(former.epoch), (std::map<Track, Seq>{{kSamplesTrack, 12}}));
  ASSERT_TRUE(stored(former).sealed());
  EXPECT_EQ(stored(own(kControlTrack)).head(), 2u);
  start(agent_options());
  serve();
  link();
  sign({known, item(own(kControlTrack), 2)});
  serve();
  EXPECT_EQ(stored(own(kControlTrack)).head(), 2u);
  // A later acknowledgement shows that the closed log is longer, so the agent records the new end.
  sign({{former, 14, sha256(as_bytes("fourteen")), {}}, item(own(kControlTrack), 2)});
  pass(60s);
  serve();
  EXPECT_EQ(seals(former.epoch), (std::map<Track, Seq>{{kSamplesTrack, 14}}));
}

// A malicious gateway may report many logs that the agent never wrote. The agent closes only some
// of them, because closing all would flood its metadata log and exhaust its log quota on peers.
TEST_F(BranchRepairTest, OnlySomeUnknownEpochsAreSealed) {
  start(agent_options());
  serve();
  link();
  for (std::uint64_t round = 0; round < 20; ++round) {
    std::vector<Vector::Item> items;
    for (std::uint64_t n = 0; n < 50; ++n)
      items.push_back({{replica_->self(), Epoch{1000 + round * 50 + n}, kSamplesTrack}, 1, {}, {}});
    sign(items);
    pass(70s);
    serve();
    start(agent_options());  // a restart clears the agent's in-memory state
    serve();
    link();
  }
  std::size_t sealed = 0;
  for (const Op& op : stored_ops(replica_->epoch())) sealed += std::holds_alternative<Seal>(op);
  EXPECT_GT(sealed, 0u);
  EXPECT_LE(sealed, 192u);
}

// The agent ignores unsolicited segments from a gateway for a kind of log (track) it does not know.
TEST_F(BranchRepairTest, AnUnknownTrackIsIgnored) {
  live_first_life(3);
  link();
  const LogId unknown{replica_->self(), replica_->epoch(), Track{7}};
  say({item(own(kControlTrack), 2), item(own(), 3), {unknown, 5, sha256(as_bytes("five")), {}}});
  while (answer_fetches()) pass(1s);
  serve();
  store_entry();
  EXPECT_FALSE(sent<Segments>().empty());
}

// A gateway reports false hashes for the agent's logs, but cannot prove that they have forked.
// Afterwards the agent must serve all its logs again.
TEST_F(BranchRepairTest, LogsAreServedAgainAfterAWrongClaim) {
  live_first_life(3);
  link();
  say({item(own(kControlTrack), 2), item(own(), 3)});
  serve();
  Vector::Item false_control = item(own(kControlTrack), 2), false_data = item(own(), 3);
  false_control.hash = false_data.hash = sha256(as_bytes("a lie"));
  for (const bool whole : {false, true}) {
    hear(TopicClass::inbox, gateway_.node(),
         gateway_.wrap(Vector{{false_control, false_data}, whole}));
    for (int n = 0; n < 10; ++n) {
      pass(5s);
      serve();  // the gateway cannot prove its claim
    }
    (void)take<Send>();
    hear(TopicClass::inbox, gateway_.node(),
         gateway_.wrap(
             Fetch{9, 1 << 20, {{own(), set_of(1, 3)}, {own(kControlTrack), set_of(1, 2)}}}));
    serve();
    const auto served = carried(sent<Segments>());
    EXPECT_EQ(std::set(served.begin(), served.end()).size(), 5u) << whole;
  }
}

// Once the agent has closed a forked log, further reports of the fork must not make it fetch the
// conflicting entries again.
TEST_F(BranchRepairTest, ASealedLogIsExaminedOnce) {
  live_first_life(3);
  store_entry();
  store_entry();
  go_back(5);
  store_entry();
  store_entry();
  const LogId log = own();
  // A second gateway will report the same conflicting version of the log.
  const std::vector<Vector::Item> other{there_[0], item(log, 5)};
  link();
  say(there_);
  be_the_gateway();
  pass(60s);
  serve();
  ASSERT_EQ(seals(log.epoch)[kSamplesTrack], 5u);
  outputs_.clear();
  const std::uint64_t branches = replica_->stats().branches;
  there_ = other;
  for (int n = 0; n < 3; ++n) {
    say(other);
    be_the_gateway();
  }
  EXPECT_LE(replica_->stats().branches, branches + 1);
}

TEST_F(BranchRepairTest, ADamagedSegmentIsNotReadAgainAndAgain) {
  live_first_life(5);
  link();
  say({item(own(kControlTrack), 2), item(own(), 3)});
  int reads = 0;
  for (std::vector<Read> all; reads < 100 && !(all = take<Read>()).empty();) {
    for (const Read& read : all) {
      reads += 1;
      auto found = store_->read(read.log, read.interval, read.bytes_max).value();
      for (StoredSegment& segment : found) segment.bytes[0] ^= 0xff;
      (void)step(ReadFinished{read.token, std::move(found)});
    }
  }
  EXPECT_LT(reads, 5);
  EXPECT_FALSE(take<Notice>().empty());
}

TEST_F(BranchRepairTest, AnAckBeyondASealDoesNotCount) {
  live_first_life(3);
  StreamSchema another = kNoise;
  another.name = "another";
  Append extra{another, Rows(2), false, next_ticket()};
  extra.rows.begin_row(now_.utc);
  extra.rows.add_integer(1);
  extra.rows.add_text("x");
  ASSERT_TRUE(step(std::move(extra)).ok());
  ASSERT_TRUE(step(Flush{}).ok());
  serve();
  go_back(3);  // the gateway has a stream definition that the backup lacks
  const LogId log = own();
  link();
  say(there_);
  be_the_gateway();
  ASSERT_NE(replica_->epoch(), log.epoch);
  say(there_);
  // The gateway has deleted the whole log, so its acknowledgement covers no entries.
  sign({{log, 3, item(log, 3).hash, set_of(1, 3)}});
  pass(70s);
  serve();
  ASSERT_EQ(seals(log.epoch)[kSamplesTrack], 3u);
  const Vector::Item foreign{log, 4, sha256(as_bytes("of another machine")), {}};
  hear(TopicClass::inbox, gateway_.node(), gateway_.ack(replica_->self(), nonce_, {foreign}));
  serve();
  ASSERT_TRUE(step(Retire{store_->oldest(log, 1 << 20).value()}).ok());
  pass(5ms);
  serve();
  EXPECT_EQ(stored(log).held().count(), 3u);
}

// The restored agent has entries 1 to 3, and the gateway has 1 to 3 and 6. The gateway's gap must
// not be mistaken for a fork.
TEST_F(BranchRepairTest, EntriesThatTheGatewayLacksAreNoDifference) {
  live_first_life(3);
  for (int i = 0; i < 3; ++i) store_entry();
  go_back(6);
  there_[1].missing = set_of(4, 5);
  std::erase_if(segments_[kSamplesTrack], [](const auto& bytes) {
    const Seq first = parse_segment(*bytes).value().first;
    return first == 4 || first == 5;
  });
  const LogId log = own();
  store_entry();
  store_entry();
  link();
  say(there_);
  for (int n = 0; n < 4; ++n) {
    be_the_gateway();
    pass(5s);
  }
  EXPECT_EQ(stored(log).held(), set_of(1, 3));
  EXPECT_EQ(replica_->stats().entries_moved, 2u);
}

TEST_F(BranchRepairTest, APostponedRepairEndsIfItsGatewayFallsSilent) {
  live_first_life(3);
  for (int i = 0; i < 3; ++i) {
    start(agent_options());
    store_entry();
  }
  go_back(6);
  there_[0].missing = set_of(3, 4);
  store_entry();
  store_entry();
  link();
  say(there_);
  do serve();
  while (answer_fetches());
  Peer other{Role::gateway};
  greet(other, Role::gateway);
  const auto pushes = [&] {
    for (int n = 0; n < 3; ++n) {
      pass(3s);
      hear(TopicClass::inbox, other.node(),
           other.vector({item(own(kControlTrack), 2), item(own(), 3)}));
      serve();
    }
    store_entry();
    return !sent<Segments>().empty();
  };
  EXPECT_FALSE(pushes());
  pass(1min);
  EXPECT_TRUE(pushes());
}

// After a reconnect, a gateway must confirm again that the agent's logs are current. A clone of the
// agent may have extended them while the agent was offline.
TEST_F(BranchRepairTest, ANewConnectionNeedsANewConfirmation) {
  live_first_life(3);
  link();
  say({item(own(kControlTrack), 2), item(own(), 3)});
  serve();
  store_entry();
  ASSERT_FALSE(sent<Segments>().empty());
  ASSERT_TRUE(step(LinkDown{}).ok());
  store_entry();
  link();
  serve();
  hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(Fetch{9, 1000, {{own(), set_of(1, 5)}}}));
  serve();
  EXPECT_TRUE(sent<Segments>().empty());
  say({item(own(kControlTrack), 3), item(own(), 4)});
  serve();
  EXPECT_EQ(carried(sent<Segments>()),
            (std::vector<std::pair<Track, Interval>>{{kSamplesTrack, {5, 5}}}));
}

}  // namespace
}  // namespace dunlin::replication
