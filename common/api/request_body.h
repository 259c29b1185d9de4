#pragma once

#include <algorithm>
#include <cmath>
#include <nlohmann/json.hpp>

#include "common/base/ids.h"
#include "common/base/text/json.h"
#include "common/base/time/time.h"
#include "common/http/message.h"

namespace dunlin::api {

// Returns whether a text may name a label or a rule.
inline bool is_name_in_plan(const std::string& name) {
  const auto fits = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '_' || c == '.' || c == '-';
  };
  return !name.empty() && name.size() <= 64 && std::ranges::all_of(name, fits);
}

// Reads the URL parameter `node`. Returns nothing if it is absent.
inline Result<std::optional<NodeId>> node_parameter(const http::Request& request) {
  const std::optional<std::string> text = request.parameter("node");
  if (!text) return std::optional<NodeId>();
  DUNLIN_ASSIGN(const NodeId id, NodeId::from_string(*text));
  return std::optional(id);
}

// Reads the members of a request's JSON object. Remembers the first error, so a handler reads all
// members and then calls check().
class Body {
 public:
  using json = nlohmann::json;

  explicit Body(const http::Request& request) : unread_(parse_json(request.body)) {
    require(unread_.is_object(), "the body must be a JSON object");
  }

  void require(bool holds, const std::string& otherwise) {
    if (!holds && error_.empty()) error_ = otherwise;
  }
  bool has(const std::string& name) const { return unread_.contains(name); }
  // Takes a member out of the body. Returns null if it is absent.
  json take(const std::string& name) {
    if (!unread_.contains(name)) return {};
    json value = std::move(unread_[name]);
    unread_.erase(name);
    return value;
  }
  // A member without a `fallback` is required.
  template <typename T>
  T get(const std::string& name, const std::optional<T>& fallback = {}) {
    const json value = take(name);
    if (value.is_null() && fallback) return *fallback;
    try {
      return value.get<T>();
    } catch (const json::exception&) {
      require(false, "\"" + name + "\" is missing, or has the wrong type");
      return {};
    }
  }
  double number(const std::string& name, double fallback, int max) {
    const double value = get<double>(name, fallback);
    require(value >= 0 && value <= max, name + " must be from 0 to " + std::to_string(max));
    return std::clamp<double>(value, 0, max);
  }
  Duration seconds(const std::string& name, double fallback, int max) {
    return Duration(std::llround(number(name, fallback, max) * 1e6));
  }
  std::string scope() { return checked_scope(get<std::string>("scope")); }
  std::vector<std::string> scopes() {
    const auto all = get<std::vector<std::string>>("scopes");
    require(!all.empty(), "name a scope");
    for (const std::string& each : all) checked_scope(each);
    return all;
  }

  // Also refuses unknown members, because they may be misspelt ones.
  Result<void> check() const {
    if (!error_.empty()) return {Errc::invalid_argument, error_};
    if (unread_.empty()) return {};
    return {Errc::invalid_argument, "unknown member \"" + unread_.begin().key() + "\""};
  }

 private:
  std::string checked_scope(const std::string& scope) {
    const bool narrow = scope.starts_with("class:") || scope.starts_with("cell:") ||
                        scope.starts_with("label:") || scope.starts_with("device:");
    require(scope == "fleet" || (narrow && scope.find(':') + 1 < scope.size()),
            "a scope is fleet, class:NAME, cell:NAME, label:NAME, device:NAME or device:ID");
    return scope;
  }

  json unread_;
  std::string error_;
};

}  // namespace dunlin::api
