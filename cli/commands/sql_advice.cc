#include "cli/commands/sql_advice.h"

#include <regex.h>

#include <algorithm>
#include <cstdio>

#include "cli/client/selection.h"
#include "common/base/config/nearest.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/http/json_text.h"
#include "common/query/query.h"

namespace dunlin::cli {

namespace {

bool has_pattern(const std::string& text, const char* pattern) {
  regex_t compiled;
  if (::regcomp(&compiled, pattern, REG_EXTENDED | REG_ICASE | REG_NOSUB) != 0) return false;
  const bool found = ::regexec(&compiled, text.c_str(), 0, nullptr, 0) == 0;
  ::regfree(&compiled);
  return found;
}

// Returns no streams after an error, because advice is optional.
std::vector<std::string> streams_of(const Target& node) {
  const auto streams = stream_names(node);
  return streams.ok() ? *streams : std::vector<std::string>();
}

// Returns whether the name of a stream's table follows the pattern `before`.
bool names_stream(const std::string& sql, const std::string& before, const Target& node) {
  const std::string text = lower(sql);
  std::string names = "stream_";
  for (const std::string& stream : streams_of(node)) {
    if (text.find(lower(stream)) == text.npos) continue;
    names += '|';
    for (const char c : stream) names += c == '.' ? "[.]" : std::string(1, c);
    names += R"(\b)";
  }
  return has_pattern(sql, (before + R"(\s+["[]?()" + names + ")").c_str());
}

bool reads_readings(const std::string& sql, const Target& node) {
  return has_pattern(sql, R"(\b(stream_|samples\b|series *\(|latest *\())") ||
         names_stream(sql, R"(\b(from|join))", node);
}

std::string advice_for(const Error& error, const std::string& sql, const Target& node) {
  if ((error.code == Errc::invalid_argument || error.reason == tables::kNoTables) &&
      names_stream(sql, R"(^\s*insert\s+into)", node))
    return "; add readings with `dunlin reading append` or `dunlin reading import`";
  if (error.reason == query::kNoSuchTable) {
    const std::string name = text_of(parse_json(error.payload), "name");
    const bool prefixed = name.starts_with("stream_");
    const std::string meant = config::nearest(name.substr(prefixed ? 7 : 0), streams_of(node));
    if (meant.empty())
      return "; `dunlin stream list` lists the streams, and each is a table; `dunlin table schema` "
             "lists the "
             "other tables";
    // A stream with this very name has only the table with the prefix.
    const std::string table = (prefixed || meant == name ? "stream_" : "") + meant;
    return "; did you mean " + (has_pattern(meant, "[-./]") ? "[" + table + "]" : table) + "?";
  }
  if (error.reason == query::kSyntaxError &&
      has_pattern(sql, R"((\sstream_|\b(from|join)\s+)\w+[-/]|\sstream_\w+[.])"))
    return "; put such a name into brackets, like [bed-room]";
  if (error.reason == query::kNoSuchColumn && has_pattern(sql, "\""))
    return "; double quotes mean the exact name of a column, and a text needs single quotes";
  if (error.reason == query::kNoSuchColumn &&
      has_pattern(text_of(parse_json(error.payload), "name"), R"((^|[.])name\b)") &&
      reads_readings(sql, node))
    return "; a device's name is in the column device, and `dunlin stream list` lists the tags and "
           "fields";
  if (error.reason == query::kNoSuchColumn &&
      has_pattern(sql, R"(\b(samples\b|series *\(|latest *\())"))
    return "; here a tag is tags ->> 'room'. Tags are columns in a stream's own table, such as "
           "air('latest')";
  if ((error.reason == query::kNoSuchColumn || error.reason == series::kNoSuchStream) &&
      reads_readings(sql, node))
    return "; `dunlin stream list` lists the exact names of tags and fields";
  if (error.code == Errc::invalid_argument && has_pattern(sql, R"(\bon\s+conflict\s*\()"))
    return "; here ON CONFLICT can name only the primary key, not a UNIQUE column";
  if (has_pattern(sql, R"(^\s*(pragma|analyze|vacuum)\b[^;]*;?\s*$)"))
    return "; Dunlin maintains its files itself, and `dunlin table schema` shows tables and their "
           "version";
  return "";
}

}  // namespace

Error with_sql_advice(Error error, const std::string& sql, const Target& node) {
  error.context += advice_for(error, sql, node);
  return error;
}

void warn_of_pitfalls(const std::string& sql) {
  if (has_pattern(sql, R"(\bfrom\s+sqlite_(master|schema)\b)"))
    std::fputs("Warning: this lists the tables of the log. Yours are in dunlin_schema.\n", stderr);
}

}  // namespace dunlin::cli
