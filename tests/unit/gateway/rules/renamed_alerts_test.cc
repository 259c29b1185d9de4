#include "gateway/rules/renamed_alerts.h"

#include <gtest/gtest.h>

#include <random>

#include "gateway/renames/corrected_rules.h"
#include "gateway/rules/rule_manager.h"

namespace dunlin::gateway {
namespace {

using Rename = series::Correction;

Rename tag_rename(const std::string& stream, const Tags::value_type& tag, std::string value) {
  return {.action = Rename::Action::rename_tag,
          .streams = {stream},
          .tags = {{tag.first, {tag.second}}},
          .set = {{tag.first, std::move(value)}},
          .columns = {{tag.first, Rename::Column::Kind::tag, tag.first}}};
}

// A gateway with one rule and one channel, for two streams of three sensors each.
class RenamingSite {
 public:
  static constexpr std::size_t kSensors = 6;

  explicit RenamingSite(std::string condition) : text_(std::move(condition)) {
    for (std::size_t i = 0; i < kSensors; ++i) {
      names_.push_back({i < 3 ? "air" : "cold", "t", {"unit", std::string(1, "abcabc"[i])}});
      source_.series.push_back({node_.to_string(), names_[i].stream, {names_[i].tag}});
      source_.fields[names_[i].stream] = {"t"};
    }
    follow();
  }

  // Makes a rename that joins nothing, but often gives a name that another series has had.
  void rename(std::mt19937& random) {
    const Name chosen = names_[random() % kSensors];
    const std::string value(1, "abcd"[random() % 4]), fresh = "n" + std::to_string(minute_);
    const auto kind = random() % 6;
    Rename made = kind < 3 ? tag_rename(chosen.stream, chosen.tag, value)
                           : Rename{.action = kind == 3 ? Rename::Action::rename_stream
                                                        : Rename::Action::rename_field,
                                    .streams = {chosen.stream},
                                    .old_name = kind == 3   ? ""
                                                : kind == 4 ? chosen.field
                                                            : chosen.tag.first,
                                    .new_name = fresh};
    std::vector<Name> after = names_;
    for (Name& each : after) {
      if (each.stream != chosen.stream) continue;
      if (kind < 3 && each.tag.second == value) return;
      if (kind < 3 && each.tag == chosen.tag) each.tag.second = value;
      if (kind >= 3) (kind == 3 ? each.stream : kind == 4 ? each.field : each.tag.first) = fresh;
    }
    made.id = fresh;
    made.time = now().utc + 1;
    undoable_.emplace_back(source_.corrections.size(), std::exchange(names_, after));
    source_.corrections.push_back(made);
    follow();
  }
  void undo() {
    if (undoable_.empty()) return;
    Rename& last = source_.corrections[undoable_.back().first];
    last.undone = true;
    source_.undone_at[last.id] = now().utc + 1;
    names_ = undoable_.back().second;
    undoable_.pop_back();
    follow();
  }
  void restart() {
    const Bytes saved = evaluator_.save(text_);
    evaluator_ = {};
    rows_ = {};
    follow();
    EXPECT_TRUE(evaluator_.restore(text_, saved, now()).ok());
  }
  void write(std::size_t sensor, bool is_warm) {
    const Name& name = names_[sensor];
    const std::uint64_t logged = static_cast<std::uint64_t>(now().utc / 1000) << 16;
    evaluator_.take(
        {now().utc, name.stream, "", "", {{name.field, is_warm ? 9.0 : 1.0}}, logged, {name.tag}},
        now());
  }
  void silence(std::size_t sensor) {
    silences_.push_back({.rule = "warm", .tags = tags_of(sensor), .time = now().utc});
  }

  // Lets a minute pass. Returns the messages, and the start and the silences of each alert.
  std::string pass() {
    ++minute_;
    evaluator_.decide({.now = now(), .up = true, .listening = true});
    AlertNames::Rules all;
    ManagedRule& rule = all.emplace("warm", ManagedRule{{}, condition()}).first->second;
    const rules::SeriesStates& states = rule.instances[node_].series =
        evaluator_.alert_states(text_);
    rows_.update(all, lineage_, notified_);
    const std::string node = node_.to_string();
    std::string seen;
    for (std::size_t i = 0; i < (condition().any_stream ? kSensors : 3); ++i) {
      const std::string series = rules::series_key(tags_of(i));
      if (!states.contains(series)) continue;
      const rules::AlertState& state = states.at(series);
      seen += "\n" + std::to_string(i) + " " + rules::state_name(state.state) + " " +
              std::to_string(state.episode.began);
      for (const rules::Silence& each : silences_)
        seen +=
            silence_selects(each, {"warm", node, node, series}, condition(), *lineage_) ? "s" : "-";
      fleet::AlertKey key{"ops", "warm", node, series};
      key.series = rows_.row_of(key, condition());
      const rules::Alert* const last = notified_.contains(key) ? &notified_.at(key) : nullptr;
      if (auto alert = rules::next_alert(state, "gateway", condition().hold, last)) {
        seen += " sends " + rules::state_name(alert->state);
        alert->recorded = now().utc;
        notified_[key] = *alert;
      }
    }
    return seen + "\nrows: " + std::to_string(notified_.size());
  }

 private:
  struct Name {
    std::string stream, field;
    Tags::value_type tag;
  };

  Moment now() const {
    const Duration time = std::chrono::minutes(minute_);
    return {Instant(time), kEarliestPlausibleUtc + time.count()};
  }
  const rules::Condition& condition() const { return condition_; }
  Tags tags_of(std::size_t sensor) const {
    return condition_.series_tags(names_[sensor].stream, {names_[sensor].tag});
  }
  void follow() {
    const auto before = std::exchange(lineage_, std::make_shared<const Lineage>(source_));
    condition_ = present_condition(text_, source_.corrections).value();
    evaluator_.follow({text_}, now(), std::make_shared<series::Corrections>(source_.corrections));
    if (before == nullptr) return;
    const std::string node = node_.to_string();
    const auto present = [&](const std::string& key) {
      return lineage_->present({condition_, node, key}, before->time());
    };
    evaluator_.rename(text_, present, now());
  }

  const std::string text_;
  const NodeId node_ = NodeId::from_string(std::string(32, 'a')).value();
  int minute_ = 1;
  std::vector<Name> names_;
  std::vector<std::pair<std::size_t, std::vector<Name>>> undoable_;
  Lineage::Source source_;
  std::shared_ptr<const Lineage> lineage_;
  rules::Condition condition_;
  DeviceRules evaluator_;
  AlertNames rows_;
  fleet::NotifiedAlerts notified_;
  std::vector<rules::Silence> silences_;
};

// Two sites get the same readings and silences, and only one of them renames.
TEST(RenamedAlerts, ARenameSendsNoMessageAndChangesNoStartOrSilence) {
  for (unsigned seed = 0; seed < 24; ++seed) {
    const char* const kConditions[] = {"*.t > 5", "air.t > 5 for 4m", "air.t missing for 9m"};
    std::mt19937 random(seed);  // NOLINT(bugprone-random-generator-seed): failures must repeat
    RenamingSite plain(kConditions[seed % 3]), renaming(kConditions[seed % 3]);
    for (int step = 0; step < 60; ++step) {
      const auto action = random() % 16;
      const std::size_t sensor = random() % RenamingSite::kSensors;
      for (RenamingSite* const site : {&plain, &renaming}) {
        if (action < 8) site->write(sensor, action < 5);
        if (action == 8 && sensor < 3) site->silence(sensor);
        if (action == 9) site->restart();
      }
      if (action >= 10 && action < 14) renaming.rename(random);
      if (action >= 14) renaming.undo();
      ASSERT_EQ(renaming.pass(), plain.pass()) << "seed " << seed << ", step " << step;
    }
  }
}

TEST(RenamedAlerts, AJoinAndItsUndoTangleOnlyTheirOwnDevice) {
  Lineage::Source source{.corrections = {tag_rename("air", {"room", "kitchn"}, "kitchen")},
                         .series = {{"a1", "air", {{"room", "kitchn"}}},
                                    {"a1", "air", {{"room", "kitchen"}}},
                                    {"b2", "air", {{"room", "kitchen"}}}},
                         .fields = {{"air", {"t"}}}};
  source.corrections[0].id = "x";
  source.corrections[0].time = 10;
  const rules::Condition rule = rules::Condition::parse("air.t > 5").value();
  const std::string right = R"({"room":"kitchen"})", wrong = R"({"room":"kitchn"})";
  const Lineage joined(source);
  EXPECT_TRUE(joined.has_tangled(rule, "a1", 20));
  EXPECT_FALSE(joined.has_tangled(rule, "b2", 0));
  EXPECT_EQ(joined.moves({rule, rule}, 0).size(), 2U);
  // Another gateway has recorded the former name after the rename.
  EXPECT_EQ(joined.present({rule, "a1", wrong}, 15), Lineage::Keys{right});

  source.corrections[0].undone = true;
  source.undone_at["x"] = 30;
  const Lineage split(source);
  EXPECT_EQ(split.present({rule, "a1", right}, 20), (Lineage::Keys{wrong, right}));
  EXPECT_EQ(split.present({rule, "b2", right}, 20), Lineage::Keys{right});
  EXPECT_TRUE(split.has_tangled(rule, "a1", 20));
  EXPECT_FALSE(split.has_tangled(rule, "a1", 40));
}

}  // namespace
}  // namespace dunlin::gateway
