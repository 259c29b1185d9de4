#include "common/query/sql/default_zone.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/query/request.h"

namespace dunlin::query {

namespace {

// The texts that the literals and parameters of SQL stand for. Unlike Operands, this takes SQL that
// SQLite has not accepted yet.
class ConstantTexts {
 public:
  ConstantTexts(const SqlOutline& outline, std::span<const SqlValue> parameters) : sql_(outline) {
    std::map<std::string, std::size_t> named;
    for (std::size_t at = 0, highest = 0; at < sql_.words.size(); ++at) {
      const storage::Word& word = sql_.words[at];
      if (sql_.sql[word.begin] == '\'') texts_[at] = {name_in(sql_.sql, word), at + 1};
      if (sql_.is(at, ";")) {
        highest = 0;
        named.clear();
      }
      if (!sql_.is_any(at, {"?", ":", "@", "$"})) continue;
      const bool has_name = at + 1 < sql_.words.size() && sql_.words[at + 1].begin == word.end &&
                            !sql_.is_any(at + 1, {",", ")", ";"});
      const std::string name = has_name ? name_in(sql_.sql, sql_.words[at + 1]) : "";
      const std::size_t number = sql_.is(at, "?")
                                     ? number_from<std::size_t>(name).value_or(highest + 1)
                                     : named.emplace(word.text + name, highest + 1).first->second;
      highest = std::max(highest, number);
      if (number - 1 >= parameters.size()) continue;
      if (const auto* const text = std::get_if<std::string>(&parameters[number - 1]))
        texts_[at] = {*text, at + (has_name ? 2 : 1)};
    }
  }

  // Returns the arguments from a word to the closing parenthesis, or none unless all are texts.
  std::vector<std::string> arguments_from(std::size_t at) const {
    std::vector<std::string> arguments;
    for (auto each = texts_.find(at); each != texts_.end();
         each = texts_.find(each->second.end + 1)) {
      arguments.push_back(each->second.text);
      if (sql_.is(each->second.end, ")")) return arguments;
      if (!sql_.is(each->second.end, ",")) break;
    }
    return {};
  }

 private:
  struct Constant {
    std::string text;
    std::size_t end;  // the word after it
  };
  const SqlOutline& sql_;
  std::map<std::size_t, Constant> texts_;  // by their first word
};

// Takes a bucket and its options. Wrong ones are left to their table, which reports them.
bool lacks_zone(const std::vector<std::string>& arguments) {
  SeriesRequest request;
  return !arguments.empty() &&
         read_arguments(arguments[0], {arguments.begin() + 1, arguments.end()}, request).ok() &&
         request.bucket > 0 && !request.local;
}

}  // namespace

std::optional<std::size_t> bucket_argument(const SqlOutline& outline, std::size_t table) {
  if (!outline.tables.contains(table) || !outline.is(table + 1, "(")) return std::nullopt;
  const std::string& name = outline.words[table].text;
  if (name == "samples" || name == "latest" || name == "gaps" || name.starts_with("json_") ||
      name.starts_with("pragma_"))
    return std::nullopt;
  std::size_t at = table + 2;
  const std::size_t close = outline.after[table + 1] - 1;
  for (int skipped = name == "series" ? 2 : 0; skipped > 0 && at < close; at = outline.after[at]) {
    if (outline.is(at, ",")) --skipped;
  }
  return at < close ? std::optional(at) : std::nullopt;
}

Result<std::string> with_default_zone(std::string sql, std::span<const SqlValue> parameters,
                                      const std::string& zone) {
  if (zone.empty()) return sql;
  const SqlOutline outline(std::move(sql));
  const ConstantTexts constants(outline, parameters);
  std::string zoned;
  std::set<std::size_t> places;  // the offsets after the last arguments
  for (const std::size_t table : outline.tables) {
    const std::optional<std::size_t> bucket = bucket_argument(outline, table);
    if (bucket && lacks_zone(constants.arguments_from(*bucket)))
      places.insert(outline.words[outline.after[table + 1] - 2].end);
  }
  if (!places.empty()) {
    if (const Result<TimeZone> known = TimeZone::from(zone); !known.ok())
      return {Errc::invalid_argument,
              known.error().context + "; or give the buckets a zone, as in air('1d', '+01:00')"};
  }
  std::size_t copied = 0;
  for (const std::size_t place : places) {
    zoned += outline.sql.substr(copied, place - copied) + ", " + single_quoted(zone);
    copied = place;
  }
  return zoned + outline.sql.substr(copied);
}

bool zones_differ(const std::string& a, const std::string& b) {
  constexpr std::int64_t kJanuary = 1'767'225'600, kJuly = 1'782'864'000;  // of 2026
  if (a == b) return false;
  const Result<TimeZone> one = TimeZone::from(a.empty() ? "UTC" : a),
                         other = TimeZone::from(b.empty() ? "UTC" : b);
  return !one.ok() || !other.ok() || one->offset_at(kJanuary) != other->offset_at(kJanuary) ||
         one->offset_at(kJuly) != other->offset_at(kJuly);
}

bool names_long_buckets(const std::string& argument) {
  SeriesRequest request;
  return request.set_buckets(argument).ok() && request.bucket > kHourMicros;
}

bool exceeds_hour(const std::string& width) {
  const std::string text = lower(width);
  if (const Result<std::int64_t> length = parse_length(text); length.ok())
    return *length > kHourMicros;
  return text != "hour" && text != "1 hour" && !text.contains("second") && !text.contains("min");
}

}  // namespace dunlin::query
