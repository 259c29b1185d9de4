#include "gateway/corrections/exchanges.h"

#include "common/api/request_body.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/fleet_tables.h"
#include "common/query/aggregate_scan.h"
#include "common/query/counter_source.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway {

namespace {

// A mark, with its step if the request has searched for one.
struct FoundExchange {
  query::ExchangeMark mark;
  std::optional<query::CounterStep> step = {};
};

// Returns the largest unmarked step that ends in the range, among all selected series.
Result<std::vector<FoundExchange>> find_exchange(series::Snapshot& context,
                                                 query::SeriesRequest request,
                                                 const series::ChosenFields& field, bool counts) {
  const TimeSpan watched = request.range();
  request.time_min -= query::CounterCourse::kMarginMicros;
  request.time_max += query::CounterCourse::kMarginMicros;
  DUNLIN_ASSIGN(const auto all, query::read_courses(context, request, field, watched));
  const query::SeriesCourse* owner = nullptr;
  query::CounterStep largest;
  for (const query::SeriesCourse& each : all) {
    const std::optional<query::CounterStep> step = each.course.largest_step(counts);
    if (!step || std::abs(step->amount) <= std::abs(largest.amount)) continue;
    owner = &each;
    largest = *step;
  }
  if (owner == nullptr)
    return {Errc::not_found, "the counter has no step in this time that is not yet marked"};
  DUNLIN_ASSIGN(Tags tags, tags_from_json(owner->tags));
  // The mark names the tags that its series lacks, so that it applies to no other series.
  for (const series::Catalog::Column& column : field.stream->columns) {
    if (column.is_tag && tag_value(tags, column.declared).empty())
      tags.emplace_back(column.declared, "");
  }
  const series::Metadata::Key key{field.stream->declared, field.column(0).declared,
                                  owner->log->name, std::move(tags)};
  return std::vector<FoundExchange>{
      {{largest.times, counts ? std::nullopt : std::optional(largest.amount), key}, largest}};
}

Result<std::vector<FoundExchange>> find_marks(const series::Snapshot& context,
                                              const query::SeriesRequest& request,
                                              const series::ChosenFields& field) {
  std::vector<FoundExchange> found;
  for (query::ExchangeMark& mark : query::ExchangeMark::all_of(
           *context.metadata, field.stream->declared, field.column(0).declared)) {
    const auto is_owner = [&](const std::string& name) {
      return context.catalog->present_name(name) == mark.series.device;
    };
    if (request.range().contains(mark.times.last) &&
        series::matches(mark.series.tags, request.where) &&
        (request.names.empty() || std::ranges::any_of(request.names, is_owner)))
      found.push_back({std::move(mark)});
  }
  if (found.empty()) return {Errc::not_found, "the counter has no mark in this time"};
  return found;
}

nlohmann::json describe_exchange(const FoundExchange& found) {
  const auto& [mark, step] = found;
  nlohmann::json out{{"device", mark.series.device},
                     {"tags", nlohmann::json::object()},
                     {"before", mark.times.first},
                     {"after", mark.times.last}};
  for (const auto& [key, value] : mark.series.tags) out["tags"][key] = value;
  if (step) out.update({{"old_value", step->from}, {"new_value", step->to}});
  return out;
}

}  // namespace

Result<nlohmann::json> post_exchange(query::Reader& reader, const CorrectionWriter& writer,
                                     const http::Request& request) {
  using Names = std::vector<std::string>;
  using Conditions = std::map<std::string, Names>;
  api::Body body(request);
  query::SeriesRequest asked{.stream = body.get<std::string>("stream"),
                             .fields = {body.get<std::string>("field")}};
  asked.names = body.get<Names>("devices", Names());
  for (const auto& [key, values] : body.get<Conditions>("tags", Conditions()))
    asked.where.push_back({key, values});
  const auto from = body.get<UtcMicros>("from"), to = body.get<UtcMicros>("to");
  const auto action = body.get<std::string>("action", "exchange");
  const bool dry_run = body.get<bool>("dry_run", false);
  body.require(from < to && !series::is_open_end(from) && !series::is_open_end(to),
               "from and to are times in microseconds, and from must be the earlier one");
  body.require(action == "exchange" || action == "consumption" || action == "undo",
               "action is exchange, consumption or undo");
  DUNLIN_TRY(body.check());
  asked.time_min = from;
  asked.time_max = to - 1;

  series::Metadata present;
  std::vector<FoundExchange> found;
  const auto search = [&](series::Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const series::ChosenFields field,
                  series::choose_fields(*context.catalog, asked.stream, asked.fields));
    DUNLIN_TRY(query::resolve_tags(asked, *field.stream));
    present = *context.metadata;
    DUNLIN_ASSIGN(found, action == "undo"
                             ? find_marks(context, asked, field)
                             : find_exchange(context, asked, field, action == "consumption"));
    return {};
  };
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, search));
  if (action != "undo" && present.rows().size() >= series::Metadata::kRowsMax)
    return {Errc::invalid_argument, "fleet_metadata is full"};
  nlohmann::json marks = nlohmann::json::array();
  for (const FoundExchange& each : found) {
    marks.push_back(describe_exchange(each));
    if (dry_run) continue;
    const series::Metadata::Key key = each.mark.key();
    series::Metadata::Row row = action == "undo" ? series::Metadata::Row() : each.mark.row();
    if (const auto known = present.rows().find(key); known != present.rows().end()) {
      row.stored = known->second.stored;
      row.hides = known->second.hides;
    }
    const fleet::PlanWriter plan{writer.tables, writer.user, utc_now()};
    DUNLIN_TRY(plan.put_metadata(present, key, row));
  }
  return nlohmann::json{{"marks", marks}};
}

}  // namespace dunlin::gateway
