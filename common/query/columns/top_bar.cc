#include "common/query/columns/top_bar.h"

#include "common/query/series_names.h"

namespace dunlin::query {

double TopBar::score(const ValueView& value) const {
  double number = std::holds_alternative<std::monostate>(value) ? -HUGE_VAL : HUGE_VAL;
  if (const auto* const real = std::get_if<double>(&value)) number = *real;
  if (const auto* const whole = std::get_if<std::int64_t>(&value))
    number = static_cast<double>(*whole);
  return top_.descending ? number : -number;
}

void TopBar::raise_by(double score) {
  if (score <= bar_) return;
  best_.push_back(score);
  std::ranges::push_heap(best_, std::greater());
  if (best_.size() < top_.count) return;
  bar_ = std::max(bar_, best_.front());
  std::ranges::pop_heap(best_, std::greater());
  best_.pop_back();
}

// Returns the `best` of the chunk's ChunkScore.
Result<double> TopBar::raise_by_hours(ChunkPreview& chunk) {
  DUNLIN_ASSIGN(const ExactHours* const hours, chunk.hours(top_.column));
  if (hours == nullptr) return HUGE_VAL;
  double best = -HUGE_VAL;
  for (const ExactHours::Hour& each : hours->hours) {
    if (best_score(each) < bar_) continue;
    DUNLIN_ASSIGN(const ChunkPreview::Match match, chunk.match(each.start));
    if (match != ChunkPreview::Match::none) best = std::max(best, best_score(each));
    if (match == ChunkPreview::Match::all) raise_by(best_score(each));
  }
  return best;
}

// Does the same, and remembers the score. It is infinite if the scan must read the chunk.
Result<double> TopBar::raise_by(ChunkPreview& chunk) {
  constexpr std::size_t kChunksMax = 500'000;  // the scan reads all further ones
  DUNLIN_ASSIGN(const std::optional<ChunkTotals> totals, chunk.totals(top_.column));
  const bool may_count = !totals || (totals->count > 0 && best_score(*totals) >= bar_);
  DUNLIN_ASSIGN(const double best, may_count ? raise_by_hours(chunk) : -HUGE_VAL);
  // NULL comes first in ascending order.
  if (!top_.descending && !(totals && chunk.is_complete(totals->count))) return HUGE_VAL;
  if (chunks_.size() < kChunksMax) chunks_.push_back({chunk.chunk().info.id, best});
  return best;
}

// Returns the greatest score of the series' chunks.
Result<double> TopBar::raise_by(const StoredSeries& series, ChunkIndex& index,
                                const RowChoice& choice, TotalsCache* cache) {
  double best = -HUGE_VAL;
  ChunkQueue queue(index, {index.times()});
  queue.add(series);
  for (std::vector<Chunk> chunks; !queue.empty();) {
    DUNLIN_TRY(index.snapshot().check_time());
    DUNLIN_TRY(queue.pop(chunks));
    for (const Chunk& chunk : chunks) {
      if (!ChunkPreview::suits(chunk)) {
        best = HUGE_VAL;
        continue;
      }
      if (!choice.tags.empty()) {
        DUNLIN_ASSIGN(const Tags* const tags, index.shown_tags(chunk));
        if (!matches(*tags, choice.tags)) continue;
      }
      ChunkPreview preview(index, chunk, choice, nullptr, cache);
      DUNLIN_ASSIGN(const double of_chunk, raise_by(preview));
      best = std::max(best, of_chunk);
    }
  }
  return best;
}

Result<void> TopBar::raise_by_rollups(ChunkIndex& index, const RowChoice& choice,
                                      TotalsCache* cache, std::vector<StoredSeries>& all) {
  std::vector<double> scores;
  for (const StoredSeries& each : all) {
    DUNLIN_ASSIGN(scores.emplace_back(), raise_by(each, index, choice, cache));
  }
  std::vector<StoredSeries> reaching;
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (scores[i] >= bar_) reaching.push_back(std::move(all[i]));
  }
  all = std::move(reaching);
  std::ranges::sort(chunks_, {}, &ChunkScore::id);
  best_.clear();  // these rows will come again
  return {};
}

bool TopBar::may_reach(const Chunk& chunk) const {
  const auto found = std::ranges::lower_bound(chunks_, chunk.info.id, {}, &ChunkScore::id);
  return found == chunks_.end() || found->id != chunk.info.id || found->best >= bar_;
}

void TopBar::keep_reaching(const BatchColumn& values, RowList& rows) {
  using Form = BatchColumn::Form;
  using Op = FieldCondition::Op;
  const bool numbers =
      values.form == Form::integers || values.form == Form::reals || values.form == Form::decimals;
  // This is only faster than the test below.
  if (numbers && std::abs(bar_) < 0x1p53 && (top_.descending || values.present.empty())) {
    const FieldCondition reaches{0, top_.descending ? Op::at_least : Op::at_most,
                                 top_.descending ? bar_ : -bar_};
    keep_fulfilling(values, reaches, rows);
  }
  const auto is_text = [&](std::uint32_t row) {
    return !numbers && std::holds_alternative<std::string_view>(values[row]);
  };
  for (const std::uint32_t row : rows) {
    if (!is_text(row)) raise_by(score(values[row]));
  }
  keep_rows(rows, [&](std::uint32_t row) { return is_text(row) || score(values[row]) >= bar_; });
}

}  // namespace dunlin::query
