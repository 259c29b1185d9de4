#include "common/api/tables/key_value_endpoints.h"

#include <nlohmann/json.hpp>

#include "common/base/sha256.h"
#include "common/base/shared_tables.h"

namespace dunlin::api {

namespace {

constexpr std::string_view kPath = "/v1/kv/";

// Returns the ETag of a value.
std::string tag_of(const std::string& value) {
  const auto* const bytes = reinterpret_cast<const std::uint8_t*>(value.data());
  return '"' + to_hex(ByteView(sha256({bytes, value.size()})).first(16)) + '"';
}

// Returns whether an If-Match or If-None-Match header matches the current value's ETag. `*` matches
// any value.
bool names(const std::string& header, const std::optional<std::string>& present) {
  return present && (header == "*" || header.find(tag_of(*present)) != std::string::npos);
}

class KeyValueEndpoints {
 public:
  explicit KeyValueEndpoints(SharedTables& tables) : tables_(tables) {}

  http::Response get(const http::Request& request) {
    const std::string key = request.path.substr(kPath.size());
    if (key.empty() || key.ends_with('/')) return list(key, request);
    const Result<std::optional<std::string>> value = tables_.get(key);
    if (!value.ok()) return http::problem(value.error());
    if (!*value) return http::problem({Errc::not_found, "no such key: " + key});
    return {.content_type = SharedTables::is_text(**value) ? "text/plain; charset=utf-8"
                                                           : "application/octet-stream",
            .body = **value,
            .headers = {{"ETag", tag_of(**value)}}};
  }

  // Stores `value` under the key. Deletes the key if `value` is nullopt.
  http::Response change(const http::Request& request, const std::optional<std::string>& value) {
    const std::string match = request.header("if-match"), none = request.header("if-none-match");
    const auto accepts = [&](const std::optional<std::string>& present) {
      return (match.empty() || names(match, present)) && (none.empty() || !names(none, present));
    };
    const std::string key = request.path.substr(kPath.size());
    const Result<bool> changed = tables_.put_if(key, value, accepts);
    if (!changed.ok()) return http::problem(changed.error());
    if (!*changed)
      return http::problem(412, "precondition_failed", http::reason_phrase(412),
                           "the key has another value now, or none: " + key);
    http::Response done{.status = 204};
    if (value) done.headers.emplace_back("ETag", tag_of(*value));
    return done;
  }

 private:
  http::Response list(const std::string& prefix, const http::Request& request) {
    const auto keys = tables_.keys(prefix, request.parameter("after").value_or(""));
    if (!keys.ok()) return http::problem(keys.error());
    const auto more = keys->empty() ? keys : tables_.keys(prefix, keys->back());
    if (!more.ok()) return http::problem(more.error());
    using Json = nlohmann::json;
    return {.body = Json{{"keys", *keys}, {"truncated", !more->empty()}}.dump(
                        -1, ' ', false, Json::error_handler_t::replace) +
                    "\n"};
  }

  SharedTables& tables_;
};

}  // namespace

void add_key_values(std::vector<feature::Route>& routes, Queries& queries, SharedTables* tables) {
  using enum feature::Permission;
  const std::string path = std::string(kPath) + "*";
  if (tables == nullptr) {
    for (const char* method : {"GET", "PUT", "DELETE"})
      routes.push_back(
          {method, path, read, [](const auto&) { return Queries::no_tables(); }, {"after"}});
    return;
  }
  const auto endpoints = std::make_shared<KeyValueEndpoints>(*tables);
  const auto change = [&queries, endpoints](const http::Request& request) {
    const auto value = request.method == "PUT" ? std::optional(request.body) : std::nullopt;
    return queries.write([&] { return endpoints->change(request, value); });
  };
  routes.push_back(
      {"GET", path, read, std::bind_front(&KeyValueEndpoints::get, endpoints), {"after"}});
  routes.push_back({"PUT", path, write, change});
  routes.push_back({"DELETE", path, write, change});
}

}  // namespace dunlin::api
