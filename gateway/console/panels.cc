#include "gateway/console/panels.h"

#include <algorithm>

#include "common/client/node_client.h"
#include "common/http/request_reader.h"
#include "common/series/snapshot.h"
#include "gateway/renames/corrected_rules.h"

namespace dunlin::gateway {

namespace {

using Parameters = std::vector<std::pair<std::string, std::string>>;

// Unlike http::read_query(), keeps the order, which says to which stream a field belongs.
Parameters parameters_in(std::string_view query) {
  Parameters all;
  for (std::size_t at = 0, end = 0; at < query.size(); at = end + 1) {
    end = std::min(query.find('&', at), query.size());
    http::Request one;
    if (!http::read_query(query.substr(at, end - at), one)) return {};
    all.insert(all.end(), one.query.begin(), one.query.end());
  }
  return all;
}

// The parameters from one `stream` up to the next (subjectsOf() in chart_query.ts).
struct Charts {
  std::vector<FieldName> members = {{}};  // the stream, and each `with` and its `with_field`
  std::vector<std::string> fields = {};
  std::string axis = {};
};

}  // namespace

std::string present_parameters(const std::string& query, const series::Corrections& corrections) {
  std::vector<Charts> all(1);
  TagTests where;
  Parameters others, out;
  for (const auto& [name, value] : parameters_in(query)) {
    if (name == "stream" && !all.back().members[0].stream.empty()) all.emplace_back();
    if (name == "stream") {
      all.back().members[0].stream = value;
    } else if (name == "with") {
      all.back().members.push_back({value, ""});
    } else if (name == "with_field") {
      all.back().members.back().field = value;
    } else if (name == "field") {
      all.back().fields.push_back(value);
    } else if (name == "axis") {
      all.back().axis = value;
    } else if (name.starts_with("tag.")) {
      where.push_back({name.substr(4), value});
    } else {
      others.emplace_back(name, value);
    }
  }
  bool changed = false;
  const auto follow = [&](const FieldName& written) {
    const FieldName present = present_name(written, corrections);
    changed = changed || present != written;
    return present;
  };
  Parameters selection;
  for (Charts& charts : all) {
    if (charts.fields.empty()) charts.fields.emplace_back();
    for (const std::string& field : charts.fields) {
      for (bool first = true; const FieldName& member : charts.members) {
        const FieldName name =
            follow({member.stream, first || member.field.empty() ? field : member.field, where});
        out.emplace_back(first ? "stream" : "with", name.stream);
        out.emplace_back(first ? "field" : "with_field", name.field);
        if (std::exchange(first, false) && !charts.axis.empty())
          out.emplace_back("axis", charts.axis);
        for (const rules::Condition::TagTest& test : name.selector) {
          const std::pair parameter("tag." + test.key, test.value);
          if (std::ranges::count(selection, parameter) == 0) selection.push_back(parameter);
        }
      }
    }
  }
  for (auto& [name, value] : others) {
    if (name == "group") value = follow({all[0].members[0].stream, value}).field;
  }
  if (!changed) return query;
  std::string text;
  for (const Parameters* const part : {&out, &selection, &others}) {
    for (const auto& [name, value] : *part)
      text += (text.empty() ? "" : "&") + client::escaped(name) + "=" + client::escaped(value);
  }
  return text;
}

Result<query::Table> list_panels(query::Reader& reader) {
  // Anybody may have written the rows with SQL, so the query gives each column its type.
  DUNLIN_ASSIGN(query::Table table, reader.query(R"sql(
SELECT id, ifnull(dashboard, '') AS dashboard, ifnull(position, 0) AS position,
  ifnull(title, '') AS title, ifnull(wide, 0) AS wide, ifnull(kind, '') AS kind,
  CAST(ifnull(query, '') AS TEXT) AS query, CAST(ifnull(query, '') AS TEXT) AS present
FROM tables.fleet_dashboards ORDER BY 2, 3, id)sql"));
  const auto follow = [&table](series::Snapshot& snapshot) -> Result<void> {
    for (SqlValues& row : table.rows) {
      if (row[5] != SqlValue("chart") && row[5] != SqlValue("value")) continue;
      row[7] = present_parameters(std::get<std::string>(row[6]), snapshot.catalog->corrections());
    }
    return {};
  };
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, follow));
  return table;
}

}  // namespace dunlin::gateway
