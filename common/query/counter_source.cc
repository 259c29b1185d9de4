#include "common/query/counter_source.h"

#include <charconv>

#include "common/base/text/text.h"
#include "common/series/cursor.h"
#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

constexpr char kExchangeTag[] = "@exchange";
constexpr std::string_view kExchangeLabel = "exchange of ", kConsumptionLabel = "consumption";

// Collects the courses of the series that a cursor delivers.
class CourseList {
 public:
  CourseList(TimeSpan watched, const CounterSource& source) : watched_(watched), source_(source) {}

  void add(const Series& series, const Batch& batch) {
    const auto [place, fresh] = places_.try_emplace(series.id, all_.size());
    if (fresh) {
      const auto is_marked = [marks = source_.marks_of(series, 0)](TimeSpan step) {
        return std::ranges::any_of(marks,
                                   [step](const ExchangeMark& each) { return each.touches(step); });
      };
      all_.push_back({series.log, series.tags, CounterCourse(watched_, is_marked)});
    }
    CounterCourse& course = all_[place->second].course;
    const auto add_rows = [&](std::size_t begin, std::size_t end) {
      for (std::size_t row = begin; row < end; ++row) {
        if (const auto number = batch.fields[0][row].as_number())
          course.add(batch.times[row], *number);
      }
    };
    batch.in_order(add_rows, [&course](const Rollup& rollup) { course.add(rollup); });
  }
  std::vector<SeriesCourse> finish() && {
    for (SeriesCourse& each : all_) each.course.finish();
    return std::move(all_);
  }

 private:
  TimeSpan watched_;
  const CounterSource& source_;
  std::map<std::uint32_t, std::size_t> places_;
  std::vector<SeriesCourse> all_;
};

Result<void> add_computed_courses(Snapshot& context, const SeriesRequest& request,
                                  const ComputedValue& value, CourseList& out) {
  DUNLIN_ASSIGN(const auto cursor, value.open(context, request, ComputedValue::Use::aggregates));
  while (true) {
    DUNLIN_ASSIGN(const Batch* const batch, cursor->next());
    if (batch == nullptr) return {};
    out.add(cursor->series(batch->series), *batch);
  }
}

Result<void> add_stored_courses(Snapshot& context, const Selector& selector,
                                const ChosenFields& field, bool raw, CourseList& out) {
  std::optional<SeriesCursor> cursor;
  const auto take = [&](const Batch& batch) {
    out.add(cursor->series(batch.series), batch);
    return Result<void>();
  };
  cursor.emplace(context, selector, field,
                 SeriesCursor::Hints{.order = SeriesCursor::Order::by_series,
                                     .early = take,
                                     .accepts = [](const Rollup& each) { return each.resets >= 0; },
                                     .hourly = !raw,
                                     .expired = true,
                                     .before = {raw ? 1U : 0U}});
  return cursor->read_all();
}

}  // namespace

// ---- marks ----

std::vector<ExchangeMark> ExchangeMark::all_of(const Metadata& metadata, const std::string& stream,
                                               const std::string& field) {
  std::vector<ExchangeMark> marks;
  for (const auto* const each : metadata.rows_of(stream, field)) {
    const auto& [key, row] = *each;
    const std::string_view times = tag_value(key.tags, kExchangeTag);
    const std::size_t slash = times.find('/');
    if (slash == std::string_view::npos || !row.label) continue;
    const auto first = number_from<UtcMicros>(times.substr(0, slash)),
               last = number_from<UtcMicros>(times.substr(slash + 1));
    std::optional<double> jump;
    if (row.label->starts_with(kExchangeLabel))
      jump = number_in_text(std::string_view(*row.label).substr(kExchangeLabel.size()));
    if (!first || !last || (!jump && row.label != kConsumptionLabel)) continue;
    marks.push_back({{*first, *last}, jump, key});
    std::erase_if(marks.back().series.tags,
                  [](const auto& tag) { return tag.first == kExchangeTag; });
  }
  return marks;
}

Metadata::Key ExchangeMark::key() const {
  Metadata::Key key = series;
  key.tags.emplace_back(kExchangeTag,
                        std::to_string(times.first) + "/" + std::to_string(times.last));
  std::ranges::sort(key.tags);
  return key;
}

Metadata::Row ExchangeMark::row() const {
  if (!jump) return {.label = std::string(kConsumptionLabel)};
  char text[32];
  return {.label = std::string(kExchangeLabel)
                       .append(text, std::to_chars(text, text + sizeof text, *jump).ptr)};
}

bool ExchangeMark::is_for(const Catalog::Log& log, const Tags& tags) const {
  return (series.device.empty() || series.device == log.name) &&
         std::ranges::all_of(series.tags, [&tags](const auto& tag) {
           return tag_value(tags, tag.first) == tag.second;
         });
}

// ---- courses ----

Result<std::vector<SeriesCourse>> read_courses(Snapshot& context, const SeriesRequest& request,
                                               const ChosenFields& field, TimeSpan watched) {
  const CounterSource source(context, request, field);
  CourseList list(watched, source);
  ReadSet said = std::exchange(context.read_set, {});
  const ComputedValue* const computed = ComputedValues::of(context, *field.stream);
  const Result<void> read =
      computed != nullptr ? add_computed_courses(context, request, *computed, list)
                          : add_stored_courses(context, request, field, !watched.empty(), list);
  context.read_set = std::move(said);
  DUNLIN_TRY(read);
  return std::move(list).finish();
}

CounterSource::CounterSource(Snapshot& context, const SeriesRequest& request,
                             const ChosenFields& fields)
    : context_(context), request_(request), fields_(fields), marks_(fields.columns.size()) {
  for (std::size_t i = 0; i < marks_.size() && context.metadata != nullptr; ++i) {
    marks_[i] =
        ExchangeMark::all_of(*context.metadata, fields.stream->declared, fields.column(i).declared);
  }
}

std::vector<ExchangeMark> CounterSource::marks_of(const Series& series, std::size_t field) const {
  std::vector<ExchangeMark> own;
  if (marks_[field].empty()) return own;
  const Tags tags = tags_from_json(series.tags).value_or(Tags());
  std::ranges::copy_if(marks_[field], std::back_inserter(own),
                       [&](const ExchangeMark& each) { return each.is_for(*series.log, tags); });
  return own;
}

bool CounterSource::accepts(const Rollup& rollup) const {
  return rollup.resets >= 0 &&
         std::ranges::none_of(marks_[rollup.field], [&rollup](const ExchangeMark& each) {
           return each.touches(rollup.times) &&
                  (each.series.device.empty() || each.series.device == rollup.from.log->name);
         });
}

CounterCourse CounterSource::course_of(const Catalog::Log& log, const std::string& tags,
                                       std::size_t field, TimeSpan times) {
  if (!outcome_.ok()) return CounterCourse();
  ChosenFields one = fields_;
  one.columns = {fields_.columns[field]};
  one.stored.clear();
  SeriesRequest request{.stream = request_.stream, .aggregates = request_.aggregates};
  request.nodes = request_.nodes;
  request.names = request_.names;
  request.where = request_.where;
  if (ComputedValues::of(context_, *one.stream) == nullptr) {
    request.nodes = {log.node};
    request.where.clear();
    for (const auto& [key, value] : tags_from_json(tags).value_or(Tags()))
      request.where.push_back({key, {value}});
  }
  request.time_min = times.first - CounterCourse::kMarginMicros;
  request.time_max = times.last + CounterCourse::kMarginMicros;
  request.label = [&](const SeriesName& series) -> Result<std::optional<std::string>> {
    if (series.node != log.node || series.tags != tags) return {std::nullopt};
    return std::optional(std::string());
  };
  Result<std::vector<SeriesCourse>> found = read_courses(context_, request, one);
  if (!found.ok()) outcome_ = found.error();
  return found.ok() && !found->empty() ? std::move(found->front().course) : CounterCourse();
}

}  // namespace dunlin::query
