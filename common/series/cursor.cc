#include "common/series/cursor.h"

#include "common/core/log/summary_stream.h"
#include "common/series/rollups/withheld.h"
#include "common/series/scan/archive_scan.h"
#include "common/series/warnings/estimated_times.h"
#include "common/series/warnings/hidden_columns.h"
#include "common/series/warnings/repeats.h"

namespace dunlin::series {

namespace {

// In the order `by_series`, times have a limit, so that no sum of a time and a duration overflows.
constexpr TimeSpan kLimitedTimes{-kTimeLimit, kTimeLimit};

TimeSpan limited(TimeSpan range) {
  return {std::clamp(range.first, -kTimeLimit, kTimeLimit),
          std::clamp(range.last, -kTimeLimit, kTimeLimit)};
}

SeriesSet::Options options_for(TimeSpan range, const SeriesCursor::Hints& hints) {
  using enum SeriesCursor::Order;
  const TimeSpan asked = limited(range);
  const bool within_hours =
      hints.resolution > 0 && hints.order != latest &&
      (hints.resolution < kHourMicros || counts_at(asked.last - 1) < asked.first);
  if (hints.order == by_series) {
    range = kLimitedTimes.intersection(
        {limited(range).first - (hints.before.count > 0 ? hints.before.distance : 0),
         limited(range).last + (hints.after.count > 0 ? hints.after.distance : 0)});
  }
  return {.reach = range,
          .provenance = hints.order != any,
          .expired = hints.expired || (hints.order == latest && !hints.raw_only),
          .within_hours = within_hours,
          .states = within_hours && hints.states,
          .joined = hints.joined,
          .latest = hints.order == latest,
          .empty_readings = hints.empty_readings,
          .plain_rows = hints.plain_rows,
          .join = hints.join,
          .holds = hints.holds,
          .counts_words = hints.counts_words,
          .with_values = hints.with_values};
}

}  // namespace

SeriesCursor::SeriesCursor(Snapshot& context, Selector selector, ChosenFields fields, Hints hints)
    : hints_(std::move(hints)),
      set_(context, selector, std::move(fields), options_for(selector.range(), hints_)),
      batch_(set_.new_batch()) {
  if (hints_.order == Order::latest) latest_.emplace(set_);
}

Result<void> SeriesCursor::read_together(std::deque<SeriesCursor>& cursors) {
  std::vector<std::pair<SeriesSet*, SeriesSet::HeadReader>> sets;
  for (SeriesCursor& each : cursors)
    sets.emplace_back(&each.set_, each.latest_->values().head_reader());
  return SeriesSet::read_together(sets);
}

Result<void> SeriesCursor::start() {
  const Selector& selector = set_.selector();
  const ReadSet::Scan scan{std::span(&set_.fields().stream->name, 1),
                           selector.nodes.empty() ? selector.names : selector.nodes,
                           latest_ ? selector.time_max : selector.time_min, selector.time_max};
  set_.context().read_set.add(scan);
  warn_of_estimated_times(set_.context(), scan);
  warn_of_hidden_columns(set_.context(), *set_.fields().stream);
  if (latest_) DUNLIN_TRY(note_latest_twins(set_.context(), selector, set_.fields()));
  if (latest_) return latest_->start(!hints_.raw_only);

  const ScanFilter raw = set_.filter(selector.range());
  const auto take_summary = [this](const PeriodSummary& summary) -> Result<bool> {
    DUNLIN_TRY(add_summary(summary));
    return !set_.is_stopped();
  };
  DUNLIN_TRY(hints_.order == Order::any && hints_.accepts
                 ? SummaryScan(set_.context()).run(raw, true, take_summary)
                 : note_withheld(set_.context(), raw));
  DUNLIN_TRY(note_repeats(set_.context(), raw));
  DUNLIN_TRY(set_.open());
  DUNLIN_ASSIGN(auto gaps, set_.gaps(selector.range()));
  DUNLIN_TRY(read_archives(set_, hints_, gaps));
  for (const ChunkIndex::FoundGap& gap : gaps) set_.index().note(gap);
  if (hints_.order == Order::any) return start_unordered();
  if (hints_.order == Order::by_series) return start_by_series();
  merger_.emplace(set_, selector.range(),
                  Merger::Options{.newest_first = hints_.order == Order::newest_first,
                                  .bytes_max = hints_.bytes_max > 0 ? hints_.bytes_max : 2 << 20});
  return merger_->start();
}

// Returns the next series to list chunks for, at least up to `end_min`.
std::span<Series* const> SeriesCursor::next_page(std::size_t end_min) {
  constexpr std::size_t kPageBytes = 4 << 20, kFirstSize = 16, kSizeMax = 4096;
  const std::size_t last = page_end_ - page_begin_;
  const std::size_t size =
      last == 0 ? kFirstSize
                : std::min({kPageBytes / (page_bytes_ / last + 1), 4 * last, kSizeMax});
  page_bytes_ = 0;
  page_begin_ = page_end_;
  page_end_ = std::clamp(page_begin_ + size, end_min, ranked_.size());
  while (hints_.order != Order::by_series && page_end_ < ranked_.size() &&
         ranked_[page_end_]->group < page_end_)
    ++page_end_;
  return ranked_.subspan(page_begin_, page_end_ - page_begin_);
}

Result<bool> SeriesCursor::next_group() {
  if (!std::exchange(started_, true)) {
    DUNLIN_TRY(start());
    set_.close();
    ranked_ = set_.ranked();
  }
  for (const Series* const each : group()) {
    set_.note_words(*each);
    if (latest_) latest_->values().forget(*each);
  }
  begin_ = end_;
  if (begin_ == ranked_.size()) return false;
  while (end_ < ranked_.size() && ranked_[end_]->group == begin_) ++end_;
  const TimeSpan range = set_.selector().range();
  unordered_ = hints_.order == Order::any;
  if (latest_ && end_ > page_end_) {
    const std::span<Series* const> page = next_page(end_);
    page_bytes_ = page.size() * set_.width() * sizeof(NearValue);
    DUNLIN_TRY(latest_->complete(page));
  } else if (unordered_ && end_ > page_end_) {
    queue_.emplace(
        set_, next_page(end_),
        SeriesChunks::Options{.times = range, .rollups = hints_.accepts && hints_.hourly});
  } else if (hints_.order == Order::oldest_first || hints_.order == Order::newest_first) {
    chunks_.clear();
    queue_.emplace(set_, group(),
                   SeriesChunks::Options{.times = range,
                                         .newest_first = hints_.order == Order::newest_first,
                                         .interleaved = true});
    merger_->begin(*group().front(), {}, &*queue_);
  }
  return true;
}

// The merger gets only the head, after next_unordered() has emptied the queue of chunks.
void SeriesCursor::allow_any_order() {
  unordered_ = true;
}

Result<const Batch*> SeriesCursor::next() {
  batch_.clear();
  for (bool more = !latest_; more && batch_.empty();) {
    DUNLIN_ASSIGN(more, unordered_ ? next_unordered() : false);
    if (more || !merger_) continue;
    DUNLIN_ASSIGN(more,
                  hints_.order == Order::by_series ? next_by_series() : merger_->next(batch_));
  }
  return batch_.empty() ? nullptr : static_cast<const Batch*>(&batch_);
}

Result<void> SeriesCursor::read_all() {
  while (true) {
    DUNLIN_ASSIGN(const bool more, next_group());
    if (!more) return {};
    DUNLIN_TRY(read_group());
  }
}

Result<void> SeriesCursor::read_group() {
  while (true) {
    DUNLIN_ASSIGN(const Batch* const batch, next());
    if (batch == nullptr) return {};
    DUNLIN_TRY(hints_.early(*batch));
  }
}

// ---- in any order ----

Result<void> SeriesCursor::start_unordered() {
  batch_.clear();
  const auto deliver = [this] {
    const Result<void> taken = hints_.early(batch_);
    batch_.clear();
    return taken;
  };
  return set_.read_head(set_.selector().range(), {batch_, deliver});
}

// Delivers the summary of a period in place of its withheld readings, if it counts.
Result<void> SeriesCursor::add_summary(const PeriodSummary& summary) {
  if (summary.form == PeriodSummary::Form::raw) return {};
  DUNLIN_ASSIGN(const Series* const found, set_.find(summary.log, tags_json(summary.tags)));
  if (found == nullptr) return {};
  ReadSet::Withheld& said = set_.context().read_set.withheld;
  const auto name_in = [&summary](ReadSet::Withheld::Devices& devices) {
    ReadSet::Withheld::add(devices, summary.log.node, summary.log.name);
  };
  const bool counts = summary.form == PeriodSummary::Form::summary;
  if (!counts || summary.corrected) name_in(said.lacking);
  said.corrected = said.corrected || summary.corrected;
  if (!counts) return {};
  if (summary.withheld->present.intersects(summary.entries))
    set_.hide(*summary.withheld->log, summary.entries);
  name_in(said.summarised);
  Rollup rollup{.times = {summary.first, summary.last}, .from = {&summary.log, 0, found->id}};
  if (!hints_.accepts(rollup))
    said.cut_seconds = std::max(said.cut_seconds, (summary.last - summary.first + 1) / 1'000'000);
  if (summary.first < set_.selector().time_min) return {};
  batch_.clear();
  batch_.series = found->id;
  std::vector<Catalog::TotalsPlaces>& places = totals_places_[&summary.shape];
  for (std::size_t i = 0; i < set_.width(); ++i) {
    const Catalog::Column& column = set_.fields().column(i);
    if (i == places.size()) {
      places.push_back(Catalog::totals_places(summary.shape.fields, column.declared));
      const auto min = static_cast<std::size_t>(places[i][1]);
      if (min < summary.shape.fields.size() && !summary.shape.fields[min].unit.empty()) {
        const std::string stream = summary.shape.stream->name.substr(kSummaryPrefix.size());
        set_.context().read_set.add_unit(stream + "." + column.declared,
                                         summary.shape.fields[min].unit);
      }
    }
    rollup.field = i;
    rollup.totals = summary.totals(places[i]);
    batch_.rollups.push_back(rollup);
    if (places[i][0] < 0 && column.type == "TEXT") name_in(said.lacking);  // summaries lack texts
  }
  return hints_.early(batch_);
}

Result<bool> SeriesCursor::next_unordered() {
  if (next_chunk_ >= chunks_.size()) {
    next_chunk_ = 0;
    return queue_->pop(chunks_);
  }
  const SeriesChunk& source = chunks_[next_chunk_++];
  batch_.series = source.series->id;
  DUNLIN_ASSIGN(const bool rolled_up, add_accepted_rollups(set_, source, hints_.order != Order::any,
                                                           hints_.accepts, batch_.rollups));
  if (!rolled_up) DUNLIN_TRY(set_.read_chunk(source, set_.selector().range(), batch_));
  // The caller keeps at most this much until the page's groups are complete.
  page_bytes_ += (batch_.size() * set_.width() / 4 + batch_.rollups.size()) * sizeof(Totals);
  return true;
}

// ---- series by series ----

Result<void> SeriesCursor::start_by_series() {
  const TimeSpan range = limited(set_.selector().range());
  const TimeSpan reach = options_for(range, hints_).reach;
  const std::size_t bytes = set_.context().catalog->has_history() ? 8 << 20 : 512 << 10;
  merger_.emplace(set_, range,
                  Merger::Options{.by_series = true,
                                  .fields_apart = hints_.fields_apart,
                                  .accepts = hints_.hourly ? hints_.accepts : AcceptRollup(),
                                  .bytes_max = hints_.bytes_max > 0 ? hints_.bytes_max : bytes});
  before_.emplace(set_, TimeSpan{reach.first, range.first - 1}, true, hints_.before.count,
                  hints_.rhythms);
  after_.emplace(set_, TimeSpan{range.last + 1, reach.last}, false, hints_.after.count);
  DUNLIN_TRY(merger_->start());
  if (!hints_.silent_series) set_.close();
  DUNLIN_TRY(before_->search_head());
  set_.close();
  DUNLIN_TRY(after_->search_head());
  ranked_ = set_.ranked();
  // If the head does not fit into memory, all series go through its earlier windows together.
  while (!merger_->is_last_window()) {
    end_ = ranked_.size();
    DUNLIN_TRY(read_group());
    at_ = end_ = page_begin_ = page_end_ = 0;
    DUNLIN_TRY(merger_->next_window());
  }
  return {};
}

// Finds the neighbours and the chunks of the next page.
Result<void> SeriesCursor::list_page() {
  const std::span<Series* const> page = next_page(at_ + 1);
  if (merger_->is_first_window()) DUNLIN_TRY(before_->search_chunks(page));
  if (merger_->is_last_window()) DUNLIN_TRY(after_->search_chunks(page));
  page_bytes_ =
      page.size() * set_.width() * (hints_.before.count + hints_.after.count) * sizeof(NearValue) +
      2 * set_.kept_bytes();
  page_chunks_.assign(page.size(), {});
  SeriesChunks queue(set_, page, {.times = merger_->window(), .rollups = true});
  while (true) {
    DUNLIN_ASSIGN(const bool more, queue.pop(chunks_));
    if (!more) return {};
    for (SeriesChunk& each : chunks_) {
      page_bytes_ += sizeof each;
      page_chunks_[each.series->rank - page_begin_].push_back(std::move(each));
    }
  }
}

Result<bool> SeriesCursor::next_by_series() {
  if (at_ == end_) return false;
  const Series& current = *ranked_[at_];
  batch_.series = current.id;
  if (stage_ == Stage::before) {
    if (at_ == page_end_) DUNLIN_TRY(list_page());
    merger_->begin(current, std::move(page_chunks_[at_ - page_begin_]), nullptr);
    before_->add_rollups(current, batch_.rollups);
    stage_ = Stage::within;
  } else if (stage_ == Stage::within) {
    DUNLIN_ASSIGN(const bool more, merger_->next(batch_));
    if (more) return true;
    if (merger_->is_last_window()) after_->add_rollups(current, batch_.rollups);
    stage_ = Stage::done;
  } else {
    before_->forget(current);
    set_.release_decoded(current);
    if (merger_->is_last_window()) after_->forget(current);
    stage_ = Stage::before;
    at_ += 1;
  }
  if (!std::ranges::is_sorted(batch_.rollups, {}, &Rollup::order))
    std::ranges::stable_sort(batch_.rollups, {}, &Rollup::order);
  return true;
}

}  // namespace dunlin::series
