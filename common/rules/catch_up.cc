#include "common/rules/catch_up.h"

#include <algorithm>
#include <bit>

namespace dunlin::rules {

namespace {

// A stored series counts as established if it has had this many readings of late.
constexpr std::int64_t kEstablishedReadings = 10;
// This many samples may wait for a backlog in all engines together. Later ones are tested at once.
constexpr std::size_t kDeferredSamplesMax = 200'000;

class CatchUpRun {
 public:
  CatchUpRun(query::Reader& reader, const CatchUp& request)
      : reader_(reader),
        request_(request),
        condition_(request.devices.begin()->second.engine->condition()) {}

  Result<void> run() {
    read_newest();
    // Series that lack a similar span of time share a scan.
    std::map<int, std::map<SeriesId, UtcMicros>> scans;
    for (const auto& [id, last] : newest_.series) {
      const std::optional<UtcMicros> from = first_needed(id, last.values);
      if (!from) continue;
      const auto minutes = static_cast<std::uint64_t>(request_.now - *from) / 60'000'000;
      scans[static_cast<int>(std::bit_width(minutes)) / 3][id] = *from;
    }
    for (const auto& [span, series] : scans) note(read_range(series));
    give_newest();
    note(read_samples(reader_, select(std::max(request_.now, request_.clock_was) + 1, kLatestUtc),
                      [this](const SeriesId& id, const std::string&, const Sample& sample) {
                        give(id, sample);
                      }));
    const auto lock = guard();
    for (const auto& [node, device] : request_.devices) {
      device.engine->set_seeded();
      if (outcome_.ok()) continue;
      device.engine->warn("the rule has not tested all stored series: " + outcome_.error().context,
                          request_.now);
    }
    return outcome_;
  }

 private:
  std::unique_lock<std::mutex> guard() const {
    return request_.mutex ? std::unique_lock(*request_.mutex) : std::unique_lock<std::mutex>();
  }
  void note(const Result<void>& result) {
    if (outcome_.ok()) outcome_ = result;
  }

  Selection select(UtcMicros from, UtcMicros to) const {
    Selection selection{condition_, from, to};
    for (const auto& [node, device] : request_.devices) selection.nodes.push_back(node);
    selection.is_wanted = [this](const SeriesId& id) { return request_.devices.contains(id.node); };
    // A new board inherits the series that must not be missing, but not the values of a broken one.
    selection.boards_apart = !condition_.is_missing();
    selection.time_max = request_.time_max;
    selection.series_max = request_.series_max;
    selection.counts = selection.without_imports = condition_.is_missing();
    return selection;
  }

  void read_newest() {
    const UtcMicros recent = request_.now - (kRecent + condition_.hold).count();
    UtcMicros from = request_.now;
    for (const auto& [node, device] : request_.devices) {
      const auto lock = guard();
      const Engine& engine = *device.engine;
      const bool resumes = engine.seeded() && !device.inherits;
      history_before_[node] =
          (resumes ? engine.high_watermark() - kLagMax.count() : recent) + device.skew.count();
      from = std::min(from, history_before_[node]);
      if (!resumes) from = std::min(from, condition_.subjects.size() > 1 ? 0 : request_.oldest);
    }
    Result<LastValues> read = read_last_values(reader_, select(from, request_.now));
    for (const UtcMicros later : {recent, request_.now - kLagMax.count() / 6}) {
      if (read.ok() || later <= from) continue;
      note(read.error());
      read = read_last_values(reader_, select(later, request_.now));
    }
    if (!read.ok()) return note(read.error());
    newest_ = *std::move(read);
    if (newest_.truncated) note(Error{Errc::too_large, "there are too many series"});
  }

  // Returns from when on a series needs each stored reading, or nothing if the newest suffice.
  std::optional<UtcMicros> first_needed(const SeriesId& id, const FieldValues& newest) {
    const auto lock = guard();
    const CatchUp::Device& device = request_.devices.at(id.node);
    Engine& engine = *device.engine;
    const auto known = engine.series().find(id.key);
    const Series* const series = known == engine.series().end() ? nullptr : &known->second;
    if (!engine.seeded()) {
      if (series != nullptr && series->tested_at) return std::nullopt;
      const Verdict verdict = engine.verdict_of(id.key, newest);
      const Duration span =
          2 * condition_.hold + std::chrono::hours(condition_.until.empty() ? 1 : 24);
      std::optional<UtcMicros> from;
      if ((verdict == Verdict::met || verdict == Verdict::between) &&
          (condition_.hold != Duration() || !condition_.until.empty() || condition_.hours))
        from = request_.now - span.count();
      const Untested& all = device.untested;
      const Untested::Times untested =
          all.series.contains(id.key) ? all.series.at(id.key) : all.others;
      const bool has_news = newest_time(newest) - device.skew.count() >= untested.readings;
      if (has_news)
        from = std::min(from.value_or(request_.now), untested.episodes + device.skew.count());
      if (from) new_series_[id] = has_news ? untested.episodes : kLatestUtc;
      return from;
    }
    UtcMicros from = kLatestUtc;
    for (std::size_t i = 0; i < newest.size(); ++i) {
      if (!newest[i]) continue;
      const bool has = series != nullptr && i < series->values.size() && series->values[i];
      const UtcMicros time = has ? series->values[i]->time + device.skew.count() : 0;
      const bool replaced = has && newest[i]->time == time && !condition_.is_missing() &&
                            newest[i]->value != series->values[i]->value;
      if (newest[i]->time > time || replaced) from = std::min(from, time);
    }
    if (from == kLatestUtc) current_.insert(id);
    if (condition_.is_missing() && (series == nullptr || !series->firing())) return std::nullopt;
    from = std::max(from, history_before_.at(id.node));
    return from <= newest_time(newest) && !device.inherits ? std::optional(from) : std::nullopt;
  }

  Result<void> read_range(const std::map<SeriesId, UtcMicros>& wanted) {
    Selection range = select(request_.now, request_.now);
    range.nodes.clear();
    bool has_new = false;
    for (const auto& [id, from] : wanted) {
      range.from = std::min(range.from, from);
      if (range.nodes.empty() || range.nodes.back() != id.node) range.nodes.push_back(id.node);
      has_new = has_new || new_series_.contains(id);
    }
    if (has_new) {
      Selection before = range;
      before.from = condition_.subjects.size() > 1 ? 0 : range.from - kRecent.count();
      before.to = range.from - 1;
      before.is_wanted = [&](const SeriesId& id) {
        return wanted.contains(id) && new_series_.contains(id);
      };
      DUNLIN_ASSIGN(const LastValues earlier, read_last_values(reader_, before));
      for (const auto& [id, last] : earlier.series)
        earlier_[id] = {newest_time(last.values), last.values};
    }
    range.is_wanted = [&](const SeriesId& id) { return wanted.contains(id); };
    std::optional<SeriesId> reading;
    const Result<void> read = read_samples(
        reader_, range, [&](const SeriesId& id, const std::string&, const Sample& sample) {
          if (reading != id) reading = id;
          if (const auto first = earlier_.extract(id)) give(id, first.mapped());
          if (new_series_.contains(id) || sample.time >= wanted.at(id)) give(id, sample);
        });
    // The unread readings may not have met the condition, so the duration begins anew.
    if (!read.ok() && reading) {
      const auto lock = guard();
      Series* const series = find(*reading);
      if (series != nullptr && !series->firing()) series->met_since.reset();
    }
    return read;
  }

  Series* find(const SeriesId& id) const {
    std::map<std::string, Series>& all = request_.devices.at(id.node).engine->series();
    const auto found = all.find(id.key);
    return found == all.end() ? nullptr : &found->second;
  }

  void give(const SeriesId& id, Sample sample) {
    const auto lock = guard();
    const CatchUp::Device& device = request_.devices.at(id.node);
    Engine& engine = *device.engine;
    const Series* const series = find(id);
    // A device without a clock may have tested new readings without the values of other fields.
    const bool completes = !engine.seeded() && series != nullptr && series->tested_at;
    sample.history = sample.time < history_before_.at(id.node) && !completes;
    if (sample.history && condition_.is_missing()) return;
    if (device.inherits) return engine.expect(id.key, request_.now);
    sample.time -= device.skew.count();
    for (std::optional<TimedValue>& value : sample.values) {
      if (value) value->time -= device.skew.count();
    }
    if (sample.time > request_.now || (engine.seeded() && ++deferred_ <= kDeferredSamplesMax))
      return engine.enqueue(id.key, std::move(sample), request_.now);
    engine.apply(id.key, sample, request_.now);
  }

  void give_newest() {
    // If room is short, the series with most readings get it. Those without tags come first.
    std::vector<const std::pair<const SeriesId, LastValues::OfSeries>*> all;
    for (const auto& each : newest_.series) all.push_back(&each);
    std::ranges::stable_sort(all, std::greater<>(), [](const auto* each) {
      return std::pair(each->first.key.empty(), each->second.readings);
    });
    for (const auto* const each : all) {
      const auto& [id, last] = *each;
      if (!current_.contains(id)) give(id, {newest_time(last.values), last.values});
      const auto lock = guard();
      Series* const series = find(id);
      if (series == nullptr) continue;
      if (last.readings >= kEstablishedReadings) series->established = true;
      if (!new_series_.contains(id)) continue;
      // Episodes that ended before the rule began are no news.
      Engine& engine = *request_.devices.at(id.node).engine;
      engine.pass_hours(*engine.series().find(id.key), request_.now);
      series->alert.episode.count = 1;
      if (series->firing() || series->alert.episode.began >= new_series_.at(id)) continue;
      series->alert.episode = {id.key.empty() ? series->alert.episode.id : 0};
      series->alert.value.clear();
      series->unreported = false;
    }
  }

  query::Reader& reader_;
  const CatchUp& request_;
  const Condition& condition_;
  std::map<std::string, UtcMicros> history_before_;  // by node, on the device's clock
  LastValues newest_;
  std::map<SeriesId, Sample> earlier_;  // the last values of new series before their range
  // The series of new engines that need a range of readings, and from when on episodes are news.
  std::map<SeriesId, UtcMicros> new_series_;
  std::set<SeriesId> current_;  // the series whose engines have the newest values already
  std::size_t deferred_ = 0;
  Result<void> outcome_;
};

}  // namespace

Untested Untested::of(const Engine& engine) {
  if (engine.condition().is_missing()) return {};
  const UtcMicros next = engine.high_watermark() + 1, recent = next - kLagMax.count();
  Untested untested{.others = {next, next}};
  for (const auto& [key, series] : engine.series()) {
    const UtcMicros tested = newest_time(series.values);
    const auto queued = std::find_if(series.queue.lower_bound(tested), series.queue.end(),
                                     [](const auto& each) { return !each.second.history; });
    UtcMicros from = series.values.empty() ? next : std::max(tested + 1, recent);
    if (queued != series.queue.end()) from = std::min(from, queued->first);
    // Channels have long heard of an old episode, so its readings need no second test.
    const bool continues = series.met_since >= recent - engine.condition().hold.count();
    untested.series[key] = {from, continues ? std::min(from, *series.met_since) : from};
  }
  return untested;
}

Result<void> catch_up(query::Reader& reader, const CatchUp& request) {
  return request.devices.empty() ? Result<void>() : CatchUpRun(reader, request).run();
}

}  // namespace dunlin::rules
