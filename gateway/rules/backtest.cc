#include "gateway/rules/backtest.h"

#include "common/series/warnings/read_set.h"

namespace dunlin::gateway {

namespace {

// The pauses between the readings of an episode, and the one before its first reading.
class Pauses {
 public:
  void add(std::int64_t pause) {
    longest_ = std::max(longest_, pause);
    sum_ += pause;
    ++count_;
  }
  bool has_gap() const {
    constexpr Duration kGapMin = std::chrono::minutes(1);
    return longest_ > kGapMin.count() &&
           (count_ == 1 || longest_ / 4 > (sum_ - longest_) / (count_ - 1));
  }

 private:
  std::int64_t longest_ = 0, sum_ = 0, count_ = 0;
};

// Hosts the engine for one series. Its clock is the time of the samples.
class SeriesBacktest {
 public:
  SeriesBacktest(const rules::Selection& selection, const LimitTables& limits,
                 const VisitEpisode& visit, rules::SeriesId id, std::string device)
      : visit_(visit),
        from_(selection.from),
        id_(std::move(id)),
        device_(std::move(device)),
        engine_(selection.condition, selection.from,
                {.on_transition = std::bind_front(&SeriesBacktest::note, this)}) {
    engine_.set_limits(limits.for_device(device_));
  }
  SeriesBacktest(const SeriesBacktest&) = delete;
  SeriesBacktest& operator=(const SeriesBacktest&) = delete;

  const rules::SeriesId& id() const { return id_; }
  void take(const rules::Sample& sample) {
    engine_.advance(sample.time - 1);
    const auto known = engine_.series().find(id_.key);
    if (known == engine_.series().end() || !known->second.met_since) pauses_ = {};
    if (previous_ != 0) pauses_.add(sample.time - previous_);
    previous_ = sample.time;
    engine_.apply(id_.key, sample, sample.time);
  }
  // Returns whether the engine has tested the series.
  bool finish(UtcMicros time) {
    engine_.advance(time);
    const auto found = engine_.series().find(id_.key);
    if (found == engine_.series().end() || !found->second.tested_at) return false;
    const rules::Series& series = found->second;
    if (series.firing()) {
      episode_.last = series.values;
      visit_(id_, device_, episode_);
    }
    if (series.verdict == rules::Verdict::no_limit && engine_.condition().has_limits())
      visit_(id_, device_, {.fired = *series.tested_at});
    return true;
  }

 private:
  void note(const std::string& key, const rules::AlertState& alert) {
    if (key != id_.key) return;
    const UtcMicros began = alert.episode.began;
    if (alert.state == rules::State::firing) {
      episode_ = {began, began + engine_.condition().hold.count(), 0, alert.value};
      return;
    }
    episode_.ended = alert.episode.ended;
    episode_.has_gap = pauses_.has_gap();
    if (episode_.ended >= from_) visit_(id_, device_, episode_);
  }

  const VisitEpisode& visit_;
  const UtcMicros from_;
  const rules::SeriesId id_;
  const std::string device_;
  rules::Engine engine_;
  PastEpisode episode_;
  UtcMicros previous_ = 0;  // the time of the last sample
  Pauses pauses_;
};

// Returns the last values before the range, of all series that a running rule would still know.
Result<rules::LastValues> values_before(query::Reader& reader, const rules::Selection& selection) {
  const rules::Condition& condition = selection.condition;
  rules::Selection before = selection;
  before.from =
      condition.is_missing() ? selection.from - (rules::kRecent + condition.hold).count() : 0;
  before.to = selection.from - 1;
  DUNLIN_ASSIGN(rules::LastValues earlier, rules::read_last_values(reader, before));
  if (earlier.truncated)
    return {Errc::too_large, "the condition selects too many series; choose one device"};
  if (!condition.is_missing()) return earlier;
  before.from = 0;
  before.is_wanted = [&](const rules::SeriesId& id) {
    return id.key.empty() && (!selection.is_wanted || selection.is_wanted(id));
  };
  DUNLIN_ASSIGN(rules::LastValues untagged, rules::read_last_values(reader, before));
  earlier.series.merge(untagged.series);
  return earlier;
}

// The series whose replay begins at the same time, with their last values before it.
struct Replay {
  rules::Selection range;
  rules::LastValues earlier;
};

// Goes back for each series until older readings cannot change whether it fires in the range.
Result<std::vector<Replay>> plan_replays(query::Reader& reader, const rules::Selection& selection,
                                         const LimitTables& limits) {
  const rules::Condition& condition = selection.condition;
  std::vector<Replay> replays;
  rules::Selection range = selection;
  for (Duration back = condition.hold + std::chrono::hours(1);; back *= 4) {
    DUNLIN_ASSIGN(rules::LastValues earlier, values_before(reader, range));
    const bool met_decides =
        condition.hold == Duration() || (condition.until.empty() && !replays.empty());
    std::set<rules::SeriesId> open;
    for (const auto& [id, last] : earlier.series) {
      const rules::Verdict verdict = condition.verdict(last.values, rules::tags_of_series(id.key),
                                                       limits.for_device(last.device));
      if (verdict == rules::Verdict::between || (verdict == rules::Verdict::met && !met_decides))
        open.insert(id);
    }
    for (const rules::SeriesId& id : open) earlier.series.erase(id);
    replays.push_back({range, std::move(earlier)});
    if (open.empty()) return replays;
    replays.back().range.is_wanted = [open, wanted = range.is_wanted](const rules::SeriesId& id) {
      return !open.contains(id) && (!wanted || wanted(id));
    };
    range.is_wanted = [open](const rules::SeriesId& id) { return open.contains(id); };
    range.from = selection.from - back.count();
  }
}

}  // namespace

Result<bool> backtest(query::Reader& reader, const rules::Selection& selection,
                      const LimitTables& limits, const VisitEpisode& visit) {
  DUNLIN_ASSIGN(std::vector<Replay> replays, plan_replays(reader, selection, limits));
  reader.read_set() = {};
  rules::LastValues earlier;
  bool tested = false;
  std::optional<SeriesBacktest> current;
  const auto finish = [&] { tested = (current && current->finish(selection.to)) || tested; };
  const auto begin = [&](const rules::SeriesId& id, const std::string& device) {
    finish();
    current.emplace(selection, limits, visit, id, device);
    if (const auto last = earlier.series.extract(id))
      current->take({rules::newest_time(last.mapped().values), last.mapped().values});
  };
  for (Replay& replay : replays) {
    earlier = std::move(replay.earlier);
    DUNLIN_TRY(rules::read_samples(
        reader, replay.range,
        [&](const rules::SeriesId& id, const std::string& device, const rules::Sample& sample) {
          if (!current || current->id() != id) begin(id, device);
          current->take(sample);
        }));
    while (!earlier.series.empty())
      begin(earlier.series.begin()->first, earlier.series.begin()->second.device);
  }
  finish();
  if (selection.condition.subjects.size() == 1) return tested;
  if (std::string why = rules::mismatch_of(selection.condition, reader.catalog()); !why.empty())
    reader.read_set().warn(Warning::Code::incomplete,
                           "The rule may miss an alarm:", std::move(why));
  return tested;
}

}  // namespace dunlin::gateway
