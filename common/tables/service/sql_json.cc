#include "common/tables/service/sql_json.h"

#include <cmath>
#include <nlohmann/json.hpp>

#include "common/http/json_text.h"
#include "common/query/output/format_table.h"
#include "common/query/warnings_json.h"

namespace dunlin::tables {

nlohmann::json exact_json(const SqlValue& value) {
  if (const auto* integer = std::get_if<std::int64_t>(&value)) return *integer;
  if (const auto* text = std::get_if<std::string>(&value)) return *text;
  if (const auto* blob = std::get_if<Bytes>(&value)) return {{"blob", to_hex(*blob)}};
  const auto* real = std::get_if<double>(&value);
  if (real == nullptr) return nullptr;
  if (std::isinf(*real)) return {{"real", *real > 0 ? "inf" : "-inf"}};
  return *real;
}

Result<SqlValue> value_in(const nlohmann::json& value) {
  if (value.is_null()) return SqlValue{};
  if (value.is_boolean()) return SqlValue{std::int64_t{value.get<bool>()}};
  if (value.is_number_unsigned() && value.get<std::uint64_t>() >= std::uint64_t{1} << 63)
    return {Errc::invalid_argument, "an integer parameter must be below 2^63"};
  if (value.is_number_integer()) return SqlValue{value.get<std::int64_t>()};
  if (value.is_number()) return SqlValue{value.get<double>()};
  if (value.is_string()) return SqlValue{value.get<std::string>()};
  if (value.size() == 1 && value.contains("blob") && value["blob"].is_string()) {
    DUNLIN_ASSIGN(Bytes bytes, from_hex(dunlin::text_of(value, "blob")));
    return SqlValue{std::move(bytes)};
  }
  if (dunlin::text_of(value, "real") == "inf") return SqlValue{HUGE_VAL};
  if (dunlin::text_of(value, "real") == "-inf") return SqlValue{-HUGE_VAL};
  return {Errc::invalid_argument,
          R"(a parameter is null, a bool, a number, a text or {"blob": HEX})"};
}

nlohmann::json exact_json(const SqlValues& values) {
  nlohmann::json array = nlohmann::json::array();
  for (const SqlValue& value : values) array.push_back(exact_json(value));
  return array;
}

Result<SqlValues> values_in(const nlohmann::json& array) {
  if (!array.is_array()) return {Errc::invalid_argument, "params must be an array"};
  SqlValues values;
  for (const nlohmann::json& each : array) {
    DUNLIN_ASSIGN(values.emplace_back(), value_in(each));
  }
  return values;
}

Result<SqlResult> rows_in(const nlohmann::json& answer) {
  try {
    SqlResult result{
        answer.at("columns").get<std::vector<std::string>>(), {}, answer.at("truncated")};
    for (const nlohmann::json& row : answer.at("rows")) {
      SqlValues& values = result.rows.emplace_back(result.columns.size());
      for (std::size_t i = 0; i < values.size(); ++i) {
        DUNLIN_ASSIGN(values[i], value_in(row.at(i)));
      }
    }
    if (answer.contains("completeness"))
      result.warnings = query::warnings_in(answer["completeness"]);
    for (const nlohmann::json& type : answer.value("types", nlohmann::json::array()))
      result.types.push_back(type.is_string() ? type.get<std::string>() : "");
    return result;
  } catch (const nlohmann::json::exception&) {
    return {Errc::malformed, "the node's answer is not a table"};
  }
}

std::string event_json(const RowEvent& event) {
  const auto plain = [](const SqlValue& value) {
    std::string text;
    query::append_json(text, query::view_of(value));
    return text;
  };
  const auto row = [&](const SqlValues& values) {
    std::string text;
    for (std::size_t i = 0; i < values.size(); ++i)
      text += (i == 0 ? "{" : ",") + plain(event.columns[i]) + ":" + plain(values[i]);
    return values.empty() ? "null" : text + "}";
  };
  const std::string head = "{\"id\":" + plain(event.cursor) + ",\"table\":" + plain(event.table) +
                           ",\"kind\":" + plain(std::string(to_string(event.kind)));
  if (event.kind == RowEvent::Kind::reset) return head + "}";
  return head + ",\"before\":" + row(event.before) + ",\"after\":" + row(event.after) +
         ",\"node\":" + plain(event.node) + ",\"time\":" + plain(event.time_us) + "}";
}

nlohmann::json exact_json(const RowEvents& page) {
  nlohmann::json events = nlohmann::json::array();
  for (const RowEvent& event : page.events) {
    events.push_back({{"id", event.cursor},
                      {"table", event.table},
                      {"kind", to_string(event.kind)},
                      {"columns", event.columns},
                      {"before", exact_json(event.before)},
                      {"after", exact_json(event.after)},
                      {"node", event.node},
                      {"time", event.time_us}});
  }
  return {{"events", std::move(events)}, {"cursor", page.cursor}};
}

Result<RowEvents> events_in(const nlohmann::json& page) try {
  using enum RowEvent::Kind;
  RowEvents read{{}, page.at("cursor")};
  for (const nlohmann::json& each : page.at("events")) {
    RowEvent event{reset, each.at("id"), each.at("table"), each.at("columns")};
    for (const RowEvent::Kind kind : {insert, update, remove}) {
      if (to_string(kind) == dunlin::text_of(each, "kind")) event.kind = kind;
    }
    DUNLIN_ASSIGN(event.before, values_in(each.at("before")));
    DUNLIN_ASSIGN(event.after, values_in(each.at("after")));
    event.node = each.at("node");
    event.time_us = each.at("time");
    read.events.push_back(std::move(event));
  }
  return read;
} catch (const nlohmann::json::exception&) {
  return {Errc::malformed, "the node's answer is not a list of changes"};
}

}  // namespace dunlin::tables
