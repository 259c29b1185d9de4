#include "cli/commands/sql_advice.h"

#include <regex.h>

#include <algorithm>
#include <cstdio>

#include "cli/client/stream_reader.h"
#include "common/config/nearest.h"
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

bool reads_readings(const std::string& sql) {
  return has_pattern(sql, R"(\b(stream_|samples\b|series *\(|latest *\())");
}

std::string advice_for(const Error& error, const std::string& sql, SharedTables& node) {
  if (has_pattern(sql, R"(^\s*(delete\s+from|drop\s+table|update|insert\s+into)\s+["[]?stream_)"))
    return "; SQL cannot change or delete readings. After a wrong import, use another --stream";
  if (error.reason == query::kNoSuchTable) {
    const std::string name = text_of(nlohmann::json::parse(error.payload, nullptr, false), "name");
    const auto streams = stream_names(node);
    const std::string meant =
        streams.ok() ? config::nearest(name.substr(name.starts_with("stream_") ? 7 : 0), *streams)
                     : "";
    if (has_pattern(meant, "[-./]")) return "; did you mean [stream_" + meant + "]?";
    return meant.empty() ? "; `dunlin streams` lists the streams, and each is a table stream_NAME"
                         : "; did you mean stream_" + meant + "?";
  }
  if (error.reason == query::kSyntaxError && has_pattern(sql, R"(\sstream_\w+[-./])"))
    return "; put such a name into brackets, like [stream_bed-room]";
  if (error.reason == query::kNoSuchColumn && has_pattern(sql, "\""))
    return "; double quotes mean the exact name of a column, and a text needs single quotes";
  if (reads_readings(sql) &&
      (error.reason == query::kNoSuchColumn || error.reason == query::kNoSuchStream))
    return "; `dunlin streams` lists the exact names";
  return "";
}

}  // namespace

Error with_sql_advice(Error error, const std::string& sql, SharedTables& node) {
  error.context += advice_for(error, sql, node);
  return error;
}

void warn_of_text_times(const std::string& sql) {
  const bool compared =
      has_pattern(sql, R"(\btime\s*([<>=]+|between|like)\s*('[0-9]{4}-|date(time)?\())");
  const bool formatted =
      has_pattern(sql, R"(\b(date|datetime|strftime)\(('[^']*',)?\s*time\s*[,)])");
  if (reads_readings(sql) && (compared || formatted))
    std::fputs(
        "Warning: time is a number of microseconds. Compare it with time_of('2026-11-22'), and "
        "give time_text(time) to date functions.\n",
        stderr);
}

}  // namespace dunlin::cli
