// Serves /v1/series, and the list of the aggregates that it takes.
#include "gateway/feature.h"

#include <functional>

#include <nlohmann/json.hpp>

#include "common/query/aggregate.h"
#include "gateway/series/series_endpoint.h"

namespace dunlin::gateway {

namespace {

using nlohmann::json;

http::Response list_aggregates(const http::Request&) {
  json rows = json::array();
  for (const query::AggregateType& type : query::aggregate_types())
    rows.push_back(
        json::array({type.usage(), type.title, query::Aggregate{&type}.holds() ? 1 : 0}));
  const json table{{"columns", {"name", "title", "holds"}}, {"rows", rows}, {"truncated", false}};
  return {.body = table.dump() + "\n"};
}

Result<void> start_series(Context& context) {
  api::Queries& queries = api_of(context).queries();
  context.route("GET", "/v1/series", Permission::read_own,
                std::bind_front(answer_series, std::ref(queries)),
                {"stream", "fields", "values", "from", "to", "bucket", "points", "node", "device",
                 "label", "tag.KEY", "group_by", "by_device", "fill", "hold", "timezone", "format",
                 "completeness", "original"});
  context.route("GET", "/v1/aggregates", Permission::read_own, list_aggregates);
  return {};
}

}  // namespace

Feature series_feature(config::Table&) {
  return {.start = start_series};
}

}  // namespace dunlin::gateway
