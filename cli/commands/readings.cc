// The commands streams, tail and append.
#include <unistd.h>

#include <cstdio>
#include <set>

#include "cli/client/selection.h"
#include "cli/commands/node_command.h"
#include "common/base/data_files.h"
#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/print_sql.h"
#include "common/query/inspect.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

Result<SqlResult> fields_of(const Target& target) {
  if (target.has_files()) return query::inspect_streams(log_file_in(target.data_dir));
  DUNLIN_ASSIGN(const auto node, open_node(target));
  DUNLIN_ASSIGN(const json fields, node->ask("/v1/fields"));
  return rows_in(fields);
}

// Adds each stream's size and retention, which only a running gateway knows.
Result<void> add_stream_sizes(const NodeArguments& args, SqlResult& fields) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_ASSIGN(const json answer, node->ask("/v1/streams"));
  DUNLIN_ASSIGN(const SqlResult streams, rows_in(answer));
  DUNLIN_ASSIGN(const NamedColumn stream, column_of(streams, "stream"));
  DUNLIN_ASSIGN(const NamedColumn raw_bytes, column_of(streams, "raw_bytes"));
  DUNLIN_ASSIGN(const NamedColumn rollup_bytes, column_of(streams, "rollup_bytes"));
  DUNLIN_ASSIGN(const NamedColumn retention, column_of(streams, "retention"));
  DUNLIN_ASSIGN(const NamedColumn stream_of_field, column_of(fields, "stream"));
  std::map<SqlValue, SqlValues> sizes;
  for (const SqlValues& row : streams.rows) {
    DUNLIN_ASSIGN(const std::int64_t raw, raw_bytes.integer(row));
    DUNLIN_ASSIGN(const std::int64_t rollups, rollup_bytes.integer(row));
    sizes[stream.value(row)] = {raw + rollups, retention.value(row)};
  }
  if (streams.truncated)
    std::fputs("Note: The sizes leave out some readings that arrived in the last day.\n", stderr);
  fields.columns.insert(fields.columns.end(), {"stream_bytes", "retention"});
  for (SqlValues& row : fields.rows) {
    SqlValues& size = sizes[stream_of_field.value(row)];
    size.resize(2);
    row.insert(row.end(), size.begin(), size.end());
    if (args.format == "text") size.assign(2, std::string());  // once for each stream
  }
  return {};
}

Result<int> print_streams(const NodeArguments& args) {
  DUNLIN_ASSIGN(SqlResult fields, fields_of(args.node));
  DUNLIN_ASSIGN(const NamedColumn unit, column_of(fields, "unit"));
  // A terminal is narrow, so it gets the columns after the unit only if they say something.
  const auto ends_empty = [](const SqlValues& row) {
    return query::plain_text(row.back()).empty();
  };
  while (args.format == "text" && fields.columns.size() > unit.index() + 1 &&
         std::ranges::all_of(fields.rows, ends_empty)) {
    fields.columns.pop_back();
    for (SqlValues& row : fields.rows) row.pop_back();
  }
  const Result<void> added = add_stream_sizes(args, fields);
  if (!added.ok() && added.error().code != Errc::not_found &&
      added.error().code != Errc::not_connected)
    std::fprintf(stderr, "Note: The sizes are unknown: %s\n",
                 query::printable(added.error().context).c_str());
  DUNLIN_TRY(daemon::print_result(fields, args.format));
  return kOk;
}

struct TailOptions {
  std::int64_t last = 10, count = INT64_MAX;
  std::vector<std::string> tags;
};

// Returns the newest readings of one stream, or of all streams, as lines of JSON.
Result<std::vector<std::string>> newest_lines(const NodeArguments& args, std::int64_t count,
                                              const std::vector<series::TagCondition>& where) {
  DUNLIN_ASSIGN(const Exporter read, open_export(args.node));
  DUNLIN_ASSIGN(const auto streams,
                args.text ? Result(std::vector{*args.text}) : stream_names(args.node));
  json request{{"format", "jsonl"}, {"last", count}};
  for (const auto& [key, values] : where) request["tags"][key] = values;
  std::multimap<UtcMicros, std::string> by_time;
  for (const std::string& stream : streams) {
    request["stream"] = stream;
    const Result<void> done = read(request, [&](std::string_view text, std::int64_t) {
      for (std::size_t end = 0; (end = text.find('\n')) != text.npos; text.remove_prefix(end + 1))
        by_time.emplace(parse_json(text.substr(0, end)).at("time").get<UtcMicros>(),
                        text.substr(0, end));
      return Result<void>();
    });
    if (!done.ok()) {
      // An unknown stream or tag is no error, because the user may be waiting for it.
      const bool unknown = done.error().code == Errc::invalid_argument;
      if (!unknown && done.error().code != Errc::unsupported) return done.error();
      if (args.text || !unknown)
        std::fprintf(stderr, "So far, %s\n", query::printable(done.error().context).c_str());
    }
    while (std::ssize(by_time) > count) by_time.erase(by_time.begin());
  }
  std::vector<std::string> lines;
  for (const auto& [time, line] : by_time) lines.push_back(line);
  return lines;
}

std::string reading_text(const std::string& line) {
  const auto reading = parse_json<nlohmann::ordered_json>(line);
  std::string tags, values;
  const auto all_tags = reading.value("tags", nlohmann::ordered_json::object());
  for (const auto& [key, value] : all_tags.items())
    tags += "," + key + "=" + value.get<std::string>();
  for (const auto& [name, value] : reading.at("fields").items())
    values += " " + name + "=" + value.dump();
  return (reading.at("time").is_null() ? "unknown time" : utc_text(reading.at("time"))) + "  " +
         query::printable(reading.at("name")) + "  " +
         coloured(Colour::bold, query::printable(reading.at("stream"))) + query::printable(tags) +
         " " + query::printable(values);
}

Result<int> tail_readings(TailOptions options, const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto where, tag_conditions_from(options.tags));
  std::string target = "/v1/readings?stream=" + client::escaped(args.text.value_or(""));
  for (const auto& [key, values] : where) {
    for (const std::string& value : values)
      target += "&tag." + client::escaped(key) + "=" + client::escaped(value);
  }
  const auto print = [&](const std::string& line) {
    std::puts((args.format == "json" ? query::for_terminal(line) : reading_text(line)).c_str());
    options.count -= 1;
  };
  // Query the stored readings only after the live feed has started, so that no reading is missed in
  // between. The query and the feed may then both return the same reading.
  std::optional<std::multiset<json>> shown;
  std::set<std::string> warned;
  const auto take = [&](const std::string& line) -> Result<bool> {
    if (!shown) {
      DUNLIN_ASSIGN(const auto lines,
                    newest_lines(args, std::min(options.last, options.count), where));
      std::ranges::for_each(lines, print);
      shown.emplace();
      for (const std::string& each : lines) shown->insert(parse_json(each));
      if (lines.empty()) std::fputs("Waiting for readings; Ctrl-C stops.\n", stderr);
      pause_progress();
    }
    const json parsed = line.empty() ? json() : parse_json(line);
    if (parsed.contains("missed")) {
      // A copy of expired history would repeat the warning thousands of times.
      if (warned.insert(parsed.at("missed").get<std::string>()).second)
        std::fprintf(
            stderr,
            "Some readings of %s were gone before they could be shown. See `dunlin fleet gaps`.\n",
            query::printable(parsed.at("missed")).c_str());
    } else if (parsed.contains("withheld")) {
      if (warned.insert(line).second)
        std::fprintf(stderr,
                     "A device withholds readings of %s. `dunlin reading fetch` gets them.\n",
                     query::printable(parsed.at("withheld")).c_str());
    } else if (!line.empty() && shown->extract(parsed).empty()) {
      print(line);
    }
    return !output_ended(0) && options.count > 0;
  };
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_TRY(node->follow({"GET", target}, take));
  return kOk;
}

struct AppendOptions {
  std::vector<std::string> values, tags;
  std::string time;
};

Result<int> append_reading(const AppendOptions& options, const NodeArguments& args) {
  json columns = json::array(), row = json::array();
  if (!options.time.empty()) {
    DUNLIN_ASSIGN(const UtcMicros time, time_from(options.time));
    columns.push_back("time");
    row.push_back(time);
  }
  json tags = json::array();
  for (const std::string& pair : options.tags) {
    const std::size_t equals = pair.find('=');
    if (equals == std::string::npos || equals == 0 || equals + 1 == pair.size())
      return {Errc::invalid_argument, "cannot read " + pair + "; write a tag like room=kitchen"};
    tags.push_back(pair.substr(0, equals));
    columns.push_back(tags.back());
    row.push_back(pair.substr(equals + 1));
  }
  for (const std::string& pair : options.values) {
    const std::size_t equals = pair.find('=');
    if (equals == std::string::npos || equals == 0 || equals + 1 == pair.size())
      return {Errc::invalid_argument,
              "cannot read " + pair + "; write a value like temperature=21.5"};
    if (pair.starts_with("time="))
      return {Errc::invalid_argument, "give the reading's time with --time"};
    const std::string text = pair.substr(equals + 1);
    const json parsed = parse_json(text);
    columns.push_back(pair.substr(0, equals));
    row.push_back(parsed.is_primitive() ? parsed : json(text));
    if (!parsed.is_primitive() && text.find_first_not_of("+-.,0123456789") == std::string::npos)
      std::fprintf(stderr, "%s is stored as text. Write numbers like 0.5 or -21.5.\n",
                   text.c_str());
  }
  const auto post = [&]() -> Result<json> {
    DUNLIN_ASSIGN(const auto agent, open_node(args.node));
    json body{{"stream", args.stream}, {"columns", columns}, {"rows", json::array({row})}};
    if (!options.time.empty()) body["precision"] = "us";
    if (!tags.empty()) body["tags"] = tags;
    return agent->ask("/v1/readings", body);
  };
  // A script may have started the agent just now.
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(3);
  Result<json> answer = post();
  while (!answer.ok() && answer.error().code == Errc::not_connected &&
         std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    answer = post();
  }
  if (!answer.ok()) return answer.error();
  return kOk;
}

}  // namespace

void add_reading_commands(CLI::App& app, Command& chosen) {
  NodeCommand(noun(app, "stream"), chosen, "list",
              "List the streams with their tags, fields, units and kinds. A gateway adds their "
              "size and retention",
              print_streams)
      .with_format();

  const auto tail = std::make_shared<TailOptions>();
  CLI::App* command =
      NodeCommand(noun(app, "reading"), chosen, "tail",
                  "Print the newest readings, and then each one as it arrives",
                  [tail](const NodeArguments& args) { return tail_readings(*tail, args); })
          .with_text("stream", "Name of the stream (default: all streams)")
          .with_json()
          .app;
  command->add_option("-n,--last", tail->last, "Begin with this many stored readings (default: 10)")
      ->check(CLI::Range(0, 256));
  command->add_option("--count", tail->count, "Stop after this many readings")
      ->check(CLI::Range(1, INT32_MAX));
  command
      ->add_option("--tag", tail->tags,
                   "Print only series with this tag, such as room=kitchen; repeat it for several")
      ->allow_extra_args(false);

  const auto reading = std::make_shared<AppendOptions>();
  command = NodeCommand(
                noun(app, "reading"), chosen, "append",
                "Add one reading to this machine's agent, or else to its gateway. The command "
                "returns when "
                "the reading is on the disk",
                [reading](const NodeArguments& args) { return append_reading(*reading, args); },
                Needs::agent)
                .with("stream", &NodeArguments::stream, "Name of the stream, which may be new")
                .app;
  command
      ->add_option("values", reading->values, "FIELD=VALUE, with a number, true, false or a text")
      ->required();
  command
      ->add_option("--tag", reading->tags,
                   "Say which sensor measured, such as room=kitchen; repeat it for several tags")
      ->allow_extra_args(false);
  command->add_option("--time", reading->time,
                      "Use this time in UTC, or an age such as 5m (default: now)");
}

}  // namespace dunlin::cli
