#include "gateway/influxql/promql_advice.h"

#include "common/http/message.h"
#include "common/http/request_reader.h"

namespace dunlin::gateway {

namespace {

// Returns whether a request comes from the button "Save & test" of Grafana's data source.
bool is_test_of_grafana(const http::Request& request) {
  constexpr std::size_t kFormBytesMax = 1024;
  http::Request form;
  if (request.body.size() <= kFormBytesMax && !http::read_query(request.body, form)) return false;
  return request.parameter("query") == "1+1" || form.parameter("query") == "1+1";
}

http::Response advise_influxql(const http::Request& request) {
  // After that test, Grafana shows the error in the body only if the status is 200.
  return {is_test_of_grafana(request) ? 200 : 400, "application/json",
          R"({"status":"error","errorType":"bad_data","error":"This is Dunlin, which does not )"
          R"(answer PromQL. In Grafana, choose the data source InfluxDB with the query language )"
          R"(InfluxQL. Give it this URL without a path, any database and user, and a token from )"
          R"(`dunlin token add grafana --read` as the password"})"
          "\n"};
}

}  // namespace

void add_promql_advice(feature::Context& context) {
  // People also give Grafana the URL that Prometheus scrapes.
  for (const char* const path : {"/api/v1/query", "/api/v1/query_range", "/metrics/api/v1/query"}) {
    for (const char* const method : {"GET", "POST"})
      context.route(method, path, feature::Permission::anybody, advise_influxql);
  }
}

}  // namespace dunlin::gateway
