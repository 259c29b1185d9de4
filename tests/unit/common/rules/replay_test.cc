// Compares the replay of stored readings, and a gateway's evaluation of new ones, with a plain
// reference that looks at each second.
#include "common/rules/replay.h"

#include <gtest/gtest.h>

#include <cstring>
#include <random>

#include "dunlin/database.h"
#include "gateway/rules/rule_evaluator.h"
#include "tests/support/temp_dir.h"

namespace dunlin::manage {
namespace {

class RandomRules : public testing::Test {
 protected:
  static constexpr int kSeconds = 120, kRooms = 3;
  static constexpr const char* kFields[] = {"air.t", "air.h", "door.open"};
  using Values = std::array<std::optional<int>, 3>;
  struct Formula {
    std::string text;
    std::function<bool(const Values&)> holds;
  };
  using Spans = std::vector<std::pair<UtcMicros, UtcMicros>>;  // when it fired and ended

  static UtcMicros at(int second) { return kEarliestPlausibleUtc + second * UtcMicros{1'000'000}; }
  int below(int limit) { return static_cast<int>(random_() % static_cast<unsigned>(limit)); }

  Formula formula(int depth) {
    if (depth == 0 || below(3) == 0) {
      const auto field = static_cast<std::size_t>(below(3));
      const int limit = below(10);
      const bool greater = below(2) == 0;
      return {kFields[field] + std::string(greater ? " > " : " <= ") + std::to_string(limit),
              [=](const Values& values) {
                return values[field] && (*values[field] > limit) == greater;
              }};
    }
    const Formula a = formula(depth - 1), b = formula(depth - 1), c = formula(0);
    if (below(2) == 0)
      return {"(" + a.text + " or " + b.text + " and " + c.text + ")",
              [=](const Values& v) { return a.holds(v) || (b.holds(v) && c.holds(v)); }};
    return {a.text + " and " + b.text, [=](const Values& v) { return a.holds(v) && b.holds(v); }};
  }

  // Gives each room at most one reading a second, with some of the fields of one stream.
  void store_readings(Database& database) {
    for (int second = 0; second < kSeconds; ++second) {
      for (int room = 0; room < kRooms; ++room) {
        if (below(3) != 0) continue;
        Values& values = readings_[{room, second}];
        const int kind = below(4);
        if (kind == 0 || kind == 1) values[0] = below(10);
        if (kind == 1 || kind == 2) values[1] = below(10);
        if (kind == 3) values[2] = below(10);
        StreamSchema schema{kind == 3 ? "door" : "air", {{"room", FieldType::tag}}};
        Rows rows(kind == 3 ? 2 : 3);
        rows.begin_row(at(second));
        rows.add_text(std::to_string(room));
        for (std::size_t i = kind == 3 ? 2 : 0; i < (kind == 3 ? 3U : 2U); ++i) {
          schema.fields.push_back({std::strchr(kFields[i], '.') + 1, FieldType::int64});
          if (values[i]) rows.add_integer(*values[i]);
          if (!values[i]) rows.add_missing();
        }
        ASSERT_TRUE(database.append(schema, std::move(rows)).ok());
      }
    }
    ASSERT_TRUE(database.flush(std::chrono::minutes(1)).ok());
  }

  Spans expected(int room, const Formula& fires, int hold, const Formula* until) const {
    Spans spans;
    Values newest;
    int met_for = 0;
    bool firing = false;
    for (int second = 0; second <= kSeconds; ++second) {
      const auto reading = readings_.find({room, second});
      for (std::size_t i = 0; i < 3 && reading != readings_.end(); ++i) {
        if (reading->second[i]) newest[i] = reading->second[i];
      }
      met_for = fires.holds(newest) ? met_for + 1 : 0;
      const bool ends = met_for == 0 && (until == nullptr || until->holds(newest));
      if (firing && ends) spans.back().second = at(second);
      if (!firing && met_for > hold) spans.emplace_back(at(second), 0);
      firing = met_for > hold || (firing && !ends);
    }
    return spans;
  }

  std::map<std::string, Spans> evaluated(const std::string& text, int hold) const {
    std::map<std::string, Spans> spans;
    gateway::RuleEvaluator evaluator;
    for (int second = 0; second <= kSeconds; ++second) {
      const Moment now{Instant(std::chrono::seconds(second)), at(second)};
      evaluator.follow({text}, now);
      for (int room = 0; room < kRooms; ++room) {
        const auto found = readings_.find({room, second});
        if (found == readings_.end()) continue;
        query::Reading reading{at(second), found->second[2] ? "door" : "air"};
        reading.logged = static_cast<std::uint64_t>(at(second) / 1000) << 16;
        reading.tags = {{"room", std::to_string(room)}};
        for (std::size_t i = 0; i < 3; ++i) {
          if (found->second[i])
            reading.fields.emplace_back(std::strchr(kFields[i], '.') + 1,
                                        std::int64_t{*found->second[i]});
        }
        evaluator.take(reading, {}, now);
      }
      evaluator.decide({.now = now, .up = true, .listening = true, .delay = {}, .local = true});
      for (const auto& [key, state] : evaluator.alert_states(text)) {
        if (state.episode.count == 0) continue;
        spans[key].resize(static_cast<std::size_t>(state.episode.count));
        spans[key].back() = {state.episode.began + at(hold) - at(0), state.episode.ended};
      }
    }
    return spans;
  }

  std::mt19937 random_{37};
  std::map<std::pair<int, int>, Values> readings_;  // by room and second
};

TEST_F(RandomRules, FireAndEndWhenAPlainReferenceDoes) {
  const test::TempDir folder;
  const auto database = Database::open({.name = "pond", .data_dir = folder.file("data")}).value();
  store_readings(*database);
  auto reader = query::Reader::open(database->path()).value();
  std::size_t episodes = 0;
  for (int round = 0; round < 40; ++round) {
    const Formula fires = formula(2), until = formula(1);
    const int hold = below(3) * below(6);
    const bool has_until = below(2) == 0;
    const std::string text = fires.text + " for " + std::to_string(hold) + "s" +
                             (has_until ? " until " + until.text : "");
    const Result<Condition> condition = Condition::parse(text);
    if (!condition.ok() && has_until) continue;  // the `until` would have no effect
    ASSERT_TRUE(condition.ok()) << text;
    const ReplayRequest request{*condition, at(0), at(kSeconds)};
    std::map<std::string, Spans> replayed, live = evaluated(text, hold);
    const auto keep = [&](const StoredSeries& series, const PastEpisode& episode) {
      replayed[series_key(series.tags)].emplace_back(episode.fired, episode.ended);
    };
    ASSERT_TRUE(replay(reader, request, {keep}).ok());
    StoredState stored = read_stored_state(reader, request).value();
    for (int room = 0; room < kRooms; ++room) {
      SCOPED_TRACE(text + " in room " + std::to_string(room));
      const Spans wanted = expected(room, fires, hold, has_until ? &until : nullptr);
      const std::string key = series_key({{"room", std::to_string(room)}});
      EXPECT_EQ(replayed[key], wanted);
      EXPECT_EQ(live[key], wanted);
      Watch& watch = stored.series.at({database->node_id(), key}).watch;
      watch.pass(at(kSeconds));
      EXPECT_EQ(watch.firing(), !wanted.empty() && wanted.back().second == 0);
      episodes += wanted.size();
    }
  }
  EXPECT_GT(episodes, 100U);
}

}  // namespace
}  // namespace dunlin::manage
