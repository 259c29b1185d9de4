#include "common/formats/csv_layout.h"

#include <algorithm>
#include <set>

#include "common/base/config/nearest.h"
#include "common/base/text/text.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

bool is_blank(char c, char delimiter) {
  return c == ' ' || (c == '\t' && delimiter != '\t');
}

void skip_blanks(std::string_view& text, char delimiter) {
  while (!text.empty() && is_blank(text.front(), delimiter)) text.remove_prefix(1);
}

std::string_view trimmed(std::string_view text, char delimiter) {
  skip_blanks(text, delimiter);
  while (!text.empty() && is_blank(text.back(), delimiter)) text.remove_suffix(1);
  return text;
}

// The key `time` is a column's name, or several names that are separated by blanks.
std::vector<std::string> time_names(const std::string& key, const std::vector<std::string>& names) {
  if (key.empty()) return {};
  CsvRow parts;
  if (find_column(names, key) < names.size() || !parts.split(key, ' ').ok()) return {key};
  return {parts.cells().begin(), parts.cells().end()};
}

}  // namespace

Result<void> CsvRow::split(std::string_view line, char delimiter) {
  const bool strips = blanks_ == Blanks::strip;
  cells_.clear();
  quoted_.clear();
  unquoted_.clear();
  unclosed_ = false;
  // Reserve the space now: cells_ will point into this buffer, so it must not reallocate.
  unquoted_.reserve(line.size());
  for (;;) {
    if (strips) skip_blanks(line, delimiter);
    if (delimiter == ' ' && line.empty() && !cells_.empty()) return {};
    quoted_.push_back(line.starts_with('"'));
    if (!quoted_.back()) {
      const std::size_t cut = line.find(delimiter);
      cells_.push_back(strips ? trimmed(line.substr(0, cut), delimiter) : line.substr(0, cut));
      if (cut == std::string_view::npos) return {};
      line.remove_prefix(cut + 1);
      continue;
    }
    const std::size_t start = unquoted_.size();
    std::size_t at = 1;
    for (;; ++at) {
      unclosed_ = at >= line.size();
      if (unclosed_) return {Errc::malformed, "a quote is not closed"};
      if (line[at] == '"' && (at + 1 >= line.size() || line[at + 1] != '"')) break;
      if (line[at] == '"') ++at;
      unquoted_.push_back(line[at]);
    }
    cells_.push_back(std::string_view(unquoted_).substr(start));
    line.remove_prefix(at + 1);
    if (strips && delimiter != ' ') skip_blanks(line, delimiter);
    if (line.empty()) return {};
    if (line.front() != delimiter) return {Errc::malformed, "text follows a closing quote"};
    line.remove_prefix(1);
  }
}

char delimiter_of(std::string_view line) {
  for (const char wanted : {'\t', ';'}) {
    bool quoted = false;
    for (const char c : line) {
      if (c == '"') quoted = !quoted;
      if (c == wanted && !quoted) return wanted;
    }
  }
  return ',';
}

std::vector<std::string> column_names(std::span<const std::string_view> cells, bool is_header) {
  while (is_header && !cells.empty() && cells.back().empty()) cells = cells.first(cells.size() - 1);
  std::vector<std::string> names;
  for (const std::string_view cell : cells) {
    std::string name(unescape_formula(cell));
    // A spreadsheet's heading may have several lines.
    std::erase(name, '\r');
    std::ranges::replace(name, '\n', ' ');
    names.push_back(is_header && !name.empty() ? name
                                               : "column_" + std::to_string(names.size() + 1));
  }
  return names;
}

std::size_t find_column(const std::vector<std::string>& names, const std::string& name) {
  auto found = std::ranges::find(names, name);
  if (found == names.end()) found = std::ranges::find(names, lower(name), lower);
  return static_cast<std::size_t>(found - names.begin());
}

bool begins_like_export(const std::vector<std::string>& names) {
  return names.size() > 2 && names[0] == "time" &&
         (names[1] == "name" || names[1].starts_with("device_name"));
}

bool may_have_numbers(const FieldSpec& spec) {
  return spec.inferred || (spec.field.type != FieldType::tag && spec.field.type != FieldType::text);
}

std::vector<std::size_t> CsvFormat::time_cells(const std::vector<std::string>& names) const {
  std::vector<std::size_t> cells;
  for (const std::string& name : time_names(time, names)) cells.push_back(find_column(names, name));
  return cells;
}

Result<void> CsvFormat::check_columns(const std::vector<std::string>& names) const {
  std::vector<std::string> wanted = time_names(time, names);
  for (const auto& [column, spec] : columns) wanted.push_back(column);
  wanted.insert(wanted.end(), tags.begin(), tags.end());
  for (const std::string& name : wanted) {
    if (find_column(names, name) < names.size()) continue;
    return {Errc::not_found,
            "there is no column " + excerpt(name) + config::did_you_mean(name, names)};
  }
  return {};
}

CsvFormat CsvFormat::from(config::Table& table, bool header_default) {
  CsvFormat format;
  format.time = table.text("time");
  format.time_format = TimeFormat::from(table);
  format.time_pattern = table.text("time_format", "auto");
  format.states_time = table.has("time");
  format.states_zone = table.has("timezone");
  format.states_header = table.has("header");
  format.header = table.boolean("header", header_default);
  format.skip_rows = table.integer("skip_rows", 0, 0, 1'000'000);
  if (table.has("delimiter")) {
    const std::string delimiter = table.text("delimiter");
    if (delimiter.size() == 1 && delimiter != "\"" && delimiter != "\n") {
      format.delimiter = delimiter[0];
    } else {
      table.reject("delimiter", "should be one character, and neither a quote nor a line end");
    }
  }
  if (table.has("decimal")) format.decimal_comma = table.choice("decimal", ".", {".", ","}) == ",";
  config::Table columns = table.table("columns");
  std::set<std::string> fields;
  for (const auto& [column, text] : columns.text_pairs()) {
    Result<FieldSpec> spec = parse_field_spec(text);
    if (!spec.ok()) {
      columns.reject(column, spec.error().context);
    } else if (!fields.insert(spec->field.name).second) {
      columns.add_error(column,
                        "another column already has the field " + excerpt(spec->field.name));
    } else {
      format.columns.emplace_back(column, std::move(spec).value());
    }
  }
  format.tags = tags_key(table);
  for (const std::string& tag : format.tags) {
    if (tag == format.time) table.add_error("tags", excerpt(tag) + " is the column of the time");
    if (format.columns.empty()) continue;
    const auto chosen =
        std::ranges::find(format.columns, tag, [](auto& each) { return each.first; });
    if (chosen != format.columns.end() || fields.contains(tag)) {
      table.add_error("tags",
                      excerpt(tag) + " is in [input.columns], too; give it the type tag there");
    } else {
      format.columns.emplace_back(tag, FieldSpec{{tag, FieldType::tag}});
    }
  }
  return format;
}

}  // namespace dunlin::formats
