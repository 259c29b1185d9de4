#pragma once

// The precompiled header of all code above the CORE libraries. No source includes it.

#include <nlohmann/json.hpp>

#include "cmake/precompiled/core.h"
#include "common/base/text/json.h"
#include "common/feature/context.h"
#include "common/fleet/desired_state.h"
#include "common/node/node.h"
#include "common/series/catalog.h"
#include "common/tables/tables.h"

#ifdef __clang__
namespace dunlin::precompiled {

template <typename Json>
void use_json(std::string text, const std::string& constant, std::string_view view) {
  Json json = {parse_json<Json>(view), Json::array()};
  json[text] = {1, 1.0, true, std::int64_t{}, std::uint64_t{}, text, constant, view, nullptr};
  json.push_back(json == json["key"]);
  for (const auto& item : json.items()) text = item.value().template get<std::string>();
  json.erase(json.value("key", json.dump()));
  json = {{"key", json}, {"key", "text"}, std::vector<std::string>(), Json::object(), 1U};
  json["key"] = constant;
  json["key"] = std::move(text);
  json = {json.value("key", std::int64_t{}), json.value("key", 1.0), json.value("key", true)};
  json["key"] = json.at("key").template get<std::uint64_t>();
  for (const Json& each : std::as_const(json)) json.push_back(each.value("key", ""));
  for (const auto& item : std::as_const(json).items()) json.push_back(item.key());
  if (json.contains("key") && json.find("key") != json.end() && json["key"] == "text")
    json.update(std::as_const(json).at("key"));
}

inline void use_templates() {
  use_vectors<Problem, Warning, series::TagCondition>();
  use_json<nlohmann::json>("", "", "");
  use_json<nlohmann::ordered_json>("", "", "");
}

}  // namespace dunlin::precompiled
#endif
