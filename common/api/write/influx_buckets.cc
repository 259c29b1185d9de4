#include "common/api/write/influx_buckets.h"

#include <nlohmann/json.hpp>

#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/http/json_text.h"

namespace dunlin::api {

namespace {

constexpr const char* kOrganisationId = "0000000000000001";

http::Response version2_reply(const nlohmann::json& body, int status = 200) {
  return {.status = status,
          .body = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n"};
}

// A query of Flux that asks for the keys in a bucket.
struct KeysQuery {
  InfluxDatabases::List list;
  std::string bucket;
};

// Recognises the two queries with which ioBroker's adapter starts.
std::optional<KeysQuery> keys_query(const http::Request& request) {
  const std::string flux = text_of(parse_json(request.body), "query");
  for (const auto& [function, list] : {std::pair("tagKeys", InfluxDatabases::List::tag_keys),
                                       std::pair("fieldKeys", InfluxDatabases::List::field_keys)}) {
    const std::string start =
        std::string("import \"influxdata/influxdb/schema\" schema.") + function + "(bucket: \"";
    const std::size_t end = flux.find_first_of("\"\\", start.size());
    if (flux.starts_with(start) && end != flux.npos && flux.substr(end) == "\")")
      return KeysQuery{list, flux.substr(start.size(), end - start.size())};
  }
  return std::nullopt;
}

// Shows the databases as buckets.
struct InfluxBuckets {
  const InfluxDatabases& influx;

  static std::string id_for(const std::string& name) {
    return to_hex(sha256(as_bytes(name))).substr(0, 16);
  }

  std::int64_t seconds_kept(const std::string& name) const {
    const series::RetentionRules& rules = *influx.policies;
    return rules.keep("*", rules.tag_of(name), kSamplesTrack).raw / std::chrono::seconds(1);
  }

  nlohmann::json bucket(const std::string& name) const {
    const nlohmann::json rule{{"type", "expire"}, {"everySeconds", seconds_kept(name)}};
    return {{"id", id_for(name)},
            {"orgID", kOrganisationId},
            {"type", "user"},
            {"name", name},
            {"retentionRules", nlohmann::json::array({rule})}};
  }

  Result<std::vector<std::string>> names() const {
    return influx.list(InfluxDatabases::List::names, "");
  }

  // Answers in Flux's annotated CSV.
  Result<http::Response> keys(const KeysQuery& query) const {
    DUNLIN_ASSIGN(const std::vector<std::string> all, influx.list(query.list, query.bucket));
    std::string csv =
        "#datatype,string,long,string\r\n#group,false,false,false\r\n#default,_result,,\r\n"
        ",result,table,_value\r\n";
    for (const std::string& key : all) csv += ",,0," + double_quoted(key) + "\r\n";
    return http::Response{.content_type = "text/csv", .body = csv + "\r\n"};
  }

  // Each bucket is mapped to the database of its name, and to no other.
  nlohmann::json mapping(const std::string& name) const {
    const series::RetentionRules& rules = *influx.policies;
    return {{"id", id_for(name)},
            {"orgID", kOrganisationId},
            {"bucketID", id_for(name)},
            {"database", name},
            {"retention_policy", rules.policy_of(rules.tag_of(name))},
            {"default", true}};
  }

  Result<http::Response> list_mappings(const http::Request& request) const {
    DUNLIN_ASSIGN(const std::vector<std::string> all, names());
    nlohmann::json content = nlohmann::json::array();
    for (const std::string& name : all) {
      if (request.parameter("db").value_or(name) == name &&
          request.parameter("bucketID").value_or(id_for(name)) == id_for(name))
        content.push_back(mapping(name));
    }
    return version2_reply({{"content", content}});
  }

  Result<http::Response> confirm_mapping(const http::Request& request) const {
    const nlohmann::json body = parse_json(request.body);
    const std::string name = text_of(body, "database");
    if (text_of(body, "bucketID") != id_for(name))
      return {Errc::invalid_argument, "database must be the name of the bucket with this bucketID"};
    return version2_reply(mapping(name), 201);
  }

  Result<http::Response> list(const http::Request& request) const {
    const auto number = [&request](const char* key, std::size_t fallback) {
      return number_from<std::size_t>(request.parameter(key).value_or("")).value_or(fallback);
    };
    // Every name works as a bucket.
    std::vector<std::string> all{request.parameter("name").value_or("")};
    if (all[0].empty()) {
      DUNLIN_ASSIGN(all, names());
    } else {
      DUNLIN_TRY(influx.created.add(influx.client, all[0]));
    }
    if (const auto id = request.parameter("id"))
      std::erase_if(all, [&id](const std::string& name) { return id_for(name) != *id; });
    nlohmann::json buckets = nlohmann::json::array();
    const std::size_t limit = number("limit", all.size());
    for (std::size_t i = number("offset", 0); i < all.size() && buckets.size() < limit; ++i)
      buckets.push_back(bucket(all[i]));
    return version2_reply({{"links", {{"self", request.path}}}, {"buckets", buckets}});
  }

  // A token must not delete readings, so a client may only ask for the retention that holds
  // already.
  Result<void> check_unchanged(const std::string& name, const nlohmann::json& body) const {
    if (body.value("name", name) != name)
      return {Errc::invalid_argument, "a bucket keeps its name"};
    if (!body.contains("retentionRules")) return {};
    const nlohmann::json& rules = body.at("retentionRules");
    const double wanted = rules.empty() ? 0.0 : rules.at(0).value("everySeconds", 0.0);
    if (wanted == static_cast<double>(seconds_kept(name))) return {};
    return {Errc::invalid_argument,
            "a client cannot change the retention of a bucket; set the same duration with `dunlin "
            "retention set '*' --database " +
                name + "`"};
  }

  Result<http::Response> answer(const http::Request& request) const try {
    if (request.path == "/api/v2/query") return keys(*keys_query(request));
    if (request.path == "/api/v2/dbrps")
      return request.method == "POST" ? confirm_mapping(request) : list_mappings(request);
    if (request.method == "POST") {
      const nlohmann::json body = parse_json(request.body);
      const std::string name = body.at("name").get<std::string>();
      DUNLIN_TRY(check_unchanged(name, body));
      DUNLIN_TRY(influx.created.add(influx.client, name));
      return version2_reply(bucket(name), 201);
    }
    if (request.path == "/api/v2/buckets") return list(request);
    DUNLIN_ASSIGN(const std::vector<std::string> all, names());
    for (const std::string& name : all) {
      if (!request.path.ends_with("buckets/" + id_for(name))) continue;
      if (request.method == "PATCH") DUNLIN_TRY(check_unchanged(name, parse_json(request.body)));
      return version2_reply(bucket(name));
    }
    return {Errc::not_found, "bucket not found"};
  } catch (const nlohmann::json::exception&) {
    return {Errc::invalid_argument, R"(write the body like {"name": "home"})"};
  }
};

void end_version2(http::Deferred& out, const Result<http::Response>& answer) {
  if (answer.ok()) {
    out.begin({.status = answer->status, .content_type = answer->content_type});
    return out.end(answer->body);
  }
  const int status = http::problem(answer.error()).status;
  const char* const code = status == 404 ? "not found" : status < 500 ? "invalid" : "unavailable";
  out.fail(version2_reply({{"code", code}, {"message", answer.error().context}}, status));
}

}  // namespace

std::string database_creator(const Guard& guard, const http::Request& request) {
  if (!request.token.empty()) return request.client;  // spares a password check
  const Rights rights = guard.rights_of(request, false);
  if (rights.token) return rights.client;
  if (rights.write) return "";
  return rights.role.empty() ? "anonymous" : rights.client;
}

http::Response influx_head(int status, bool csv) {
  return {.status = status,
          .content_type = csv ? "text/csv" : "application/json",
          .headers = {{"X-Influxdb-Version", "1.8.10"}, {"X-Influxdb-Build", "Dunlin"}}};
}

void add_influx_buckets(feature::Context& context, Queries& queries, const OpenDatabases& open) {
  const auto ready = [](const http::Request&) { return version2_reply({{"status", "ready"}}); };
  // There is one organisation, and it has the name that the client expects.
  const auto organisations = [](const http::Request& request) {
    const nlohmann::json only{{"id", kOrganisationId},
                              {"name", request.parameter("org").value_or("dunlin")}};
    return version2_reply(
        {{"links", {{"self", request.path}}}, {"orgs", nlohmann::json::array({only})}});
  };
  const auto buckets = [&queries, open](const http::Request& request) {
    if (request.body.size() > 4096)
      return http::problem({Errc::too_large, "the body may have at most 4096 bytes"});
    return queries.submit(
        QueryPool::Kind::other,
        [open, request](query::Reader& reader, http::Deferred& out, const std::stop_token&) {
          const Result<InfluxDatabases> influx = open(request, reader);
          if (!influx.ok()) return end_version2(out, influx.error());
          end_version2(out, InfluxBuckets{*influx}.answer(request));
        });
  };
  const auto flux = [buckets](const http::Request& request) {
    if (keys_query(request)) return buckets(request);
    constexpr const char* kWhy =
        "Dunlin has no Flux; send InfluxQL to /query of a gateway, or SQL to /v1/sql. In Grafana, "
        "choose the query language InfluxQL";
    return version2_reply({{"code", "invalid"}, {"message", kWhy}, {"error", kWhy}}, 400);
  };
  using feature::Permission;
  context.route("GET", "/ready", Permission::anybody, ready);
  context.route("GET", "/api/v2/orgs", Permission::read, organisations);
  context.route("POST", "/api/v2/query", Permission::read, flux);
  context.route("GET", "/api/v2/dbrps", Permission::read, buckets);
  context.route("POST", "/api/v2/dbrps", Permission::read, buckets);
  context.route("GET", "/api/v2/buckets", Permission::read, buckets);
  context.route("POST", "/api/v2/buckets", Permission::read, buckets);
  context.route("GET", "/api/v2/buckets/*", Permission::read, buckets);
  context.route("PATCH", "/api/v2/buckets/*", Permission::read, buckets);
}

}  // namespace dunlin::api
