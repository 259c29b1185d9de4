#include "common/api/read/reading_endpoints.h"

#include <nlohmann/json.hpp>

#include "common/base/telemetry/log.h"
#include "common/query/output/format_table.h"

namespace dunlin::api {

std::vector<series::TagCondition> tag_conditions_of(const http::Request& request) {
  constexpr std::string_view kPrefix = "tag.";
  std::vector<series::TagCondition> conditions;
  for (const auto& [name, value] : request.query) {
    if (!name.starts_with(kPrefix)) continue;
    const std::string key = name.substr(kPrefix.size());
    if (conditions.empty() || conditions.back().key != key) conditions.push_back({key, {}});
    conditions.back().values.push_back(value);
  }
  return conditions;
}

std::vector<feature::Route> ReadingEndpoints::routes() {
  using enum feature::Permission;
  return {{"GET",
           "/v1/readings",
           read,
           std::bind_front(&ReadingEndpoints::follow, this),
           {"stream", "tag.KEY"}}};
}

http::Response ReadingEndpoints::follow(const http::Request& request) {
  const std::shared_ptr<void> place(nullptr, [this](void*) { --followers_; });
  ++followers_;
  const auto tail =
      series::Tail::open(context_.log_path(), request.parameter("stream").value_or(""));
  if (!tail.ok()) return http::problem(tail.error());
  const auto more = [place, tail = *tail,
                     where = tag_conditions_of(request)](bool idle) -> std::optional<std::string> {
    const auto readings = tail->next();
    if (!readings.ok()) {
      telemetry::warn("tail_failed", {{"error", readings.error().message()}});
      return std::nullopt;
    }
    std::string lines;
    const auto say = [&lines](const char* key, const std::string& stream) {
      lines += nlohmann::json{{key, stream}}.dump(-1, ' ', false,
                                                  nlohmann::json::error_handler_t::replace) +
               "\n";
    };
    for (const auto& [stream, time] : tail->take_missed()) say("missed", stream);
    for (const std::string& stream : tail->take_withheld()) say("withheld", stream);
    for (const series::Reading& reading : *readings) {
      if (series::has_tags(reading, where)) lines += query::format_json(reading) + "\n";
    }
    // An empty line keeps the connection alive, and makes the server call this function again.
    return lines.empty() && (idle || tail->has_more()) ? "\n" : lines;
  };
  return {.content_type = "application/x-ndjson", .body = "\n", .more = more};
}

}  // namespace dunlin::api
