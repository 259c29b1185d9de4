#include "common/formats/csv_layout.h"

#include <algorithm>
#include <set>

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

CsvFormat CsvFormat::from(config::Table& table, bool header_default) {
  CsvFormat format;
  format.time = table.text("time");
  format.time_format = TimeFormat::from(table);
  if (!table.has("timezone")) format.format_without_zone = table.text("time_format", "auto");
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
