// check: medium -- CopierTest.ANewGateway* CopierTest.ACopyBringsBackADefinition*
#include "gateway/history/copier.h"

#include <gmock/gmock.h>

#include "common/core/codec/entry_codec.h"
#include "common/query/query.h"
#include "common/series/warnings/read_set.h"
#include "tests/support/compaction.h"
#include "tests/support/vectors/golden.h"
#include "tests/support/warnings.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway::history {
namespace {

using testing::HasSubstr;

void must(const auto& result) {
  EXPECT_TRUE(result.ok()) << result.error().message();
}

// A gateway without a replica.
struct CopyingGateway {
  explicit CopyingGateway(std::uint8_t number)
      : id{{number}},
        store(*storage::LogStore::open(
            {.path = folder.file("log.db"), .fresh_epoch = Epoch{1}, .history = true}, id,
            *security::make_mbedtls_verifier(), nullptr)),
        compactor(*test::open_compactor(store)),
        copier(number) {}

  void run(const std::function<Result<void>(Job&)>& work) {
    must(compactor.with_job(utc_now() + ahead.count(), work));
  }
  void compact() { must(compactor.compact_all(utc_now())); }
  // Returns one text, followed by the warnings.
  std::string ask(
      const std::string& sql = "SELECT count(*) || ' ' || total(n) FROM stream_air") const {
    Result<query::Reader> reader = query::Reader::open(store.options().path);
    const Result<query::Table> table = reader->query(sql);
    if (!table.ok()) return table.error().message();
    std::string out = std::get<std::string>(table->rows.at(0).at(0));
    for (const std::string& warning : test::texts_of(reader->read_set().warnings()))
      out += " " + warning;
    return out;
  }
  std::string hours() const {
    return ask("SELECT total(count) || ' ' || total(max) FROM series('air', 'n', '1h')");
  }
  std::string problems() const {
    std::string codes;
    for (const Problem& each : copier.problems()) codes += each.code;
    return codes;
  }
  // Destroys the oldest chunk of a series, and notices that.
  void damage(std::int64_t series) {
    run([series](Job& job) -> Result<void> {
      const SeriesInfo info = **job.history.series(series);
      const ChunkInfo chunk = job.history.chunks(info)->at(0);
      job.write([&](History& to) {
        return to.db().run("UPDATE history_chunks SET record = x'00' WHERE id = ?1", chunk.id);
      });
      DUNLIN_TRY(job.commit());
      DUNLIN_TRY(job.read(info, chunk));
      return settle(job);
    });
  }
  void revoke(const Revoke& revocation) {
    Bytes bytes;
    CborWriter writer(bytes);
    encode_op(writer, revocation);
    must(store.change_history([&](storage::Connection& db) {
      return db.run("REPLACE INTO revocations VALUES(?1, ?2, ?3)", revocation.node.bytes, utc_now(),
                    bytes);
    }));
  }

  test::TempDir folder;
  NodeId id;
  storage::LogStore store;
  Compactor compactor;
  Copier copier;
  Duration ahead{};  // of the real clock
  bool up = true, manages = true;
  std::vector<PeerMessage> inbox;
};

class CopierTest : public testing::Test {
 protected:
  static constexpr Seq kEntries = 48;
  static constexpr UtcMicros kFirstHour = 472'224 * series::kHourMicros;

  // Each entry has an hour of two rooms, in 8 kB.
  CopierTest() : origin_(device_.store, 7) {
    origin_.define(1, 1,
                   {"air",
                    {{"n", FieldType::int64, "", 0},
                     {"noise", FieldType::int64, "", 0},
                     {"room", FieldType::tag, "", 0}}});
    write(1);
    replicate(old_, {1, kEntries});
    whole_ = old_.ask();
    hours_ = old_.hours();
  }
  void write(std::int64_t first) {
    for (std::int64_t hour = first - 1; hour < std::int64_t{kEntries}; ++hour) {
      Samples samples{1, {}, kFirstHour + hour * series::kHourMicros, Rows(3)};
      for (std::int64_t row = 0; row < 1000; ++row) {
        samples.rows.begin_row(samples.base + row * 3'000'000);
        samples.rows.add_integer(hour * 1000 + row);
        samples.rows.add_integer(static_cast<std::int64_t>(random_.next()));
        samples.rows.add_text(row % 2 == 0 ? "hall" : "attic");
      }
      origin_.append({samples});
      origin_.flush();
    }
  }
  // Brings the definitions and some signed entries.
  void replicate(CopyingGateway& to, Interval entries) {
    Changes changes;
    for (const auto& [log, wanted] :
         {std::pair(log().control(), Interval{1, last_control_}), std::pair(log(), entries)}) {
      const auto stored = device_.store.read(log, wanted, 1 << 30);
      for (const StoredSegment& each : *stored) {
        DecodedSegment decoded = *decode_segment(*parse_segment(each.bytes));
        if (log.track != kControlTrack) decoded.entries.clear();
        changes.segments.push_back(
            {decoded.info, std::make_shared<const Bytes>(each.bytes), decoded.entries});
      }
    }
    must(to.store.commit(changes));
  }
  void join() {
    old_.compact();
    ASSERT_TRUE(released(old_).contains(Interval{1, 25}));
    replicate(new_, {kEntries - 2, kEntries});
  }
  void pass(int left = 30) {
    for (; left > 0; --left) {
      now_ += std::chrono::seconds(1);
      step(old_, new_);
      step(new_, old_);
    }
  }
  void step(CopyingGateway& self, CopyingGateway& other) {
    const std::vector<PeerMessage> received = std::exchange(self.inbox, {});
    if (!self.up) return;
    self.copier.set_peers({{other.id, "other", other.up}});
    self.run([&](Job& job) -> Result<void> {
      DUNLIN_ASSIGN(const auto sent, self.copier.step(job, now_, received));
      for (const PeerMessage& each : sent) {
        EXPECT_LT(each.body.size(), kMessageBytesMax - 2048);
        CopyMessage message = *decode_copy_message(each.body);
        if (auto* const page = std::get_if<RecordPage>(&message.body)) {
          pages_ += 1;
          for (RecordPage::Chunk& chunk : page->chunks) forge_(chunk.record);
        }
        for (auto copies = lossy_ ? random_.below(3) : 1; copies > 0; --copies)
          other.inbox.push_back({self.id, encode_copy_message(message), self.manages});
      }
      return {};
    });
  }
  void pass_pages(int count) {
    pages_ = 0;
    for (int i = 0; i < 300 && pages_ < count; ++i) pass(1);
    ASSERT_GE(pages_, count);
  }
  void restart(CopyingGateway& gateway) { gateway.copier = Copier(random_.next()); }
  LogId log() const { return origin_.log(); }
  IntervalSet released(CopyingGateway& gateway) const {
    return gateway.store.state(log())->released();
  }
  static UtcMicros end_of_hour(int hour) { return kFirstHour + hour * series::kHourMicros - 1; }

  CopyingGateway device_{9}, old_{1}, new_{2};
  storage::fleet::Origin origin_;
  Random random_{1};
  Instant now_{};
  std::string whole_, hours_;
  Seq last_control_ = 2;
  bool lossy_ = false;
  int pages_ = 0;
  std::function<void(ChunkRecord&)> forge_ = [](ChunkRecord&) {};
};

TEST_F(CopierTest, ACopyBringsBackADefinitionThatWasLeftOutAsUnused) {
  const std::uint64_t last = origin_.define_beyond_quota(2) + 1;
  origin_.define(last, 1, {"soil", {{"n", FieldType::int64, "", 0}}});
  last_control_ = last + 1;
  origin_.append({storage::fleet::integers(last, {{kFirstHour, {7}}})});
  origin_.flush();
  write(1);
  constexpr Seq kLast = 2 * kEntries + 1;
  replicate(old_, {kEntries + 1, kEntries + 1});
  old_.compact();
  replicate(old_, {kEntries + 2, kLast});
  replicate(new_, {kLast, kLast});
  for (CopyingGateway* const each : {&old_, &new_}) each->compact();
  ASSERT_TRUE(released(old_).contains(kEntries + 1));
  pass(60);
  EXPECT_THAT(new_.ask("SELECT n || ';' FROM stream_soil"), testing::StartsWith("7;"));
}

TEST_F(CopierTest, TruncationWaitsForPeersAndSinks) {
  const Options with_peers{.may_truncate = std::bind_front(&Copier::may_truncate, &old_.copier)};
  replicate(new_, {1, 10});
  pass(3);
  must(test::compact_all(old_.store, with_peers));
  EXPECT_EQ(released(old_), to_set({1, 10}));
  must(test::compact_all(old_.store,
                         {.may_expire = [](auto&, auto& each) { return each.last <= 12; }}));
  EXPECT_EQ(released(old_), to_set({1, 12}));
  for (int day = 0; day < 10; ++day) must(old_.store.pass(std::chrono::hours(24), {}));
  must(test::compact_all(old_.store, with_peers));
  EXPECT_GT(released(old_).count(), 25U) << "the wait ends after a week";
  EXPECT_EQ(old_.ask(), whole_);
}

TEST_F(CopierTest, APeerHoldsAtMostAnEighthOfTheRoom) {
  must(test::compact_all(
      old_.store, {.bytes_max = 1'600'000, .may_truncate = [](auto&&...) { return false; }}));
  EXPECT_THAT(old_.store.log_bytes(log()),
              testing::AllOf(testing::Le(200'000U), testing::Gt(150'000U)));
}

TEST_F(CopierTest, RemovedReadingsLeaveTheLogAlsoAfterARestart) {
  const Options held{.may_truncate = [](auto&&...) { return false; }};
  must(test::compact_all(old_.store, held));
  old_.run([this](Job& job) {
    job.removed[log().node] = kAllTimes;
    job.write([](History&) { return Result<void>(); });
    return job.commit();
  });
  must(test::compact_all(old_.store, held));
  EXPECT_EQ(released(old_), to_set({1, kEntries - 1})) << "the head proves the log's end";
  write(kEntries);
  replicate(old_, {kEntries + 1, kEntries + 1});
  must(test::compact_all(old_.store, held));
  EXPECT_EQ(released(old_), to_set({1, kEntries}));
}

TEST_F(CopierTest, ANewGatewayIsRightOrWarnsDespiteLostMessagesAndKills) {
  join();
  pass(3);
  lossy_ = true;
  for (int pages = 1; pages <= 4; ++pages) {
    pass_pages(pages);
    restart(pages % 2 == 0 ? new_ : old_);
    EXPECT_THAT(new_.ask(), testing::AnyOf(whole_, HasSubstr("lacks readings")));
    new_.compact();
  }
  pass(600);
  EXPECT_EQ(new_.ask(), whole_);
  EXPECT_TRUE(new_.store.state(log())->missing().empty());
  lossy_ = false;
  pass(40);
  EXPECT_EQ(new_.problems(), "");
}

TEST_F(CopierTest, SignedEntriesThatOvertakeACopyCountOnce) {
  join();
  pass_pages(1);
  replicate(new_, {5, 20});
  new_.compact();
  pass();
  EXPECT_EQ(new_.ask(), whole_);
}

TEST_F(CopierTest, SignedEntriesCompleteAnAbandonedCopy) {
  join();
  pass_pages(2);
  old_.up = false;
  replicate(new_, {1, kEntries});
  pass();
  EXPECT_EQ(new_.ask(), whole_);
}

TEST_F(CopierTest, TheSenderMayRollUpDuringACopy) {
  join();
  pass_pages(1);
  must(test::roll_up_until(old_.store, end_of_hour(30)));
  pass();
  EXPECT_EQ(new_.hours(), hours_);
}

TEST_F(CopierTest, RollupsFillOnlyTheHoursThatARestoredGatewayLacks) {
  replicate(new_, {1, 3});
  must(test::roll_up_until(new_.store, end_of_hour(2)));
  must(test::roll_up_until(old_.store));
  join();
  pass();
  EXPECT_EQ(new_.hours(), hours_);
  EXPECT_THAT(new_.ask(),
              testing::AllOf(testing::StartsWith("4000 "), HasSubstr("Retention has deleted")));
  new_.compact();
  new_.revoke({old_.id, {}});
  pass();
  EXPECT_THAT(new_.hours(), testing::StartsWith("6000.0 "));
}

TEST_F(CopierTest, ARollupFillsAnHourThatIsHeldInPart) {
  write(kEntries);  // the last hour gets a second entry
  replicate(old_, {kEntries + 1, kEntries + 1});
  must(test::roll_up_until(old_.store));
  replicate(new_, {kEntries - 1, kEntries - 1});
  replicate(new_, {kEntries + 1, kEntries + 1});
  pass(60);
  EXPECT_THAT(new_.hours() + new_.problems(),
              testing::AllOf(old_.hours(), testing::StartsWith("49000.0 ")));
  EXPECT_THAT(new_.ask(), testing::StartsWith("1000 ")) << "the whole hour before stays raw";
  pages_ = 0;
  pass(100);
  EXPECT_EQ(pages_, 0);
  new_.revoke({old_.id, {}});
  pass();
  EXPECT_THAT(new_.hours(),
              testing::AllOf(testing::StartsWith("1000.0 "), HasSubstr("lacks readings")));
}

TEST_F(CopierTest, ARollupReplacesOurRollupOfAPartOfItsHour) {
  write(kEntries);
  replicate(old_, {kEntries + 1, kEntries + 1});
  replicate(new_, {kEntries - 1, kEntries - 1});
  replicate(new_, {kEntries + 1, kEntries + 1});
  must(test::roll_up_until(old_.store));
  must(test::roll_up_until(new_.store));
  pass(60);
  EXPECT_THAT(new_.hours() + new_.problems(),
              testing::AllOf(old_.hours(), testing::StartsWith("49000.0 ")));
}

TEST_F(CopierTest, RollupsThatOverlapInPartNeverCountTwice) {
  replicate(new_, {1, 7});
  must(test::roll_up_until(new_.store));
  must(test::roll_up_until(old_.store, end_of_hour(5)));
  join();
  pass(60);
  EXPECT_EQ(new_.hours(), hours_);
  new_.run([this](Job& job) {
    job.add(
        Gap{.series = {log().node, "air", ""}, .times = kAllTimes, .reason = Gap::Reason::damaged});
    return job.commit();
  });
  pass(100);
  EXPECT_THAT(new_.hours(), testing::AllOf(testing::StartsWith(hours_), HasSubstr("Damage")));
}

TEST_F(CopierTest, FollowersLearnOfACopy) {
  join();
  series::Follower follower = *series::Follower::open(new_.store.options().path);
  must(follower.poll());
  pass();
  EXPECT_EQ(follower.poll()->size(), 1U);
}

TEST_F(CopierTest, CopiesKeepTheirAge) {
  join();
  must(old_.store.pass(std::chrono::seconds(1000), {}));
  pass();
  EXPECT_EQ(new_.ask("SELECT '' || min(arrived) FROM history_ranges"), "-1000000000");
}

TEST_F(CopierTest, WithoutAManagingPeerAnswersNameTheLackForEver) {
  old_.manages = false;
  join();
  pass();
  old_.up = false;
  restart(new_);
  pass();
  EXPECT_THAT(new_.ask(),
              testing::AllOf(testing::StartsWith("3000 "), HasSubstr("lacks readings")));
  EXPECT_EQ(new_.problems(), "gateway_missing");
  EXPECT_EQ(new_.store.state(log())->missing(), to_set({1, kEntries - 3}));

  for (const int days : {6, 8}) {
    new_.ahead = std::chrono::days(days);
    restart(new_);
    pass();
    ASSERT_EQ(new_.problems(), "gateway_missing");
    EXPECT_EQ(new_.copier.problems()[0].severity == Problem::Severity::notice, days == 8);
    EXPECT_THAT(new_.ask(), HasSubstr("lacks readings"));
  }
}

TEST_F(CopierTest, ALogThatNeverArrivesIsMissing) {
  pass(60);
  EXPECT_EQ(new_.problems(), "gateway_missing");
  replicate(new_, {1, kEntries});
  pass();
  EXPECT_EQ(new_.ask() + new_.problems(), whole_);
}

TEST_F(CopierTest, GatewaysHealEachOtherAndKeepWhatBothLack) {
  replicate(new_, {1, kEntries});
  old_.compact();
  new_.compact();
  old_.damage(1);
  new_.damage(2);
  EXPECT_THAT(old_.ask(), HasSubstr("Damage"));
  pass(100);
  EXPECT_EQ(new_.ask(), whole_);
  // Salvage may know only the node.
  new_.run([this](Job& job) {
    job.add(Gap{.series = {log().node, "", ""},
                .times = kAllTimes,
                .reason = Gap::Reason::damaged,
                .readings = 1});
    return job.commit();
  });
  pass(100);
  EXPECT_EQ(old_.ask(), whole_);
  EXPECT_EQ(new_.ask(), whole_);
  old_.damage(1);
  new_.damage(1);
  pass(100);
  EXPECT_THAT(new_.ask(), HasSubstr("Damage"));
  pages_ = 0;
  pass(100);
  EXPECT_EQ(pages_, 0);
}

TEST_F(CopierTest, HealingBringsBackNothingThatHasExpired) {
  join();
  pass();
  new_.damage(1);
  Compactor expiring = *test::open_compactor(new_.store);
  must(new_.store.pass(std::chrono::hours(1), {}));
  constexpr Duration kAge = std::chrono::seconds(1);
  expiring.set_retention({[kAge](auto&&...) { return Keep{kAge, kAge}; }, kAge});
  must(expiring.compact_all(utc_now()));
  pass();
  EXPECT_THAT(new_.ask(), testing::StartsWith("0 "));
}

TEST_F(CopierTest, ThePeersGapsTravel) {
  join();
  old_.damage(1);
  pass();
  EXPECT_THAT(new_.ask(), testing::AllOf(old_.ask(), HasSubstr("Damage")));
}

TEST_F(CopierTest, OnlyARevocationThatInvalidatesAllRemovesCopies) {
  join();
  pass();
  new_.revoke({old_.id, {{Epoch{1}, kControlTrack, 1}}});
  pass(1);
  EXPECT_EQ(new_.ask(), whole_);
  new_.revoke({old_.id, {}});
  pass();
  EXPECT_THAT(new_.ask(),
              testing::AllOf(testing::StartsWith("3000 "), HasSubstr("lacks readings")));
}

TEST_F(CopierTest, ARevocationRemovesACopyOfACopyAndKeepsItOut) {
  join();
  pass();
  CopyingGateway third(3);
  replicate(third, {kEntries - 2, kEntries});
  const auto exchange = [&] {
    for (int i = 0; i < 30; ++i, now_ += std::chrono::seconds(1)) {
      step(new_, third);
      step(third, new_);
    }
    third.compact();
  };
  exchange();
  ASSERT_EQ(third.ask(), whole_);
  third.revoke({old_.id, {}});
  exchange();
  EXPECT_THAT(third.ask(),
              testing::AllOf(testing::StartsWith("3000 "), HasSubstr("lacks readings")));
}

TEST_F(CopierTest, ARevokedLogIsCopiedWithoutAnySegment) {
  old_.compact();
  replicate(new_, {kSeqMax, kSeqMax});
  const Revoke revoke{log().node, {{Epoch{7}, kControlTrack, 2}, {Epoch{7}, kSamplesTrack, 10}}};
  old_.revoke(revoke);
  new_.revoke(revoke);
  pass();
  EXPECT_THAT(new_.ask(), testing::AllOf(old_.ask(), testing::StartsWith("10000 ")));
}

TEST_F(CopierTest, AForkBelowTheTruncationIsReported) {
  origin_.roll_back(5);
  write(6);
  replicate(new_, {1, 10});
  new_.compact();
  CopyingGateway other(3);
  origin_.roll_back(5);
  write(6);
  replicate(other, {1, 10});
  other.compact();
  replicate(other, {11, kEntries});
  other.compact();
  replicate(new_, {kEntries, kEntries});
  for (int i = 0; i < 30; ++i, now_ += std::chrono::seconds(1)) {
    step(other, new_);
    step(new_, other);
  }
  EXPECT_THAT(new_.ask(), testing::AllOf(testing::StartsWith(whole_), HasSubstr("lacks readings")));
}

TEST_F(CopierTest, RefusesChunksThatContradictTheirDescription) {
  join();
  const std::vector<std::function<void(ChunkRecord&)>> forgeries = {
      [](ChunkRecord& chunk) { chunk.times.first += 1; },
      [](ChunkRecord& chunk) { chunk.times.last -= 1; },
      [](ChunkRecord& chunk) { chunk.entries.last -= 1; },
      [](ChunkRecord& chunk) { chunk.readings += 1; },
      [](ChunkRecord& chunk) { chunk.definition += 1; },
      [](ChunkRecord& chunk) { chunk.log.epoch.value += 1; },
      [](ChunkRecord& chunk) { chunk.stream = "water"; },
      [](ChunkRecord& chunk) { chunk.tags = R"({"room":"cellar"})"; },
      [](ChunkRecord& chunk) { chunk.rollup = true; },
      [](ChunkRecord& chunk) { chunk.body.resize(100); }};
  for (const auto& each : forgeries) {
    forge_ = each;
    restart(new_);
    pass_pages(1);
    EXPECT_THAT(new_.problems(), HasSubstr("gateway_missing")) << &each - forgeries.data();
    EXPECT_THAT(new_.ask(), testing::AllOf(testing::StartsWith("3000 "), HasSubstr("lacks")));
  }
}

TEST_F(CopierTest, AFailureEndsWithTheRevocationOfThePeerOrOfTheDevice) {
  join();
  forge_ = [](ChunkRecord& chunk) { chunk.readings += 1; };
  pass_pages(1);
  ASSERT_THAT(new_.problems(), HasSubstr("gateway_missing"));
  new_.revoke({log().node, {}});
  pass(15);
  EXPECT_EQ(new_.problems(), "");
  new_.inbox = {{old_.id, {0xff}}};
  step(new_, old_);
  ASSERT_EQ(new_.problems(), "gateway_missing");
  new_.revoke({old_.id, {}});
  step(new_, old_);
  EXPECT_EQ(new_.problems(), "");
}

TEST_F(CopierTest, APeerIsNotBlamedForDefinitionsThatHaveYetToCome) {
  join();
  new_.revoke({log().node, {{Epoch{7}, kControlTrack, 3}, {Epoch{7}, kSamplesTrack, kEntries}}});
  forge_ = [](ChunkRecord& chunk) { chunk.definition += 1; };
  pass_pages(1);
  EXPECT_EQ(new_.problems(), "history_copying");
}

TEST(CopyMessages, MatchTheirVectors) {
  const LogId log{{{7}}, Epoch{5}, kSamplesTrack};
  const RecordPage page{
      3,
      to_set({1, 9}),
      {},
      {CopyCursor::kEnd, 0, 0, 4},
      {{{log, {1, 9}, {10, 20}, 2, Duration(30), 40}, {{1, Hlc::of(50, 0)}}}},
      {{{{log, 1, {}, {10, 20}, {1, 9}, 2}, "air", "{}", true, {1, 2, 3}}, false, true}},
      {{.series = {log.node, "air", "{}"}, .times = {10, 20}, .rolled_up = true}}};
  const auto stored = test::expect_golden(
      "history_messages.txt", "Messages that copy history (docs/reference/wire_format.md).",
      {{"list_logs", "asks for the first page", encode_copy_message({1, ListLogs{}})},
       {"log_list", "entries 8 and 9 are signed, and 1 to 9 are in history",
        encode_copy_message(
            {1, LogList{0, {{log, to_set({8, 9}), to_set({1, 9}), {}, {10, 20}}}}})},
       {"fetch_records", "asks for entries 1 to 7",
        encode_copy_message({3, FetchRecords{log, to_set({1, 7})}})},
       {"record_page", "a range, a chunk with a made-up body, and a gap",
        encode_copy_message({3, page})}});
  for (const auto& [name, bytes] : stored) {
    EXPECT_EQ(encode_copy_message(*decode_copy_message(bytes)), bytes);
    for (std::size_t size = 0; size < bytes.size(); ++size)
      EXPECT_FALSE(decode_copy_message(ByteView(bytes).first(size)).ok());
  }
}

TEST(CopyMessages, ProveTheirSenderItsRightAndTheirRecipient) {
  const security::Validity validity{1'700'000'000'000'000, 1'800'000'000'000'000};
  auto authority = *security::Authority::create(*security::NodeKey::generate(), "hill", validity);
  const auto key = *security::NodeKey::generate();
  const auto verifier = security::make_openssl_verifier();
  const CopyRecipient self{{{1}}, &authority.certificate(), *verifier};
  const auto sign = [&](const char* role, bool manages, const NodeId& to) {
    const auto certificate =
        authority.issue(key->public_key(), {"hill", "north", role, "one", manages}, validity);
    return *sign_copy_message({to, {1, 2, 3}}, *key, certificate->der());
  };
  Bytes good = sign("gateway", true, self.self);
  EXPECT_TRUE(verify_copy_message(good, key->node(), self)->manages);
  EXPECT_FALSE(verify_copy_message(sign("gateway", false, self.self), key->node(), self)->manages);
  EXPECT_FALSE(verify_copy_message(sign("agent", false, self.self), key->node(), self).ok());
  EXPECT_FALSE(verify_copy_message(sign("gateway", true, {{2}}), key->node(), self).ok());
  EXPECT_FALSE(verify_copy_message(good, {{2}}, self).ok());
  good[2] ^= 1;
  EXPECT_FALSE(verify_copy_message(good, key->node(), self).ok());
}

}  // namespace
}  // namespace dunlin::gateway::history
