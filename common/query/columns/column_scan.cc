#include "common/query/columns/column_scan.h"

#include <numeric>

#include "common/query/columns/column_maker.h"
#include "common/query/columns/top_bar.h"
#include "common/query/sql/scan_notes.h"
#include "common/series/scan/segment_scan.h"

namespace dunlin::query {

namespace {

// Returns the question that SQLite would ask the table for these rows.
TableQuestion question_for(const Catalog& catalog, const RowsPlan& plan) {
  const RowChoice& choice = plan.choice;
  const std::vector<Catalog::Column>& columns = choice.table->columns;
  TableQuestion question;
  ScanFilter& filter = question.filter;
  filter.wanted.stream = choice.table->name;
  filter.wanted.table = true;
  filter.tags = choice.tags;
  filter.timed = choice.times.has_value();
  filter.time_min = choice.times.value_or(kAllTimes).first;
  filter.time_max = choice.times.value_or(kAllTimes).last;
  question.possible = filter.time_min <= filter.time_max;
  question.node = choice.node;
  if (choice.device) question.name = catalog.present_name(*choice.device);

  std::vector<bool>& used = question.used;
  used.resize(kOfStream + columns.size() + 1);
  used[kTimeKey] = filter.timed;
  for (const ScanColumn& each : plan.columns) {
    if (each.kind == ScanColumn::Kind::time) used[kTimeKey] = true;
    if (each.kind == ScanColumn::Kind::of_stream) used[kOfStream + each.index] = true;
  }
  for (const FieldCondition& each : choice.fields) used[kOfStream + each.column] = true;
  if (plan.top) used[kOfStream + plan.top->column] = true;
  for (std::size_t i = 0; i < columns.size(); ++i) {
    if (columns[i].is_tag &&
        std::ranges::count(choice.tags, columns[i].declared, &TagCondition::key) > 0)
      used[kOfStream + i] = true;
  }
  question.complete_filter();
  return question;
}

class ColumnScan final : public BatchSource {
 public:
  ColumnScan(Snapshot& context, RowsPlan plan, LookAtChunk look)
      : context_(context),
        plan_(std::move(plan)),
        look_(std::move(look)),
        cells_(context, plan_.choice.table),
        scan_(context),
        makers_(plan_.columns.size()) {}

  Result<void> start();
  Result<const RowBatch*> next() override;

 private:
  Result<const WantedFields*> look_at(const Chunk& chunk);
  Result<bool> is_needed(const Chunk& chunk);
  Result<bool> next_rows();
  void choose_rows();
  void choose_times(TimeSpan range);
  void choose_tag(const TagCondition& condition);
  RowList& all_places();
  void narrow();
  BatchColumn read(ScanColumn column, ColumnMaker& maker);
  BatchColumn read_field(std::size_t column, ColumnMaker& maker);

  Snapshot& context_;
  RowsPlan plan_;
  LookAtChunk look_;
  PlainCells cells_;
  SegmentScan scan_;
  std::shared_ptr<TotalsCache> cache_;  // null without history
  std::optional<TopBar> bar_;
  bool at_end_ = false, reads_tags_ = false;

  // What is known of the last chunk before it was decoded.
  struct KnownChunk {
    const Tags* tags = nullptr;
    bool in_range = false;  // all of its times are chosen
  };
  KnownChunk known_;
  WantedFields of_chunk_;

  std::size_t next_row_ = 0, end_row_ = 0;  // what is left of the scan's part
  PickedRows rows_;                         // those of the batch that match so far
  RowList listed_;                          // `rows_` may point to it
  RowList places_;                          // some places in `rows_`
  std::vector<std::int8_t> verdicts_;       // for the texts of a tag; -1 if it is still open
  ColumnMaker tested_;
  std::vector<ColumnMaker> makers_;
  RowBatch batch_;
};

Result<void> ColumnScan::start() {
  TableQuestion question = question_for(*context_.catalog, plan_);
  at_end_ = !question.possible;
  if (at_end_) return {};
  DUNLIN_TRY(ScanNotes().add(context_, question));
  const std::vector<Catalog::Column>& columns = plan_.choice.table->columns;
  reads_tags_ = !plan_.choice.tags.empty();
  for (std::size_t i = 0; i < columns.size(); ++i)
    reads_tags_ = reads_tags_ || (columns[i].is_tag && question.used[kOfStream + i]);
  of_chunk_ = question.filter.wanted;
  for (TagCondition& each : plan_.choice.tags) std::ranges::sort(each.values);
  batch_.columns.resize(plan_.columns.size());
  if (context_.catalog->has_history()) cache_ = TotalsCache::of(*context_.db);
  if (plan_.top && TopBar::suits(*plan_.top)) {
    bar_.emplace(*plan_.top);
    question.filter.choose_series = [this](std::vector<StoredSeries>& all) {
      return bar_->raise_by_rollups(scan_.index(), plan_.choice, cache_.get(), all);
    };
  }
  DUNLIN_TRY(scan_.start(std::move(question.filter)));
  scan_.look_at_chunks([this](const Chunk& chunk) { return look_at(chunk); });
  return ScanNotes::add_gaps(scan_.index(), true);
}

Result<const WantedFields*> ColumnScan::look_at(const Chunk& chunk) {
  DUNLIN_TRY(context_.check_time());
  known_ = {};
  const WantedFields& wanted = scan_.index().filter().wanted;
  if (!chunk.resolved) return &wanted;
  if (bar_ && !bar_->may_reach(chunk)) return static_cast<const WantedFields*>(nullptr);
  static const Tags kUnread;
  DUNLIN_ASSIGN(known_.tags,
                reads_tags_ ? scan_.index().shown_tags(chunk) : Result<const Tags*>(&kUnread));
  DUNLIN_ASSIGN(const bool needed, is_needed(chunk));
  if (!needed) return static_cast<const WantedFields*>(nullptr);
  known_.in_range =
      ChunkPreview::suits(chunk) &&
      plan_.choice.times.value_or(kAllTimes).intersection(chunk.times()) == chunk.times();
  of_chunk_.no_tags = true;
  of_chunk_.times =
      (plan_.choice.times && !known_.in_range) ||
      std::ranges::count(plan_.columns, ScanColumn::Kind::time, &ScanColumn::kind) > 0;
  return &std::as_const(of_chunk_);
}

Result<bool> ColumnScan::is_needed(const Chunk& chunk) {
  if (!matches(*known_.tags, plan_.choice.tags)) return false;
  if (!ChunkPreview::suits(chunk)) return true;
  ChunkPreview preview(scan_.index(), chunk, plan_.choice, known_.tags, cache_.get());
  if (look_) DUNLIN_TRY(look_(preview));
  return preview.may_match();
}

// Sets `rows_` to the next rows of the scan, few enough to bound the memory of a batch.
Result<bool> ColumnScan::next_rows() {
  constexpr std::size_t kCellsMax = 32'768, kRowsMin = 64;
  DUNLIN_TRY(context_.check_time());
  if (next_row_ == end_row_) {
    DUNLIN_ASSIGN(const bool more, scan_.next());
    if (!more) return false;
    if (scan_.source() > 0) known_ = {};
    next_row_ = scan_.part().begin;
    end_row_ = scan_.take_adjacent();
  }
  const std::size_t rows_max = std::max(kCellsMax / (plan_.columns.size() + 2), kRowsMin);
  rows_ = {next_row_, std::min(end_row_ - next_row_, rows_max)};
  next_row_ += rows_.count;
  return true;
}

RowList& ColumnScan::all_places() {
  places_.resize(rows_.count);
  std::iota(places_.begin(), places_.end(), 0U);
  return places_;
}

// Keeps those of `rows_` that are at `places_`.
void ColumnScan::narrow() {
  if (places_.size() == rows_.count) return;
  if (places_.empty()) {
    rows_ = {};
    return;
  }
  const std::size_t first = rows_[places_.front()];
  if (rows_[places_.back()] - first + 1 == places_.size()) {
    rows_ = {first, places_.size()};
    return;
  }
  for (std::uint32_t& place : places_) place = static_cast<std::uint32_t>(rows_[place]);
  listed_.swap(places_);
  rows_ = {first, listed_.size(), listed_.data()};
}

void ColumnScan::choose_times(TimeSpan range) {
  const BatchColumn times = tested_.times(scan_.part(), rows_);
  // A chunk of one series is in the order of time.
  if (known_.tags != nullptr && times.form == BatchColumn::Form::integers &&
      times.present.empty()) {
    const auto begin = std::ranges::lower_bound(times.integers, range.first);
    const auto end = std::upper_bound(begin, times.integers.end(), range.last);
    rows_ = {rows_.first + static_cast<std::size_t>(begin - times.integers.begin()),
             static_cast<std::size_t>(end - begin)};
    return;
  }
  keep_rows(all_places(), [&](std::uint32_t i) {
    return times.form == BatchColumn::Form::integers && range.contains(times.integers[i]) &&
           (times.present.empty() || times.present[i] != 0);
  });
  narrow();
}

void ColumnScan::choose_tag(const TagCondition& condition) {
  const SegmentRows::Columns& columns = *scan_.part().columns;
  const std::vector<Field>& fields = columns.shape->fields;
  const auto field = static_cast<std::size_t>(
      std::ranges::find(fields, condition.key, &Field::name) - fields.begin());
  const auto is_chosen = [&condition](std::string_view text) {
    return std::binary_search(condition.values.begin(), condition.values.end(), text);
  };
  const bool takes_none = is_chosen("");
  if (field >= std::min(fields.size(), columns.fields.size()) || !columns.fields[field].decoded()) {
    if (!takes_none) rows_ = {};
    return;
  }
  const FieldColumn& cells = columns.fields[field];
  const CellColumn& stored = cells.cells();
  verdicts_.assign(stored.dictionary.size(), -1);
  keep_rows(all_places(), [&](std::uint32_t i) {
    if (cells.tag(rows_[i]) != CellTag::text) return takes_none;
    const auto text = static_cast<std::size_t>(stored.texts[cells.place(rows_[i])]);
    if (verdicts_[text] < 0) verdicts_[text] = is_chosen(stored.dictionary[text]) ? 1 : 0;
    return verdicts_[text] == 1;
  });
  narrow();
}

// Narrows `rows_` to those that match.
void ColumnScan::choose_rows() {
  const RowChoice& choice = plan_.choice;
  if (choice.times && !known_.in_range) choose_times(*choice.times);
  for (const TagCondition& each : choice.tags) {
    if (known_.tags == nullptr && rows_.count > 0) choose_tag(each);
  }
  for (const FieldCondition& each : choice.fields) {
    if (rows_.count == 0) return;
    keep_fulfilling(read_field(each.column, tested_), each, all_places());
    narrow();
  }
  if (!bar_ || rows_.count == 0) return;
  bar_->keep_reaching(read_field(bar_->column(), tested_), all_places());
  narrow();
}

BatchColumn ColumnScan::read_field(std::size_t column, ColumnMaker& maker) {
  const SegmentRows::Columns& columns = *scan_.part().columns;
  const std::vector<Field>& fields = columns.shape->fields;
  const auto field = static_cast<std::size_t>(columns.shape->in_table.field_at(column));
  if (field >= std::min(fields.size(), columns.fields.size())) return {};
  const PlainCells::Source source{columns, field, column};
  if (known_.tags == nullptr || fields[field].type != FieldType::tag)
    return maker.field(cells_, source, rows_);
  const std::string_view text = tag_value(*known_.tags, fields[field].name);
  if (text.empty()) return {};
  cells_.note(source, true);
  return {.constant = text};
}

BatchColumn ColumnScan::read(ScanColumn column, ColumnMaker& maker) {
  switch (column.kind) {
    case ScanColumn::Kind::time:
      return maker.times(scan_.part(), rows_);
    case ScanColumn::Kind::device:
      return {.constant = std::string_view(scan_.log().name)};
    case ScanColumn::Kind::node:
      return {.constant = std::string_view(scan_.log().node)};
    case ScanColumn::Kind::of_stream:
      break;
  }
  return read_field(column.index, maker);
}

Result<const RowBatch*> ColumnScan::next() {
  while (!at_end_) {
    DUNLIN_ASSIGN(const bool more, next_rows());
    at_end_ = !more;
    if (at_end_) break;
    choose_rows();
    if (rows_.count == 0) continue;
    batch_.rows = rows_.count;
    for (std::size_t i = 0; i < makers_.size(); ++i)
      batch_.columns[i] = read(plan_.columns[i], makers_[i]);
    return &std::as_const(batch_);
  }
  return static_cast<const RowBatch*>(nullptr);
}

}  // namespace

Result<std::unique_ptr<BatchSource>> scan_columns(Snapshot& context, RowsPlan plan,
                                                  LookAtChunk look) {
  auto scan = std::make_unique<ColumnScan>(context, std::move(plan), std::move(look));
  DUNLIN_TRY(scan->start());
  return std::unique_ptr<BatchSource>(std::move(scan));
}

Result<std::unique_ptr<BatchSource>> scan_rows(Snapshot& context, RowsPlan plan) {
  return scan_columns(context, std::move(plan), {});
}

}  // namespace dunlin::query
