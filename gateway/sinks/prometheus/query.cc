#include "gateway/sinks/prometheus/query.h"

#include <charconv>
#include <cmath>
#include <nlohmann/json.hpp>

#include "common/base/text/json.h"
#include "gateway/remote_server.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway::remote_write {

Result<std::vector<NotedSeries>> parse_answer(std::string_view answer) {
  using nlohmann::json;
  const Error wrong{Errc::malformed,
                    "the answer to a query is not that of Prometheus; let the "
                    "url of [sink.query] end with /api/v1/query"};
  const json parsed = parse_json(answer);
  const auto member = [](const json& object, const char* key) -> const json& {
    static const json kAbsent;
    return object.contains(key) ? object[key] : kAbsent;
  };
  const json& result = member(member(parsed, "data"), "result");
  if (!result.is_array()) return wrong;
  std::vector<NotedSeries> all;
  const auto take = [&](const json& sample) {
    if (!sample.is_array() || sample.size() != 2 || !sample[0].is_number() ||
        !sample[1].is_string())
      return false;
    const std::string& text = sample[1].get_ref<const std::string&>();
    const double time = sample[0].get<double>();
    double value = 0;
    std::from_chars(text.data(), text.data() + text.size(), value);
    if (!(value > 0 && value < 1e12 && std::abs(time) < 1e12)) return false;
    all.back().values[std::llround(time * 1000)] = static_cast<std::int64_t>(value);
    return true;
  };
  for (const json& series : result) {
    all.emplace_back();
    for (const auto& label : member(series, "metric").items())
      if (label.value().is_string())
        all.back().labels[label.key()] = label.value().get<std::string>();
    if (series.contains("value") && !take(series["value"])) return wrong;
    for (const json& sample : member(series, "values")) {
      if (!take(sample)) return wrong;
    }
  }
  return all;
}

Result<std::vector<NotedSeries>> run_query(RemoteServer& server, std::string_view promql,
                                           std::int64_t time, const std::stop_token& stop) {
  // Without nocache, VictoriaMetrics ignores the last 30 seconds.
  std::string form = "nocache=1&time=" + std::to_string(time) + "&query=";
  for (const char& c : promql) form += "%" + to_hex(as_bytes(std::string_view(&c, 1)));
  const Result<RemoteServer::Answer> answer = server.post({.body = form}, stop);
  if (!answer.ok()) return {answer.error().code, "no answer to a query: " + answer.error().context};
  if (answer->status != 200) return refusal_of("the URL for queries", *answer);
  return parse_answer(answer->body);
}

}  // namespace dunlin::gateway::remote_write
