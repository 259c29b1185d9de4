#include "common/rules/backtest.h"

#include "common/series/read_set.h"

namespace dunlin::rules {

namespace {

// Hosts the engine for one series. Its clock is the time of the samples.
class SeriesBacktest {
 public:
  SeriesBacktest(const Selection& selection, const LimitTables& limits, const VisitEpisode& visit,
                 SeriesId id, std::string device)
      : visit_(visit),
        id_(std::move(id)),
        device_(std::move(device)),
        engine_(selection.condition, selection.from,
                {.on_transition = std::bind_front(&SeriesBacktest::note, this)}) {
    engine_.set_limits(limits.for_device(device_));
  }
  SeriesBacktest(const SeriesBacktest&) = delete;
  SeriesBacktest& operator=(const SeriesBacktest&) = delete;

  const SeriesId& id() const { return id_; }
  void take(const Sample& sample) {
    engine_.advance(sample.time - 1);
    engine_.apply(id_.key, sample, sample.time);
  }
  // Returns whether the engine has tested the series.
  bool finish(UtcMicros time) {
    engine_.advance(time);
    const auto found = engine_.series().find(id_.key);
    if (found == engine_.series().end() || !found->second.tested_at) return false;
    const Series& series = found->second;
    if (series.firing()) visit_(id_, device_, episode_);
    if (series.verdict == Verdict::no_limit) visit_(id_, device_, {.fired = *series.tested_at});
    return true;
  }

 private:
  void note(const std::string& key, const AlertState& alert) {
    if (key != id_.key) return;
    const UtcMicros began = alert.episode.began;
    if (alert.state == State::firing) {
      episode_ = {began, began + engine_.condition().hold.count(), 0, alert.value};
      return;
    }
    episode_.ended = alert.episode.ended;
    visit_(id_, device_, episode_);
  }

  const VisitEpisode& visit_;
  const SeriesId id_;
  const std::string device_;
  Engine engine_;
  PastEpisode episode_;
};

}  // namespace

Result<bool> backtest(query::Reader& reader, const Selection& selection, const LimitTables& limits,
                      const VisitEpisode& visit) {
  const UtcMicros recent = selection.from - (kRecent + selection.condition.hold).count();
  Selection before = selection;
  before.from = selection.condition.subjects.size() > 1 ? 0 : recent;
  before.to = selection.from - 1;
  DUNLIN_ASSIGN(LastValues earlier, read_last_values(reader, before));
  if (earlier.truncated)
    return {Errc::too_large, "the condition selects too many series; choose one device"};
  reader.read_set() = {};
  bool tested = false;
  std::optional<SeriesBacktest> current;
  const auto finish = [&] { tested = (current && current->finish(selection.to)) || tested; };
  const auto begin = [&](const SeriesId& id, const std::string& device) {
    finish();
    current.emplace(selection, limits, visit, id, device);
    if (const auto last = earlier.series.extract(id)) {
      const UtcMicros time = newest_time(last.mapped().values);
      current->take({.time = time, .values = last.mapped().values, .history = time < recent});
    }
  };
  DUNLIN_TRY(read_samples(reader, selection,
                          [&](const SeriesId& id, const std::string& device, const Sample& sample) {
                            if (!current || current->id() != id) begin(id, device);
                            current->take(sample);
                          }));
  while (!earlier.series.empty())
    begin(earlier.series.begin()->first, earlier.series.begin()->second.device);
  finish();
  return tested;
}

}  // namespace dunlin::rules
