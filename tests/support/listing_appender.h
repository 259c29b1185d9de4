#pragma once

#include <map>
#include <string>

#include "common/feature/appender.h"

namespace dunlin::test {

// Lists the appended readings as text, such as "air@5 room=hall t=215e-1".
struct ListingAppender final : feature::Appender {
  static constexpr std::int64_t kNow = 1'800'000'000'123'456;

  Now now() override { return {kNow}; }
  Result<void> check_tags(const feature::PostedReadings&) override { return {}; }
  Result<void> check_room() override { return room; }
  Result<void> flush() override { return {}; }
  Result<std::size_t> append(feature::PostedReadings posted) override {
    DUNLIN_TRY(failure);
    const auto& [name, fields] = posted.schema;
    for (const Field& field : fields) {
      if (field.name == "surplus") return {Errc::invalid_argument, "too many fields"};
    }
    const Rows& rows = posted.rows;
    batches += 1;
    for (std::size_t row = 0; row < rows.size(); ++row) {
      std::string line = name + "@" + std::to_string(rows.time(row));
      std::map<std::string, std::string> values;
      for (std::size_t i = 0; i < fields.size(); ++i) {
        const Cell& cell = rows.cell(row, i);
        if (cell.kind != Cell::Kind::missing)
          values[fields[i].name] = text_of(rows, cell, fields[i]);
      }
      for (const auto& [key, value] : values) line += " " + key + "=" + value;
      streams[name] += line + "\n";
    }
    return rows.size();
  }
  std::string lines() const {
    std::string all;
    for (const auto& [name, text] : streams) all += text;
    return all;
  }

  static std::string text_of(const Rows& rows, const Cell& cell, const Field& field) {
    if (cell.kind == Cell::Kind::text) return std::string(rows.text(cell));
    if (cell.kind == Cell::Kind::boolean) return cell.boolean ? "true" : "false";
    if (cell.kind == Cell::Kind::real) return std::to_string(cell.real);
    std::int64_t mantissa = cell.integer;
    int decimals = cell.decimals + field.decimals;
    for (; decimals > 0 && mantissa % 10 == 0; --decimals) mantissa /= 10;
    return std::to_string(mantissa) + (decimals == 0 ? "" : "e-" + std::to_string(decimals));
  }

  std::map<std::string, std::string> streams;
  int batches = 0;
  Result<void> failure, room;
};

}  // namespace dunlin::test
