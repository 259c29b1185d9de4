// Compares the three hosts of the engine with a plain model that looks at each second. The agent
// and the gateway restart and crash at random. Repeat a failure by the seed in the name of its
// test.
#include "gateway/rules/backtest.h"

#include <cstring>
#include <random>

#include "agent/rules/rules.h"
#include "common/fleet/alert_report.h"
#include "gateway/rules/device_rules.h"
#include "tests/unit/agent/manage/managed_device.h"

namespace dunlin::gateway {
namespace {

class RandomRules : public agent::ManagedDevice, public testing::WithParamInterface<unsigned> {
 protected:
  static constexpr int kSeconds = 60, kRooms = 3;
  static constexpr const char* kFields[] = {"air.t", "air.h", "door.open"};
  using Values = std::array<std::optional<int>, 3>;
  struct Formula {
    std::string text;
    std::function<bool(const Values&)> holds;
  };
  using Spans = std::vector<std::pair<UtcMicros, UtcMicros>>;  // when it began and ended
  struct Modelled {
    Formula fires;
    int hold = 0;
    std::optional<Formula> until = {};
  };

  static UtcMicros at(int second) { return kEarliestPlausibleUtc + second * UtcMicros{1'000'000}; }
  static std::string key_of(int room) {
    return rules::series_key({{"room", std::to_string(room)}});
  }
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

  void make_rules() {
    while (rules_.size() < 10) {
      Modelled rule{formula(2), below(3) * below(4)};
      if (below(2) == 0) rule.until = formula(1);
      const std::string text = rule.fires.text + " for " + std::to_string(rule.hold) + "s" +
                               (rule.until ? " until " + rule.until->text : "");
      if (!rules::Condition::parse(text).ok() || !rules_.emplace(text, rule).second) continue;
      desired_.state.rules.push_back({"r" + std::to_string(rules_.size()), text, ""});
    }
  }

  // Returns the episodes up to a second.
  Spans expected(const Modelled& rule, int room, int last) const {
    Spans spans;
    Values newest;
    int met_for = 0;
    bool firing = false;
    for (int second = 0; second <= last; ++second) {
      const auto reading = readings_.find({room, second});
      for (std::size_t i = 0; i < 3 && reading != readings_.end(); ++i) {
        if (reading->second[i]) newest[i] = reading->second[i];
      }
      met_for = rule.fires.holds(newest) ? met_for + 1 : 0;
      const bool ends = met_for == 0 && (!rule.until || rule.until->holds(newest));
      if (firing && ends) spans.back().second = at(second);
      if (!firing && met_for > rule.hold) spans.emplace_back(at(second - rule.hold), 0);
      firing = met_for > rule.hold || (firing && !ends);
    }
    return spans;
  }

  // Writes one field as a reading of its own. Some readings are forecasts.
  void write(int second) {
    const int room = below(kRooms), dated = second + (below(5) == 0 ? below(100) : 0);
    const auto field = static_cast<std::size_t>(below(3));
    std::optional<int>& value = readings_[{room, dated}][field];
    if (value) return;
    value = below(10);
    const std::string stream = field == 2 ? "door" : "air",
                      name = std::strchr(kFields[field], '.') + 1;
    const StreamSchema schema{stream, {{"room", FieldType::tag}, {name, FieldType::int64}}};
    Rows rows(2);
    rows.begin_row(at(dated));
    rows.add_text(std::to_string(room));
    rows.add_integer(*value);
    device_->sampler().on_readings()(schema, rows, false, false);
    ASSERT_TRUE(device_->database().append(schema, std::move(rows)).ok());
    backlog_.push_back({at(dated),
                        stream,
                        "",
                        "",
                        {{name, std::int64_t{*value}}},
                        static_cast<std::uint64_t>(at(second) / 1000) << 16,
                        rules::tags_of_series(key_of(room))});
  }

  query::Reader reader() {
    EXPECT_TRUE(device_->database().flush(std::chrono::minutes(1)).ok());
    return query::Reader::open(device_->database().path()).value();
  }
  void set_clock(UtcMicros time) { now_ = {Instant(Duration(time - at(-1))), time}; }

  void restart_agent(bool crashes) {
    reader();  // flushes without the agent's short timeout
    const rules::SavedStates before = rules::read_state_file(folder_.file("data")).value();
    agent_.reset();
    if (crashes) {
      ASSERT_TRUE(rules::write_state_file(folder_.file("data"), before).ok());
    }
    agent_.emplace(*device_, [this] { return now_; }).desire(desired_);
  }

  void save_gateway() {
    for (const auto& [text, rule] : rules_) saved_[text] = gateway_.save(text);
  }
  void restart_gateway() {
    gateway_ = {};
    backlog_.clear();
    std::set<std::string> texts;
    for (const auto& [text, rule] : rules_) texts.insert(text);
    gateway_.follow(texts, now_);
    for (const auto& [text, state] : saved_) ASSERT_TRUE(gateway_.restore(text, state, now_).ok());
    catch_up_gateway();
  }
  void catch_up_gateway() {
    std::map<std::string, rules::CatchUp> requests;
    gateway_.request_stored(device_->database().node_id(), {}, requests);
    query::Reader stored = reader();
    for (auto& [text, request] : requests) {
      request.now = now_.utc;
      ASSERT_TRUE(rules::catch_up(stored, request).ok());
    }
  }

  void check_gateway(int second) {
    for (const auto& [text, rule] : rules_) {
      rules::SeriesStates states = gateway_.alert_states(text);
      for (int room = 0; room < kRooms; ++room) {
        SCOPED_TRACE(text + " in room " + std::to_string(room) + " at " + std::to_string(second));
        const Spans wanted = expected(rule, room, second);
        const rules::Episode& last = states[key_of(room)].episode;
        ASSERT_EQ(last.count, std::ssize(wanted));
        if (wanted.empty()) continue;
        ASSERT_EQ(std::pair(last.began, last.ended), wanted.back());
      }
    }
  }

  void play_second(int second) {
    set_clock(at(second));
    for (int left = below(6); left > 0; --left) write(second);
    // The gateway gets its readings late and in any order.
    std::ranges::shuffle(backlog_, random_);
    const std::size_t late = below(3) == 0 ? (backlog_.size() + 1) / 2 : 0;
    for (; backlog_.size() > late; backlog_.pop_back()) gateway_.take(backlog_.back(), now_);
    if (below(8) == 0) restart_agent(below(2) == 0);
    if (below(8) == 0) save_gateway();
    if (below(8) == 0) restart_gateway();
    set_clock(at(second) + 900'000);
    agent_->work();
    gateway_.decide({.now = now_,
                     .up = true,
                     .behind = !backlog_.empty(),
                     .listening = true,
                     .delay = {},
                     .local = true});
    if (backlog_.empty()) check_gateway(second);
  }

  // Returns the episodes that the agent has reported, by condition and series.
  std::map<std::string, std::map<std::string, Spans>> reported_spans() {
    std::map<std::string, std::map<std::string, Spans>> all;
    const SqlResult reports =
        reader()
            .query(R"(SELECT data FROM "stream_@reports" WHERE kind = 'alert' ORDER BY time)")
            .value();
    for (const SqlValues& row : reports.rows) {
      const auto [key, state] =
          fleet::series_state_from({.data = query::plain_text(row[0])}).value();
      Spans& spans = all[state.condition][key];
      spans.resize(static_cast<std::size_t>(state.episode.count));
      spans.back() = {state.episode.began, state.episode.ended};
    }
    return all;
  }

  std::mt19937 random_{GetParam()};
  std::map<std::string, Modelled> rules_;           // by condition
  std::map<std::pair<int, int>, Values> readings_;  // by room and second
  fleet::DesiredMessage desired_{.revision = 1};
  Moment now_;
  std::optional<agent::Rules> agent_;
  gateway::DeviceRules gateway_;
  std::vector<series::Reading> backlog_;
  rules::SavedStates saved_;
};

TEST_P(RandomRules, ACorrectionLosesNoEpisodeOfUntestedReadings) {
  open();
  const std::string text = "air.t > 4";
  rules_[text] = {{text, [](const Values& values) { return values[0] > 4; }}};
  set_clock(at(-1));
  restart_agent(false);
  restart_gateway();
  for (int second = 0; second < kSeconds; ++second) {
    set_clock(at(second));
    for (int i = 0; i < 3; ++i) write(second);
  }
  // The old engine has queued half of the readings, and has never seen the others.
  for (std::size_t i = 0; i < backlog_.size() / 2; ++i) gateway_.take(backlog_[i], now_);
  gateway_.restart(text, now_);
  gateway_.restart(text, now_);
  catch_up_gateway();
  for (int room = 0; room < kRooms; ++room) {
    const Spans wanted = expected(rules_[text], room, kSeconds - 1);
    const rules::Episode last = gateway_.alert_states(text)[key_of(room)].episode;
    EXPECT_EQ(std::pair(last.began, last.ended),
              wanted.empty() ? Spans::value_type() : wanted.back());
  }
}

TEST_P(RandomRules, AllHostsGiveTheEpisodesOfAPlainModel) {
  open();
  make_rules();
  set_clock(at(-1));
  restart_agent(false);
  agent_->work();
  restart_gateway();
  save_gateway();
  for (int second = 0; second <= kSeconds; ++second) ASSERT_NO_FATAL_FAILURE(play_second(second));
  auto of_agent = reported_spans();
  query::Reader stored = reader();
  std::size_t episodes = 0;
  for (const auto& [text, rule] : rules_) {
    const rules::Condition condition = rules::Condition::parse(text).value();
    std::map<std::string, Spans> of_backtest;
    const auto keep = [&](const rules::SeriesId& id, const std::string&,
                          const PastEpisode& episode) {
      of_backtest[id.key].emplace_back(episode.began, episode.ended);
    };
    ASSERT_TRUE(backtest(stored, {condition, at(0), at(kSeconds)}, {}, keep).ok());
    const auto whole = std::exchange(of_backtest, {});
    ASSERT_TRUE(backtest(stored, {condition, at(kSeconds / 2), at(kSeconds)}, {}, keep).ok());
    auto of_second_half = std::exchange(of_backtest, whole);
    rules::Engine added_now(condition, at(kSeconds), {});
    ASSERT_TRUE(
        rules::catch_up(stored, {{{device_->database().node_id(), {&added_now}}}, at(kSeconds)})
            .ok());
    added_now.advance(at(kSeconds));
    for (int room = 0; room < kRooms; ++room) {
      SCOPED_TRACE(text + " in room " + std::to_string(room));
      const Spans wanted = expected(rule, room, kSeconds);
      EXPECT_EQ(of_backtest[key_of(room)], wanted);
      EXPECT_EQ(std::ssize(of_second_half[key_of(room)]),
                std::ranges::count_if(wanted, [](const auto& span) {
                  return span.second == 0 || span.second >= at(kSeconds / 2);
                }));
      EXPECT_EQ(of_agent[text][key_of(room)], wanted);
      const rules::Series& series = added_now.series()[key_of(room)];
      EXPECT_EQ(series.firing(), !wanted.empty() && wanted.back().second == 0);
      EXPECT_EQ(series.alert.episode.count, series.firing() ? 1 : 0);
      episodes += wanted.size();
    }
  }
  EXPECT_GT(episodes, 20U);
}

INSTANTIATE_TEST_SUITE_P(Seed, RandomRules, testing::Range(0U, 3U));

}  // namespace
}  // namespace dunlin::gateway
