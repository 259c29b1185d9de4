#include "cli/client/selection.h"

#include <set>

#include "common/base/data_files.h"
#include "common/base/text/json.h"
#include "common/base/text/units.h"
#include "common/base/time/time_parser.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/query/export/export.h"
#include "common/query/warnings_json.h"

namespace dunlin::cli {

Result<std::vector<std::string>> stream_names(const Target& target) {
  DUNLIN_ASSIGN(const RowSource node, open_rows(target));
  query::RowWriter rows(query::RowWriter::Format::json);
  DUNLIN_TRY(
      node("SELECT DISTINCT present_stream(node, epoch, id) AS shown FROM streams"
           " WHERE shown NOT NULL ORDER BY 1",
           {}, rows));
  DUNLIN_ASSIGN(const SqlResult table, rows_in(parse_json(rows.finish())));
  DUNLIN_ASSIGN(const NamedColumn shown, column_of(table, "shown"));
  std::vector<std::string> names;
  for (const SqlValues& row : table.rows) names.push_back(shown.text(row));
  std::erase_if(names, is_internal_stream);
  return names;
}

Result<UtcMicros> time_from(const std::string& text, const TimeZone& zone) {
  if (text == "now") return utc_now();
  // Only a long number counts as microseconds. A short one more likely means a year or seconds.
  if (text.size() > 13 && text.size() < 19 &&
      text.find_first_not_of("0123456789") == std::string::npos)
    return std::strtoll(text.c_str(), nullptr, 10);
  if (const auto age = parse_duration(text); age.ok()) return utc_now() - age->count();
  if (const std::optional<UtcMicros> time = TimeParser(zone).parse(text)) return *time;
  return {Errc::invalid_argument,
          "cannot read the time " + text +
              "; write it like '2026-11-22 10:30', or like 7d for seven days ago"};
}

Result<std::vector<series::TagCondition>> tag_conditions_from(
    const std::vector<std::string>& pairs) {
  std::vector<series::TagCondition> conditions;
  for (const std::string& pair : pairs) {
    const std::size_t equals = pair.find('=');
    if (equals == std::string::npos || equals == 0)
      return {Errc::invalid_argument, "cannot read " + pair + "; write a tag like room=kitchen"};
    const std::string key = pair.substr(0, equals);
    auto known = std::ranges::find(conditions, key, &series::TagCondition::key);
    if (known == conditions.end()) known = conditions.insert(known, {key, {}});
    known->values.push_back(pair.substr(equals + 1));
  }
  return conditions;
}

Result<Exporter> open_export(const Target& target, bool archives) {
  using nlohmann::json;
  std::function<Result<std::string>(const json&)> fetch;
  if (target.has_files() && !(archives && has_archive(target))) {
    DUNLIN_ASSIGN(query::Reader opened, query::Reader::open(log_file_in(target.data_dir)));
    fetch = [reader = std::make_shared<query::Reader>(std::move(opened))](const json& request) {
      return query::export_page(*reader, request, 8 << 20);
    };
  } else {
    DUNLIN_ASSIGN(const std::shared_ptr<NodeClient> node, open_node(target));
    fetch = [node](const json& request) -> Result<std::string> {
      const std::string body = request.dump(-1, ' ', false, json::error_handler_t::replace);
      DUNLIN_ASSIGN(client::Answer answer, node->send({"POST", "/v1/export", body}));
      return std::move(answer.body);
    };
  }
  return Exporter([fetch, said = std::set<std::string>()](
                      json request, const TakePage& take) mutable -> Result<void> {
    while (true) {
      DUNLIN_ASSIGN(const std::string page, fetch(request));
      const std::size_t begin = page.find('\n') + 1;
      const json head = parse_json(page.substr(0, begin));
      if (!head.contains("rows")) return {Errc::malformed, "the node's answer has no readings"};
      DUNLIN_TRY(take(std::string_view(page).substr(begin), head["rows"]));
      for (const Warning& warning : query::warnings_in(head)) {
        if (said.insert(warning.text).second) query::print_warning(warning);
      }
      if (!head.contains("next")) return {};
      request["next"] = head["next"];
    }
  });
}

}  // namespace dunlin::cli
