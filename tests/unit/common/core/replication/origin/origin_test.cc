#include "common/core/replication/origin/origin.h"

#include "tests/unit/common/core/replication/replica_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;

class OriginTest : public ReplicaTest {
 protected:
  // Starts an agent, stores its initial metadata entries and connects it to a gateway.
  void start_linked(ReplicaOptions options = agent_options()) {
    start(std::move(options));
    serve();
    ASSERT_TRUE(step(LinkUp{}).ok());
    greet(gateway_, Role::gateway);
    store_entry();
    acknowledge(gateway_, own(kControlTrack), 2);
    acknowledge(gateway_, own(), 1);
    outputs_.clear();
  }
  // Like start_linked(), but limits storage to a million bytes.
  void start_bounded(Overflow overflow = Overflow::drop_oldest) {
    ReplicaOptions options = agent_options();
    options.origin.storage_bytes_max = 1'000'000;
    options.origin.tracks[0].overflow = overflow;
    start_linked(std::move(options));
  }
  void report_space(std::uint64_t bytes, std::uint64_t of_samples) {
    StorageUsed used{bytes, 1ULL << 40, {}};
    used.own[own()] = of_samples;
    ASSERT_TRUE(step(std::move(used)).ok());
  }
  std::vector<LostRange> declared(const std::vector<Write>& writes) const {
    for (const Write& write : writes) {
      for (const SegmentRecord& segment : write.segments) {
        for (const Entry& entry : segment.control) {
          for (const Op& op : entry.ops) {
            if (const auto* lost = std::get_if<Lost>(&op)) return lost->ranges;
          }
        }
      }
    }
    return {};
  }

  Peer gateway_{Role::gateway};
};

TEST_F(OriginTest, NothingIsPushedBeforeItIsDurable) {
  start_linked();
  append_entry();
  const auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  pass(1s);
  EXPECT_TRUE(sent<Segments>().empty());
  EXPECT_TRUE(take<Durable>().empty());
  finish(writes[0]);
  const auto pushed = sent<Segments>();
  ASSERT_EQ(pushed.size(), 1u);
  ASSERT_EQ(pushed[0].segments.size(), 1u);
  EXPECT_EQ(*pushed[0].segments[0], *writes[0].segments[0].bytes);
  EXPECT_EQ(pushed[0].request, 0u);
  const auto durable = take<Durable>();
  ASSERT_EQ(durable.size(), 1u);
  EXPECT_EQ(durable[0].ticket, 2u);
}

TEST_F(OriginTest, AWriteNamesTheRowsThatItStores) {
  ReplicaOptions options = agent_options();
  options.origin.tracks[0].flush_readings = 4;
  start(std::move(options));
  serve();
  Append append{{"counts", {{"n", FieldType::int64}}}, Rows(1)};
  for (std::int64_t n = 0; n < 6; ++n) {
    append.rows.begin_row(n);
    append.rows.add_integer(n);
  }
  append.first_row = 11;
  ASSERT_TRUE(step(append).ok());
  for (const Interval stored : {Interval{11, 14}, Interval{15, 16}}) {
    if (stored.first == 15) {
      ASSERT_TRUE(step(Flush{}).ok());
    }
    pass(1s);
    const auto writes = take<Write>();
    ASSERT_EQ(writes.size(), 1u);
    EXPECT_EQ(writes[0].rows.intervals(), std::vector{stored});
    finish(writes[0]);
  }
}

TEST_F(OriginTest, AGatewayNeverReturnsToAnEpochThoughItsRandomNumbersRepeat) {
  std::set<Epoch> epochs;
  for (std::size_t starts = 1; starts <= 4; ++starts) {
    start(gateway_options());
    serve();
    store_entry();
    epochs.insert(replica_->epoch());
    EXPECT_EQ(epochs.size(), starts);
  }
}

TEST_F(OriginTest, AnEpochOfAGatewayDefinesOnlyTheStreamsThatItUses) {
  const auto restart_and_store = [this](const std::string& stream, const std::string& field) {
    start(gateway_options(), true);
    serve();
    Append one{{stream, {{field, FieldType::int64}}}, Rows(1), false, next_ticket()};
    one.rows.begin_row(now_.utc);
    one.rows.add_integer(1);
    EXPECT_TRUE(step(std::move(one)).ok());
    EXPECT_TRUE(step(Flush{}).ok());
    for (int write = 0; write < 2; ++write) {
      pass(5ms);
      serve();
    }
    EXPECT_EQ(stored(own(kControlTrack)).head(), 2U) << "the key and one definition";
    return store_->load().value().own_streams.at(0);
  };
  restart_and_store("air", "t");
  restart_and_store("soil", "t");
  const Define grown = restart_and_store("air", "h");
  EXPECT_EQ(grown.schema.fields.size(), 2U) << "the schema outlives an epoch without the stream";
  restart_and_store("soil", "t");
  EXPECT_EQ(restart_and_store("air", "t"), grown);
}

TEST_F(OriginTest, DurableNamesOnlyWrittenAppends) {
  start_linked();
  append_entry();  // starts a disk write
  const auto first = take<Write>();
  append_entry();  // waits for the running disk write to finish
  EXPECT_TRUE(take<Write>().empty());
  ASSERT_TRUE(append().ok());  // this reading stays in the buffer
  ASSERT_EQ(first.size(), 1u);
  finish(first[0]);
  pass(5ms);
  EXPECT_EQ(take<Durable>().back().ticket, 2u);
  const auto second = take<Write>();
  ASSERT_EQ(second.size(), 1u);
  finish(second[0]);
  EXPECT_EQ(take<Durable>().back().ticket, 3u);
}

TEST_F(OriginTest, AFailedWriteIsRepeatedWithoutLoss) {
  start_linked();
  append_entry();
  auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  const Bytes bytes = *writes[0].segments[0].bytes;
  Duration wait = 1s;
  for (int tries = 0; tries < 4; ++tries, wait *= 2) {
    fail(writes[0]);
    append_entry();  // the append is accepted and queued
    pass(wait - 10ms);
    EXPECT_TRUE(take<Write>().empty()) << tries;
    pass(10ms);
    writes = take<Write>();
    ASSERT_EQ(writes.size(), 1u) << tries;
    EXPECT_EQ(*writes[0].segments[0].bytes, bytes);
  }
  EXPECT_TRUE(take<Durable>().empty());
  EXPECT_TRUE(sent<Segments>().empty());
  finish(writes[0]);
  serve();
  EXPECT_EQ(stored(own()).held().intervals(), (std::vector<Interval>{{1, 6}}));
  EXPECT_EQ(take<Durable>().back().ticket, 6u);
}

TEST_F(OriginTest, ReadingsBeyondTheBoundWaitOrAreRefused) {
  ReplicaOptions options = agent_options();
  options.origin.unwritten_bytes_max = 4000;
  start_linked(std::move(options));
  while (append(1, 500).ok()) ASSERT_LT(replica_->stats().readings_appended, 100u);
  const auto taken = replica_->stats().readings_appended;
  EXPECT_EQ(append(1, 500).error().code, Errc::backpressure);
  EXPECT_EQ(replica_->stats().readings_appended, taken);
  ASSERT_TRUE(step(Flush{}).ok());
  pass(5ms);
  auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  EXPECT_EQ(append(1, 500).error().code, Errc::backpressure);
  fail(writes[0]);
  EXPECT_EQ(append(1, 500).error().code, Errc::storage_full);
  pass(2s);
  serve();
  EXPECT_TRUE(append(1, 500).ok());
}

// An agent reports its disk usage only along with its version vector. So it must send that vector
// regularly, even while it keeps pushing segments.
TEST_F(OriginTest, ABusyAgentReportsItsDisk) {
  start_linked();
  ASSERT_TRUE(step(StorageUsed{.bytes = 4096, .disk_free = 1 << 20, .written = 77}).ok());
  std::size_t said = 0;
  for (Seq seq = 2; seq < 480; ++seq) {
    store_entry();
    acknowledge(gateway_, own(), seq);
    pass(2500ms);  // a slower trickle reports only once an hour
    for (const Vector& vector : sent<Vector>()) {
      ++said;
      EXPECT_TRUE(vector.storage.has_value());
    }
  }
  EXPECT_GE(said, 3U) << "in twenty minutes, every five";
}

TEST_F(OriginTest, PushesDoNotPostponeTheFirstReport) {
  start(agent_options());
  serve();
  store_entry();
  ASSERT_TRUE(step(LinkUp{}).ok());
  const Received retained{TopicClass::gate, gateway_.node(), gateway_.hello(NodeState::up, {}),
                          true, 0};
  ASSERT_TRUE(step(Received(retained)).ok());
  serve();
  acknowledge(gateway_, own(kControlTrack), 2);
  outputs_.clear();
  for (Seq seq = 2; seq < 12; ++seq) {
    store_entry();
    acknowledge(gateway_, own(), seq);
    pass(4s);
  }
  EXPECT_FALSE(sent<Vector>().empty());
}

TEST_F(OriginTest, TheWindowClosesAndOpensWithTheVector) {
  ReplicaOptions options = agent_options();
  options.uplink.window_bytes = 10'000;
  start_linked(std::move(options));
  for (int i = 0; i < 6; ++i) store_entry(4000);
  const auto pushed = carried(sent<Segments>());
  ASSERT_GE(pushed.size(), 1u);
  EXPECT_LT(pushed.size(), 4u);
  EXPECT_EQ(pushed.front().second, (Interval{2, 2}));
  EXPECT_EQ(replica_->stats().live_skipped, 6 - pushed.size());
  EXPECT_TRUE(sent<Vector>().empty());

  // Only a gateway's acknowledgement lets the agent send more. One from another agent does not.
  Peer agent;
  greet(agent, Role::agent);
  acknowledge(agent, own(), 7);
  store_entry(4000);
  EXPECT_TRUE(sent<Segments>().empty());
  EXPECT_TRUE(sent<Vector>().empty());

  // The gateway acknowledges the pushed segments, which frees the send window. The agent at once
  // announces its newest entries and resumes pushing.
  acknowledge(gateway_, own(), pushed.back().second.last);
  const auto said = sent<Vector>();
  ASSERT_EQ(said.size(), 1u);
  for (const Vector::Item& item : said[0].logs) {
    EXPECT_EQ(item.head, item.log == own() ? 8u : 2u);
  }
  store_entry(4000);
  EXPECT_EQ(carried(sent<Segments>()),
            (std::vector<std::pair<Track, Interval>>{{kSamplesTrack, {9, 9}}}));
}

TEST_F(OriginTest, AcksAreStoredWithTheNextWrite) {
  start_linked();
  for (int i = 0; i < 5; ++i) store_entry();
  acknowledge(gateway_, own(), 6, set_of(3, 4));
  store_entry();
  EXPECT_EQ(stored(own()).acked().intervals(), (std::vector<Interval>{{1, 2}, {5, 6}}));
}

TEST_F(OriginTest, AckedEntriesAreDeletedWithoutALost) {
  start_linked();
  for (int i = 0; i < 4; ++i) store_entry(4000);
  acknowledge(gateway_, own(), 5);
  const auto oldest = store_->oldest(own(), 1 << 20).value();
  ASSERT_TRUE(step(Retire{oldest}).ok());
  pass(5ms);
  serve();
  EXPECT_EQ(stored(own()).held().count(), 0u);
  EXPECT_EQ(stored(own()).lost().count(), 0u);
  EXPECT_EQ(status(own()).lost_entries, 0u);
  EXPECT_EQ(status(own()).missing_entries, 0u);
  store_entry();
  EXPECT_EQ(stored(own()).held().intervals(), (std::vector<Interval>{{6, 6}}));
}

TEST_F(OriginTest, RetentionDeletesOnlyAckedEntries) {
  start_linked();
  for (int i = 0; i < 4; ++i) store_entry();
  acknowledge(gateway_, own(), 3);
  ASSERT_TRUE(step(Retire{store_->oldest(own(), 1 << 20).value()}).ok());
  pass(5ms);
  serve();
  EXPECT_EQ(stored(own()).held().intervals(), (std::vector<Interval>{{4, 5}}));
}

// At its storage limit, the agent deletes acknowledged entries first. Then it thins the older half
// of its log by repeatedly deleting every second range.
TEST_F(OriginTest, DropAlternateThinsTheOlderHalf) {
  constexpr Seq kEntries = 34;
  ReplicaOptions options = agent_options();
  options.origin.storage_bytes_max = 100'000;
  options.origin.tracks[0].overflow = Overflow::drop_alternate;
  start_linked(std::move(options));
  for (Seq n = 1; n <= kEntries; ++n) store_entry(4000);
  acknowledge(gateway_, own(), 2);
  const auto make_room = [&] {
    report_space(100'001, store_->log_bytes(own()));
    serve();
    pass(5ms);
    serve();
    report_space(90'000, store_->log_bytes(own()));
  };
  make_room();
  EXPECT_TRUE(stored(own()).lost().empty());
  EXPECT_EQ(stored(own()).held().first(), 3u);
  // The agent deletes a sixteenth of its log at a time, here two of 32 entries. Each round deletes
  // once and appends two new entries.
  std::vector<std::vector<Interval>> lost;
  for (int round = 0; round < 10; ++round) {
    make_room();
    lost.push_back(stored(own()).lost().intervals());
    store_entry(4000);
    store_entry(4000);
  }
  EXPECT_EQ(lost[0], (std::vector<Interval>{{5, 6}}));
  EXPECT_EQ(lost[1], (std::vector<Interval>{{5, 6}, {9, 10}}));
  EXPECT_EQ(lost[7],
            (std::vector<Interval>{
                {5, 6}, {9, 10}, {13, 14}, {17, 18}, {21, 22}, {25, 26}, {29, 30}, {33, 34}}));
  EXPECT_EQ(lost[8].front(), (Interval{5, 10}));
  EXPECT_EQ(lost[9],
            (std::vector<Interval>{{5, 10}, {13, 18}, {21, 22}, {25, 26}, {29, 30}, {33, 34}}));
  EXPECT_EQ(replica_->stats().lost_entries.at("drop_alternate"), 20u);
}

TEST_F(OriginTest, DropOldestDeclaresLostEntries) {
  start_bounded();
  for (int i = 0; i < 12; ++i) store_entry(4000);
  acknowledge(gateway_, own(), 2);
  report_space(1'000'001, store_->log_bytes(own()));
  serve();
  EXPECT_TRUE(stored(own()).lost().empty());
  Seq gone = 0;
  for (int round = 0; round < 2; ++round) {
    const std::uint64_t bytes = store_->log_bytes(own());
    report_space(1'000'001, bytes);  // the database is over its limit, so entries must go
    const auto lists = take<ListOldest>();
    ASSERT_EQ(lists.size(), 1u);
    ASSERT_TRUE(step(OldestListed{lists[0].token, store_->oldest(lists[0].log, 12'000)}).ok());
    pass(5ms);
    const auto writes = take<Write>();
    ASSERT_EQ(writes.size(), 1u);
    ASSERT_FALSE(writes[0].releases.empty());
    gone = writes[0].releases.back().interval.last;
    // The transaction that deletes the entries also records them as lost, except for those that a
    // gateway had acknowledged.
    const auto ranges = declared(writes);
    ASSERT_EQ(ranges.size(), 1u);
    EXPECT_EQ(ranges[0].first, 3u);
    EXPECT_EQ(ranges[0].last, gone);
    EXPECT_EQ(ranges[0].readings, gone - 2);
    finish(writes[0]);
    report_space(900'000, store_->log_bytes(own()));
    serve();
    EXPECT_EQ(stored(own()).lost().intervals(), (std::vector<Interval>{{3, gone}}));
    EXPECT_EQ(stored(own()).held().first(), gone + 1);
  }
  EXPECT_EQ(replica_->stats().lost_entries.at("drop_oldest"), gone - 2);
  EXPECT_EQ(status(own()).lost_entries, gone - 2);
  EXPECT_EQ(take<Notice>().size(), 2u);
  acknowledge(gateway_, own(), stored(own()).head());
  EXPECT_EQ(status(own()).lost_readings, gone - 2);
}

TEST_F(OriginTest, AckedEntriesGoFirstWithinALog) {
  start_bounded();
  for (int i = 0; i < 9; ++i) store_entry(4000);
  acknowledge(gateway_, own(), 6, set_of(1, 3));
  report_space(1'000'001, store_->log_bytes(own()));
  serve();
  EXPECT_EQ(stored(own()).held().intervals(), (std::vector<Interval>{{1, 3}, {7, 10}}));
  EXPECT_TRUE(stored(own()).lost().empty());
}

// The largest log has no acknowledged entries to delete, but a smaller log has some.
TEST_F(OriginTest, AckedEntriesGoFirstAmongTracks) {
  ReplicaOptions options = agent_options();
  options.origin.storage_bytes_max = 1'000'000;
  TrackPolicy other = options.origin.tracks[0];
  other.name = "other";
  other.track = track_of(other.name);
  options.origin.tracks.push_back(other);
  options.origin.stream_tracks["few"] = "other";
  start_linked(std::move(options));
  StreamSchema few = kNoise;
  few.name = "few";
  for (int i = 0; i < 4; ++i) {
    Append append{few, Rows(2), false, next_ticket()};
    append.rows.begin_row(now_.utc);
    append.rows.add_integer(i);
    append.rows.add_text("x");
    ASSERT_TRUE(step(std::move(append)).ok());
    ASSERT_TRUE(step(Flush{}).ok());
    pass(5ms);
    serve();
  }
  for (int i = 0; i < 9; ++i) store_entry(4000);
  const LogId small = own(track_of("other"));
  acknowledge(gateway_, small, 4);
  // Report a full database twice. After the first report, the agent deletes only from the larger
  // log.
  for (int look = 0; look < 2; ++look) {
    StorageUsed used{.bytes = 1'000'001, .spare = 1 << 20, .disk_free = 1ULL << 40};
    used.own = {{own(), store_->log_bytes(own())}, {small, store_->log_bytes(small)}};
    ASSERT_TRUE(step(std::move(used)).ok());
    serve();
  }
  EXPECT_TRUE(stored(small).held().empty());
  EXPECT_EQ(stored(own()).held().count(), 9u);
  EXPECT_TRUE(stored(own()).lost().empty());
}

// When other programs fill the disk, the agent deletes acked entries. Unacked entries may use a
// part of the free-space reserve.
TEST_F(OriginTest, OtherProgramsOnAFullDiskCostOnlyAckedEntries) {
  constexpr std::uint64_t kReserve = 16 << 20;
  ReplicaOptions options = agent_options();
  options.origin.disk_free_min = kReserve;
  start_linked(std::move(options));
  for (int i = 0; i < 100; ++i) store_entry(4000);
  acknowledge(gateway_, own(), 20);
  const auto report = [&](std::uint64_t free) {
    StorageUsed used{.bytes = 600'000, .disk_free = free};
    used.own[own()] = store_->log_bytes(own());
    ASSERT_TRUE(step(std::move(used)).ok());
    serve();
  };
  report(kReserve - 5'000'000);
  EXPECT_EQ(stored(own()).held(), set_of(21, 101));  // the agent deleted only acknowledged entries
  report(kReserve - 5'000'000);
  EXPECT_EQ(stored(own()).held(), set_of(21, 101));
  EXPECT_TRUE(stored(own()).lost().empty());
  // With only an eighth of the reserved disk space left, the agent also drops unacknowledged
  // entries.
  report(kReserve / 8);
  EXPECT_GT(stored(own()).lost().count(), 8u);
  EXPECT_LT(stored(own()).lost().count(), 40u);
}

// A disk usage report does not yet reflect a pending deletion. The agent must not react to that
// report by deleting more entries.
TEST_F(OriginTest, EntriesThatAreBeingDeletedCountAsDeleted) {
  start_bounded();
  for (int i = 0; i < 9; ++i) store_entry(4000);
  acknowledge(gateway_, own(), 5);
  const std::uint64_t before = store_->log_bytes(own());
  report_space(1'000'001, before);
  const auto lists = take<ListOldest>();
  ASSERT_EQ(lists.size(), 1u);
  ASSERT_TRUE(step(OldestListed{lists[0].token, store_->oldest(own(), 12'000)}).ok());
  report_space(1'000'001, before);  // the deletion is still queued
  pass(5ms);
  const auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  EXPECT_FALSE(writes[0].releases.empty());
  report_space(1'000'001, before);  // the deletion is being written
  EXPECT_TRUE(take<ListOldest>().empty());
  finish(writes[0]);
  EXPECT_EQ(status(own()).lost_entries, 0u);
  report_space(1'000'001, before);  // the deletion is done, but the database is still too large
  EXPECT_EQ(take<ListOldest>().size(), 1u);
}

// A write that fails on a full disk may contain deletions as well as new entries. The agent must
// then commit the deletions first, to make room.
TEST_F(OriginTest, DeletionsGoBeforeAWriteToAFullDisk) {
  start_bounded();
  for (int i = 0; i < 100; ++i) store_entry(4000);
  append_entry(4000);
  const auto first = take<Write>();
  ASSERT_EQ(first.size(), 1u);
  report_space(1'200'000, store_->log_bytes(own()));
  for (const ListOldest& list : take<ListOldest>()) answer(list);
  ASSERT_TRUE(append(1, 4000).ok());
  ASSERT_TRUE(step(Flush{}).ok());
  finish(first[0]);
  bool relief = false;
  for (int tries = 0; tries < 10 && !relief; ++tries) {
    pass(10s);
    for (const Write& write : take<Write>()) {
      const bool data =
          std::any_of(write.segments.begin(), write.segments.end(),
                      [](const auto& s) { return s.info.log.track != kControlTrack; });
      relief = relief || (!data && !write.releases.empty());
      data ? fail(write, Errc::storage_full) : finish(write);
    }
    for (const ListOldest& list : take<ListOldest>()) answer(list);
  }
  EXPECT_TRUE(relief);
}

TEST_F(OriginTest, RefuseNewDeletesNothing) {
  start_bounded(Overflow::refuse_new);
  for (int i = 0; i < 4; ++i) store_entry(4000);
  ASSERT_TRUE(step(Retire{store_->oldest(own(), 1).value()}).ok());
  pass(5ms);
  serve();
  report_space(1'000'001, store_->log_bytes(own()));
  serve();
  EXPECT_EQ(append().error().code, Errc::storage_full);
  EXPECT_EQ(stored(own()).held().intervals(), (std::vector<Interval>{{2, 5}}));
  EXPECT_EQ(status(own()).lost_entries, 0u);

  // Once a gateway acknowledges more entries, the agent can delete them to free space.
  acknowledge(gateway_, own(), 5);
  report_space(1'000'001, store_->log_bytes(own()));
  serve();
  EXPECT_LT(stored(own()).held().count(), 4u);
  EXPECT_EQ(status(own()).lost_entries, 0u);
  report_space(900'000, store_->log_bytes(own()));
  serve();
  EXPECT_TRUE(append().ok());
}

TEST_F(OriginTest, OtherTracksGoOnWhileOneRefusesReadings) {
  ReplicaOptions options = agent_options();
  TrackPolicy small = options.origin.tracks[0];
  small.name = "small";
  small.track = track_of(small.name);
  small.bytes_max = 10'000;
  small.overflow = Overflow::refuse_new;
  options.origin.tracks.push_back(small);
  options.origin.stream_tracks["alarms"] = "small";
  start_linked(std::move(options));
  StreamSchema alarms = kNoise;
  alarms.name = "alarms";
  const auto alarm = [&] {
    Append append{alarms, Rows(2), false, next_ticket()};
    append.rows.begin_row(now_.utc);
    append.rows.add_integer(1);
    append.rows.add_text("fire");
    return step(std::move(append));
  };
  ASSERT_TRUE(alarm().ok());
  ASSERT_TRUE(step(Flush{}).ok());
  serve();
  StorageUsed used{20'000, 1ULL << 40, {}};
  used.own[own(small.track)] = 10'001;
  ASSERT_TRUE(step(used).ok());
  serve();
  EXPECT_EQ(alarm().error().code, Errc::storage_full);
  EXPECT_TRUE(append().ok());
  used.own[own(small.track)] = 9'000;
  ASSERT_TRUE(step(used).ok());
  serve();
  EXPECT_TRUE(alarm().ok());
}

// The entries' timestamps (a hybrid logical clock) never go back, even after a jump of the wall
// clock or a restart.
TEST_F(OriginTest, TheHybridClockOnlyGrows) {
  start_linked();
  Hlc last{};
  const auto next = [&] {
    append_entry();
    const auto writes = take<Write>();
    ASSERT_EQ(writes.size(), 1u);
    for (const SegmentRecord& segment : writes[0].segments) {
      if (segment.info.log != own()) continue;
      EXPECT_GT(segment.info.hlc_last, last);
      last = segment.info.hlc_last;
    }
    finish(writes[0]);
    outputs_.clear();
  };
  const UtcMicros start_utc = now_.utc;
  for (const UtcMicros utc : {start_utc, start_utc - 3'600'000'000, UtcMicros{0}, UtcMicros{-5},
                              start_utc + 7'200'000'000, start_utc}) {
    now_.utc = utc;
    next();
  }
  EXPECT_EQ(last.millis(), static_cast<std::uint64_t>(start_utc / 1000) + 7'200'000);
  now_.utc = 0;
  start(agent_options());
  next();
}

// No single log reaches its flush threshold, but all logs together fill the append buffer.
TEST_F(OriginTest, SeveralTracksShareTheBuffer) {
  ReplicaOptions options = agent_options();
  options.origin.tracks = {{.name = "samples"}, {.name = "slow", .track = track_of("slow")}};
  options.origin.stream_tracks["other"] = "slow";
  for (TrackPolicy& track : options.origin.tracks) track.flush_interval = 1h;
  start(options);
  serve();
  bool waited = false;
  for (int n = 0; n < 100; ++n) {
    const StreamSchema schema{n % 2 == 0 ? "air" : "other", {{"note", FieldType::text, "", 0}}};
    Append append{schema, Rows(1), false, next_ticket()};
    append.rows.begin_row(now_.utc);
    append.rows.add_text(std::string(2000, 'x'));
    Result<void> taken = step(append);
    if (!taken.ok()) {
      ASSERT_EQ(taken.error().code, Errc::backpressure);
      waited = true;
      pass(10ms);
      serve();
      taken = step(append);
    }
    ASSERT_TRUE(taken.ok()) << n;
  }
  EXPECT_TRUE(waited);
}

TEST_F(OriginTest, AnEmptyAppendThatDefinesAStreamWaitsForTheDisk) {
  start_linked();
  (void)take<Durable>();
  ASSERT_TRUE(step(Append{{"other", kNoise.fields}, Rows(2), false, next_ticket()}).ok());
  pass(1s);
  EXPECT_TRUE(take<Durable>().empty());
  for (const Write& write : take<Write>()) finish(write);
  EXPECT_EQ(take<Durable>().size(), 1u);
}

TEST_F(OriginTest, AnEmptyAppendIsDurableAtOnce) {
  start_linked();
  (void)take<Durable>();
  ASSERT_TRUE(append(0).ok());
  const auto durable = take<Durable>();
  ASSERT_EQ(durable.size(), 1u);
  EXPECT_EQ(durable[0].ticket + 1, next_ticket());
}

// A gateway that lost its database retracts its acknowledgements.
TEST_F(OriginTest, AGatewayCanTakeBackItsAck) {
  start_linked();
  store_entry();
  store_entry();
  acknowledge(gateway_, own(), 3);
  store_entry();
  EXPECT_EQ(stored(own()).acked(), set_of(1, 3));
  acknowledge(gateway_, own(), 4, set_of(1, 2));
  store_entry();
  EXPECT_EQ(stored(own()).acked(), set_of(3, 4));
}

// A gateway that lost its database accepts a log again only when it gets a signed segment of that
// log. So the agent sends one segment of each log.
TEST_F(OriginTest, AGatewayThatLostItsDatabaseSeesEveryLog) {
  start_linked();
  store_entry();
  arrive(gateway_, own(), 2);
  arrive(gateway_, own(kControlTrack), 2);
  (void)sent<Segments>();
  Vector empty;
  empty.whole = true;
  hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(empty));
  serve();
  std::set<LogId> seen;
  for (const Segments& message : sent<Segments>()) {
    for (const auto& segment : message.segments) seen.insert(parse_segment(*segment)->log);
  }
  EXPECT_EQ(seen, (std::set<LogId>{own(), own(kControlTrack)}));
  // The agent must not answer the gateway's version vector with its own. A gateway with a full disk
  // would report the logs as missing again, and the two would loop for ever.
  pass(10s);
  EXPECT_EQ(sent<Vector>().size(), 0u);
}

// The bus loses the only segment of a new log, and a Vector cannot introduce that log.
TEST_F(OriginTest, PushesTheFirstSegmentOfALogAgainIfTheGatewayLacksIt) {
  start(agent_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  greet(gateway_, Role::gateway);
  store_entry();
  const auto pushed_after = [&](Duration time) {
    pass(time);
    (void)sent<Segments>();
    hear(TopicClass::inbox, gateway_.node(), gateway_.vector({item(own(kControlTrack), 2)}));
    serve();
    return carried(sent<Segments>());
  };
  const std::vector<std::pair<Track, Interval>> first{{kSamplesTrack, {1, 1}}};
  EXPECT_TRUE(pushed_after(1s).empty()) << "the segment may still be on its way";
  EXPECT_EQ(pushed_after(2s), first);
  EXPECT_TRUE(pushed_after(10s).empty()) << "the gateway may have no room for the log";
  EXPECT_EQ(pushed_after(30s), first);
  EXPECT_TRUE(pushed_after(40s).empty()) << "the wait doubles";
}

// The broker may redeliver an outdated acknowledgement.
TEST_F(OriginTest, AReplayedAckDoesNotCount) {
  start_linked();
  store_entry();
  store_entry();
  arrive(gateway_, own(), 3);
  const Bytes former = gateway_.ack(replica_->self(), nonce_, {item(own(), 3)});
  const Bytes later = gateway_.ack(replica_->self(), nonce_, {item(own(), 3, set_of(1, 2))});
  const auto acked_after = [&](const Bytes& ack) {
    hear(TopicClass::inbox, gateway_.node(), ack);
    store_entry();
    return stored(own()).acked();
  };
  EXPECT_EQ(acked_after(former), set_of(1, 3));
  EXPECT_EQ(acked_after(later), set_of(3, 3));
  EXPECT_EQ(acked_after(former), set_of(3, 3));
  // An attacker cannot replay an acknowledgement with a higher message counter, because the
  // signature covers the counter.
  Envelope envelope = decode_envelope(former).value();
  envelope.counter += 1000;
  EXPECT_EQ(acked_after(encode_envelope(envelope)), set_of(3, 3));
  EXPECT_EQ(refusals(), 1u);
  gateway_.nonce = Nonce{gateway_.nonce.value + 1};
  EXPECT_EQ(acked_after(gateway_.ack(replica_->self(), nonce_, {item(own(), 3)})), set_of(3, 3));
  greet(gateway_, Role::gateway);
  EXPECT_EQ(acked_after(gateway_.ack(replica_->self(), nonce_, {item(own(), 3)})), set_of(1, 3));
}

// A gateway's version vector lets the agent send more. It is unsigned, so it does not mark entries
// as acknowledged.
TEST_F(OriginTest, AVectorIsNoAck) {
  start_linked();
  for (int i = 0; i < 3; ++i) store_entry();
  arrive(gateway_, own(), 4);
  store_entry();
  EXPECT_EQ(stored(own()).acked(), set_of(1, 1));
  Ack forged{replica_->self(), nonce_, {item(own(), 4)}, {}};
  hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(forged));
  EXPECT_EQ(refusals(), 1u);
  hear(TopicClass::inbox, gateway_.node(),
       gateway_.ack(replica_->self(), Nonce{nonce_.value + 1}, {item(own(), 4)}));
  store_entry();
  EXPECT_EQ(stored(own()).acked(), set_of(1, 1));
}

TEST_F(OriginTest, AsksForAMissingAck) {
  start_linked();
  store_entry();
  arrive(gateway_, own(), 2);
  arrive(gateway_, own(kControlTrack), 2);
  const auto asked = [&] {
    std::size_t n = 0;
    for (const Send& send : take<Send>())
      n += send.topic == TopicClass::inbox && send.target == gateway_.node() ? 1U : 0U;
    return n;
  };
  (void)asked();
  pass(31s);
  EXPECT_EQ(asked(), 1u);
  acknowledge(gateway_, own(), 2);
  acknowledge(gateway_, own(kControlTrack), 2);
  pass(10min);
  EXPECT_EQ(asked(), 0u);
}

TEST_F(OriginTest, ThePolicyMayNeedSeveralAcks) {
  Peer second(Role::gateway), third(Role::gateway), stranger(Role::gateway);
  ReplicaOptions options = agent_options();
  options.uplink.archive = {{gateway_.node(), second.node(), third.node()}, 2};
  start_linked(std::move(options));
  for (Peer* peer : {&second, &third, &stranger}) greet(*peer, Role::gateway);
  for (int i = 0; i < 5; ++i) store_entry();
  const auto acked = [&] {
    store_entry();
    return stored(own()).acked();
  };
  acknowledge(gateway_, own(), 4);
  acknowledge(stranger, own(), 6);
  EXPECT_EQ(acked(), IntervalSet{});
  acknowledge(third, own(), 6, set_of(2, 2));
  IntervalSet both = set_of(1, 1);
  both.insert({3, 4});
  EXPECT_EQ(acked(), both);
  acknowledge(gateway_, own(), 6, set_of(1, 3));  // the gateway lost its database
  EXPECT_EQ(acked(), set_of(4, 6));
}

// The agent's database is an old backup, so its new entries may conflict with the gateway's.
TEST_F(OriginTest, AGatewayWithLaterEntriesAcksNothing) {
  start_linked();
  store_entry();
  acknowledge(gateway_, own(), 9);
  store_entry();
  EXPECT_EQ(stored(own()).acked(), set_of(1, 1));
  // The gateway claims entries that the agent lacks, so the agent requests them as proof.
  hear(TopicClass::inbox, gateway_.node(), gateway_.vector({item(own(), 9)}));
  EXPECT_EQ(sent<Fetch>().size(), 1u);
}

// The agent reports a late flush once, without waiting for the stalled write to finish.
TEST_F(OriginTest, ALateFlushIsReported) {
  start_linked();
  append_entry();
  const auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  const auto told = [&] {
    const auto notices = take<Notice>();
    return std::ranges::count(notices, Notice::Kind::flush_late, &Notice::kind);
  };
  pass(900ms);
  EXPECT_EQ(told(), 0);
  pass(5s);
  EXPECT_EQ(told(), 1);
  finish(writes[0]);
  EXPECT_EQ(replica_->stats().flushes_late, 1u);
  EXPECT_GE(replica_->stats().flush_late_max, 5s);
}

// Time that a reading spends waiting for buffer space counts towards the flush interval.
TEST_F(OriginTest, TheFlushIntervalBeginsWhenAReadingArrives) {
  ReplicaOptions options = agent_options();
  options.origin.tracks[0].flush_interval = 1s;
  start_linked(std::move(options));
  Append waited{kNoise, Rows(2), false, next_ticket(), now_.mono};
  waited.rows.begin_row(now_.utc);
  waited.rows.add_integer(1);
  waited.rows.add_text("x");
  pass(900ms);
  (void)take<Write>();
  ASSERT_TRUE(step(std::move(waited)).ok());
  EXPECT_TRUE(take<Write>().empty());
  pass(100ms);
  EXPECT_EQ(take<Write>().size(), 1u);
}

TEST_F(OriginTest, ATravellingAgentNeedsOnlyTheAckOfItsPresentGateway) {
  start_linked();
  for (int n = 0; n < 20; ++n) {
    Peer former(Role::gateway);
    greet(former, Role::gateway);
    acknowledge(former, own(), 1);
    hear(TopicClass::gate, former.node(), former.hello(NodeState::down));
  }
  store_entry();
  Peer present(Role::gateway);
  greet(present, Role::gateway);
  acknowledge(present, own(), 2);
  store_entry();
  EXPECT_EQ(stored(own()).acked(), set_of(1, 2));
}

TEST_F(OriginTest, FullEntriesOfTaggedReadingsWaitForMoreUntilAFlush) {
  start_linked();
  const auto append_full_entry = [&] {
    Append append{{"air", {{"room", FieldType::tag}, {"t"}}}, Rows(2), false, next_ticket()};
    for (int i = 0; i < 1000; ++i) {
      append.rows.begin_row(now_.utc);
      append.rows.add_text("room " + std::to_string(i));
      append.rows.add_real(i);
    }
    ASSERT_TRUE(step(std::move(append)).ok());
  };
  pass(1s);
  append_full_entry();
  serve();
  for (int i = 0; i < 8; ++i) append_full_entry();
  pass(5ms);
  EXPECT_TRUE(take<Write>().empty());
  ASSERT_TRUE(step(Flush{}).ok());
  const auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  ASSERT_EQ(writes[0].segments.size(), 1u);
  EXPECT_EQ(writes[0].segments[0].info.readings, 8000u);
  finish(writes[0]);
  append_full_entry();
  EXPECT_TRUE(take<Write>().empty());
  pass(25ms);
  EXPECT_EQ(take<Write>().size(), 1u);
}

}  // namespace
}  // namespace dunlin::replication
