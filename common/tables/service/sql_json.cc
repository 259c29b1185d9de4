#include "common/tables/service/sql_json.h"

#include <cmath>
#include <nlohmann/json.hpp>

#include "common/http/json_text.h"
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
    return result;
  } catch (const nlohmann::json::exception&) {
    return {Errc::malformed, "the node's answer is not a table"};
  }
}

}  // namespace dunlin::tables
