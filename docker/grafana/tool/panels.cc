#include "docker/grafana/tool/panels.h"

#include <algorithm>
#include <cstdio>
#include <sstream>

#include "common/base/check.h"
#include "common/base/config/table.h"
#include "common/base/os/files.h"

namespace dunlin::grafana {

namespace {

using config::Table;

// Reads `key` as an enumerator. `names` must be in the order of the enum.
template <typename Kind>
Kind one_of(Table& table, std::string_view key, const std::vector<std::string>& names) {
  const std::string name = table.choice(key, names.front(), names);
  return static_cast<Kind>(std::ranges::find(names, name) - names.begin());
}

std::optional<double> number(Table& table, std::string_view key) {
  if (!table.has(key)) return std::nullopt;
  return table.real(key, 0, -1e15, 1e15);
}

std::vector<Matcher> matchers(Table table) {
  std::vector<Matcher> out;
  for (auto& [label, value] : table.text_pairs()) {
    const bool differs = value.starts_with('!');
    out.push_back({label, differs ? value.substr(1) : value, differs});
  }
  return out;
}

// Parses "max by node, name", "max without instance" or "max".
std::optional<Step> step_of(const std::string& text) {
  static const std::vector<std::string> kNames = {"sum", "max", "min", "median"};
  std::istringstream words(text);
  std::string word;
  words >> word;
  const auto name = std::ranges::find(kNames, word);
  if (name == kNames.end()) return std::nullopt;
  Step step{static_cast<Step::Op>(name - kNames.begin()), {}};
  if (words >> word && word != "by" && word != "without") return std::nullopt;
  step.without = word == "without";
  while (words >> word) {
    if (word.ends_with(',')) word.pop_back();
    step.by.push_back(word);
  }
  return step;
}

Series series_of(Table& table, bool of_gateway) {
  if (of_gateway) return {.name = table.text("name"), .influxql = table.required_text("influxql")};
  Series series{.metric = table.required_text("metric")};
  series.form = one_of<Form>(table, "as",
                             {"value", "magnitude", "rate", "increase", "age", "left", "buckets",
                              "quantile", "newest", "newest_age"});
  if (series.form == Form::quantile) series.quantile = table.real("quantile", 0.5, 0, 1);
  series.where = matchers(table.table("where"));
  for (const std::string& text : table.texts("combine")) {
    const std::optional<Step> step = step_of(text);
    step ? series.combine.push_back(*step)
         : table.add_error("combine",
                           "unknown step \"" + text + "\": begin with sum, max, min or median");
  }
  if (table.has("by_label"))
    series.by_label = one_of<Step::Op>(table, "by_label", {"sum", "max", "min", "median"});
  series.named = table.boolean("named", false);
  series.top = static_cast<std::size_t>(table.integer("top", 0, 0, 100));
  series.none = number(table, "none");
  series.name = table.text("name");
  return series;
}

Panel panel_of(Table& table, bool of_gateway) {
  Panel panel;
  panel.kind = one_of<Panel::Kind>(table, "kind", {"number", "lines", "stack", "heatmap", "bars"});
  panel.unit = one_of<Panel::Unit>(
      table, "unit", {"count", "count/s", "seconds", "bytes", "bytes/s", "share", "measured"});
  panel.title = table.required_text("title");
  panel.about = table.required_text("about");
  panel.width = static_cast<std::uint64_t>(table.integer("width", 12, 4, 24));
  panel.warn = number(table, "warn");
  panel.bad = number(table, "bad");
  panel.warn_below = number(table, "warn_below");
  panel.bad_below = number(table, "bad_below");
  if (table.has("words")) panel.words = table.texts("words");
  for (Table& each : table.tables("series")) panel.series.push_back(series_of(each, of_gateway));
  if (panel.series.empty()) table.add_error("series", "missing");
  return panel;
}

Dashboard dashboard_of(Table& table) {
  Dashboard dashboard{table.required_text("name"),
                      table.required_text("title"),
                      table.required_text("about"),
                      {},
                      {}};
  dashboard.range = table.text("range", dashboard.range);
  if (table.has("choice")) {
    Table choice = table.table("choice");
    dashboard.choice = Choice{
        choice.required_text("name"), choice.required_text("title"),
        Series{.metric = choice.required_text("metric"), .where = matchers(choice.table("where"))},
        choice.required_text("value"), choice.required_text("text")};
  }
  for (Table& each : table.tables("variable")) {
    dashboard.variables.push_back({each.required_text("name"), each.required_text("title"),
                                   each.required_text("influxql"), each.boolean("several", false)});
  }
  for (Table& each : table.tables("row")) {
    Row row{each.required_text("title"), {}};
    for (Table& panel : each.tables("panel"))
      row.panels.push_back(panel_of(panel, !dashboard.variables.empty()));
    dashboard.rows.push_back(std::move(row));
  }
  return dashboard;
}

}  // namespace

Result<std::vector<Dashboard>> read_dashboards(std::string_view toml) {
  DUNLIN_ASSIGN(config::Document document, config::Document::parse(toml, "panels.toml", {}));
  std::vector<Dashboard> out;
  for (Table& table : document.root().tables("dashboard")) out.push_back(dashboard_of(table));
  std::string errors;
  for (const std::string& each : document.errors()) errors += (errors.empty() ? "" : "\n") + each;
  if (!errors.empty()) return {Errc::config, errors};
  return out;
}

const std::vector<Dashboard>& dashboards() {
  static const std::vector<Dashboard> kDashboards = [] {
    const Result<std::string> toml = read_small_file(DUNLIN_GRAFANA_DIR "/tool/panels.toml");
    Result<std::vector<Dashboard>> read = toml.ok() ? read_dashboards(*toml) : toml.error();
    if (!read.ok()) std::fprintf(stderr, "%s\n", read.error().context.c_str());
    DUNLIN_CHECK(read.ok());
    return *std::move(read);
  }();
  return kDashboards;
}

}  // namespace dunlin::grafana
