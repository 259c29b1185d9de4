#include "gateway/rules/backlog_search.h"

#include <algorithm>

#include "common/base/data_files.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/import_marks.h"
#include "common/series/cursor.h"
#include "gateway/formulas/condition.h"
#include "gateway/rules/query_rules.h"
#include "gateway/rules/saved_condition.h"

namespace dunlin::gateway {

namespace {

constexpr std::chrono::milliseconds kSearchTimeMax{60'000};
constexpr std::size_t kSeriesEpisodesMax = 1000, kFoundEpisodesMax = 50'000;
// A longer backlog gets longer steps than the formula's `every`.
constexpr std::int64_t kFormulaStepsMax = 1500;

// The times of some imported readings.
struct ImportedSpan {
  std::string node, stream;
  TimeSpan times;
};

// Returns the spans that reach `from`. The marks of one import and stream give one span.
Result<std::vector<ImportedSpan>> imported_spans(series::Snapshot& snapshot, UtcMicros from) {
  std::vector<ImportedSpan> spans;
  if (!snapshot.catalog->streams().contains(kImportMarks)) return spans;
  DUNLIN_ASSIGN(const auto chosen, series::choose_fields(*snapshot.catalog, kImportMarks,
                                                         {"import", "stream", "last"}));
  series::SeriesCursor cursor(snapshot, {}, chosen, {});
  std::map<std::tuple<NodeId, series::Value, std::string>, TimeSpan> imports;
  while (true) {
    DUNLIN_ASSIGN(const bool more, cursor.next_group());
    if (!more) break;
    while (true) {
      DUNLIN_ASSIGN(const series::Batch* const batch, cursor.next());
      if (batch == nullptr) break;
      for (std::size_t i = 0; i < batch->size(); ++i) {
        const series::Value stream = batch->fields[1][i].value();
        const series::Value last = batch->fields[2][i].value();
        const auto* const name = std::get_if<std::string>(&stream);
        const auto* const time = std::get_if<std::int64_t>(&last);
        if (name != nullptr && time != nullptr && *time >= from)
          imports[{batch->from[i].log->log.node, batch->fields[0][i].value(), *name}].extend(
              {batch->times[i], *time});
      }
    }
  }
  for (const auto& [import, times] : imports) {
    const auto& [node, id, written] = import;
    const series::Catalog::Shape* const shape = snapshot.catalog->find(node, written).second;
    spans.push_back({node.to_string(), shape != nullptr ? shape->stream->name : written, times});
  }
  return spans;
}

// Follows the rows of a formula through time, as its engines do with those of the present.
class FormulaReplay {
 public:
  FormulaReplay(const BacklogSearch& search, const VisitEpisode& visit)
      : hold_(search.condition.hold.count()), hours_(rules::hours_of(search.text)), visit_(visit) {}

  void take(const AlertRows& rows, UtcMicros time) {
    names_ = rows.names;
    const bool counts = !hours_ || hours_->includes(time);
    for (auto each = open_.begin(); each != open_.end();) {
      auto& [id, episode] = *each;
      // A stale value does not show that an episode has ended.
      const bool waits = episode.fired != 0 && rows.stale.contains(id);
      episode.has_gap = episode.has_gap || waits;
      if (counts && (waits || rows.values.contains(id))) {
        ++each;
        continue;
      }
      episode.ended = time;
      report(id, episode);
      each = open_.erase(each);
    }
    if (!counts) return;
    for (const auto& [id, values] : rows.values) {
      PastEpisode& episode = open_.try_emplace(id, PastEpisode{.began = time}).first->second;
      if (episode.fired != 0 || time < episode.began + hold_) continue;
      episode.fired = time;
      episode.value = values;
    }
  }
  void finish() {
    for (const auto& [id, episode] : open_) report(id, episode);
  }

 private:
  void report(const AlertRows::Id& id, const PastEpisode& episode) {
    if (episode.fired != 0) visit_({id.first.to_string(), id.second}, names_[id.first], episode);
  }

  const std::int64_t hold_;
  const std::optional<expression::Hours> hours_;
  const VisitEpisode& visit_;
  std::map<NodeId, std::string> names_;
  std::map<AlertRows::Id, PastEpisode> open_;
};

// Returns the streams that the formula reads.
Result<std::vector<std::string>> replay_formula(query::Reader& reader, const BacklogSearch& search,
                                                std::int64_t step, const VisitEpisode& visit) {
  const Instant deadline = steady_now() + kSearchTimeMax;
  const UtcMicros first = search.times.first - search.condition.hold.count() - step;
  FormulaReplay replay(search, visit);
  std::vector<std::string> streams;
  for (UtcMicros time = first - first % step; time <= search.times.last; time += step) {
    if (steady_now() > deadline) return {Errc::timeout, "the formula takes too long"};
    Result<AlertRows> rows = AlertRows::read(reader, search.text, time);
    if (!rows.ok() && rows.error().code == Errc::unsupported) return streams;
    // The rule shows a problem of its own if its formula does not fit the streams.
    if (!rows.ok() && rows.error().code == Errc::invalid_argument) continue;
    if (!rows.ok()) return rows.error();
    replay.take(*rows, time);
    if (streams.empty()) streams = rows->streams;
  }
  replay.finish();
  return streams;
}

std::int64_t formula_step(const BacklogSearch& search) {
  const std::int64_t every =
      rules::query_rule_of(search.text).value_or(rules::QueryRule()).every.count();
  const std::int64_t span = search.times.last - search.times.first + search.condition.hold.count();
  return every * (1 + span / every / kFormulaStepsMax);
}

}  // namespace

bool can_search_backlog(const std::string& text, const rules::Condition& condition) {
  return condition.query ? rules::formula_in(text).has_value() : !condition.is_missing();
}

Result<BacklogEpisodes> search_backlog(const std::string& data_dir, const BacklogSearch& search,
                                       const std::stop_token& stop) {
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(log_file_in(data_dir)));
  reader.stop_at(stop);
  reader.run_saved_sql();
  BacklogEpisodes found;
  std::size_t count = 0;
  UtcMicros earliest = search.times.last;
  const VisitEpisode add = [&](const rules::SeriesId& id, const std::string& device,
                               const PastEpisode& episode) {
    if (episode.began == 0 || episode.fired < search.rule_began || count > kFoundEpisodesMax ||
        std::ranges::count(search.nodes, id.node) == 0)
      return;
    auto& episodes = found.try_emplace(id, SeriesEpisodes{device}).first->second.episodes;
    if (episodes.size() == kSeriesEpisodesMax) {
      episodes.erase(episodes.begin());
      --count;
    }
    episodes.push_back(episode);
    earliest = std::min(earliest, episode.began);
    ++count;
  };
  const rules::Condition& condition = search.condition;
  const std::int64_t step = condition.query ? formula_step(search) : 0;
  std::vector<std::string> streams;
  if (condition.query) {
    DUNLIN_ASSIGN(streams, replay_formula(reader, search, step, add));
  } else {
    const rules::Selection selection{.condition = condition,
                                     .from = search.times.first,
                                     .to = search.times.last,
                                     .nodes = search.nodes,
                                     .boards_apart = true,
                                     .time_max = kSearchTimeMax};
    DUNLIN_TRY(backtest(reader, selection, LimitTables::read(data_dir, condition), add));
  }
  if (count > kFoundEpisodesMax) return {Errc::too_large, "they have too many episodes"};
  if (found.empty()) return found;
  std::vector<ImportedSpan> imported;
  DUNLIN_TRY(reader.scan(kSearchTimeMax, [&](series::Snapshot& snapshot) -> Result<void> {
    DUNLIN_ASSIGN(imported, imported_spans(snapshot, earliest - step));
    return {};
  }));
  for (const ImportedSpan& span : imported) {
    if (condition.query ? std::ranges::count(streams, span.stream) == 0
                        : !condition.concerns(span.stream))
      continue;
    for (auto& [id, series] : found) {
      // A formula may combine the streams of several devices.
      if (!condition.query && id.node != span.node) continue;
      std::erase_if(series.episodes, [&](const PastEpisode& each) {
        return span.times.overlaps({each.began - step, each.began});
      });
    }
  }
  return found;
}

}  // namespace dunlin::gateway
