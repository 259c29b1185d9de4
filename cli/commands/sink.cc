// The command sink (docs/guides/sinks.md).
#include <cstdio>

#include "cli/client/selection.h"
#include "cli/commands/scope.h"
#include "common/base/config/nearest.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

struct SinkArguments {
  std::string name, from;
  bool again = false, yes = false;
};

// Returns the URL parameters for the sink that the user named, or else for the gateway's only sink.
Result<std::string> sink_parameters(const NodeArguments& args, SinkArguments& given) {
  DUNLIN_ASSIGN(const SqlResult sinks, ask_gateway(args, "/v1/sinks"));
  DUNLIN_ASSIGN(const NamedColumn name, column_of(sinks, "sink"));
  DUNLIN_ASSIGN(const NamedColumn type, column_of(sinks, "type"));
  std::vector<std::string> names;
  for (const SqlValues& row : sinks.rows) names.push_back(name.text(row));
  if (names.empty()) return {Errc::not_found, "the gateway has no [[sink]] in its configuration"};
  if (given.name.empty() && names.size() > 1)
    return {Errc::invalid_argument, "name one of the sinks that `dunlin sink list` shows"};
  if (given.name.empty()) given.name = names[0];
  if (std::ranges::count(names, given.name) == 0)
    return {Errc::not_found,
            "no sink is called " + given.name + config::did_you_mean(given.name, names)};
  const SqlValues& sink =
      sinks.rows[static_cast<std::size_t>(std::ranges::find(names, given.name) - names.begin())];
  if (given.again && !given.yes && type.text(sink) == "files")
    return {Errc::invalid_argument,
            "this sink cannot delete lines, so --again would write them twice; move its folders "
            "stream_* away, choose a --from before the gateway's first reading, and add --yes"};
  if (given.from.empty()) return "?name=" + given.name;
  DUNLIN_ASSIGN(const UtcMicros from, time_from(given.from));
  if (from > utc_now()) return {Errc::invalid_argument, "--from is in the future"};
  return "?name=" + given.name + "&from=" + std::to_string(std::max<UtcMicros>(from, 0));
}

// Returns the lines that follow the table of sinks: their problems, and their last refusals.
Result<std::string> problems_of_sinks(const SqlResult& table) {
  DUNLIN_ASSIGN(const NamedColumn sink, column_of(table, "sink"));
  DUNLIN_ASSIGN(const NamedColumn problem, column_of(table, "problem"));
  DUNLIN_ASSIGN(const NamedColumn refused, column_of(table, "refused_readings"));
  DUNLIN_ASSIGN(const NamedColumn reason, column_of(table, "refused_reason"));
  DUNLIN_ASSIGN(const NamedColumn refused_at, column_of(table, "refused_at"));
  std::string lines;
  for (const SqlValues& row : table.rows) {
    const auto add = [&](const std::string& text) {
      lines += query::printable(sink.text(row) + ": " + text) + "\n";
    };
    const Result<UtcMicros> time = refused_at.integer(row);
    // A recent refusal is the sink's problem, too.
    const bool repeats = time.ok() && problem.text(row).ends_with(reason.text(row));
    if (!problem.text(row).empty() && !repeats) add(problem.text(row));
    if (!time.ok()) continue;
    DUNLIN_ASSIGN(const std::int64_t count, refused.integer(row));
    add(count_of(count, "reading was", "readings were") + " refused, last at " +
        utc_second_text(*time) + ": " + reason.text(row));
  }
  return lines;
}

Result<int> list_sinks(const NodeArguments& args) {
  DUNLIN_ASSIGN(SqlResult table, ask_gateway(args, "/v1/sinks"));
  std::string problems;
  if (args.format == "text") {
    if (table.rows.empty()) {
      std::puts("The gateway has no [[sink]].");
      return kOk;
    }
    DUNLIN_ASSIGN(problems, problems_of_sinks(table));
    DUNLIN_ASSIGN(table,
                  select_columns(table, {"sink", "type", "state", "gateways", "lag_seconds",
                                         "waiting_entries", "replay_entries", "skipped_entries",
                                         "lost_entries", "refused_readings"}));
    // A terminal is narrow, so it gets shorter headings.
    table.columns = {"sink",    "type",      "state",   "gateways", "lag_seconds",
                     "waiting", "replaying", "skipped", "lost",     "refused"};
  }
  DUNLIN_TRY(print_devices(std::move(table), args.format));
  if (!problems.empty()) std::fputs(("\n" + coloured(Colour::yellow, problems)).c_str(), stdout);
  return kOk;
}

Result<int> check_one_sink(const NodeArguments& args, SinkArguments given) {
  DUNLIN_ASSIGN(const std::string parameters, sink_parameters(args, given));
  DUNLIN_ASSIGN(SqlResult table, ask_gateway(args, "/v1/sinks/check" + parameters));
  std::map<std::string, std::int64_t> sums;
  for (const char* const name :
       {"delivered", "waiting", "skipped", "missing", "surplus", "lost_entries", "refused"}) {
    DUNLIN_ASSIGN(const NamedColumn column, column_of(table, name));
    for (const SqlValues& row : table.rows) {
      if (const auto* count = std::get_if<std::int64_t>(&column.value(row))) sums[name] += *count;
    }
  }
  const bool counted = table.rows.empty() || sums.contains("missing");
  const bool faulty =
      sums["missing"] + sums["surplus"] + sums["lost_entries"] + sums["refused"] > 0;
  DUNLIN_TRY(print_devices(std::move(table), args.format));
  if (args.format != "text") return faulty ? kFailure : kOk;
  const std::string replay = "`dunlin sink replay " + given.name + " --from TIME";
  const auto say = [&](const char* column, Colour colour, const std::string& text) {
    if (sums[column] > 0) std::puts(coloured(colour, text).c_str());
  };
  const auto readings = [&](const char* column) { return count_of(sums[column], "reading"); };
  std::puts("");
  if (counted && sums["missing"] + sums["surplus"] == 0)
    std::printf("The output has as many rows as the %s that this gateway still stores.\n",
                count_of(sums["delivered"], "delivered reading").c_str());
  if (sums["delivered"] + sums["waiting"] + sums["skipped"] == 0)
    std::puts("No stored reading passes the sink's filter.");
  if (!counted)
    std::puts(
        "This output cannot count its readings, so the table shows only what the gateway sent.");
  say("waiting", Colour::yellow, "The gateway has yet to send " + readings("waiting") + ".");
  say("skipped", Colour::yellow,
      "The sink skipped " + readings("skipped") +
          " from before its start. To send older readings, run " + replay + "`.");
  say("missing", Colour::red,
      "The output lacks " + count_of(sums["missing"], "delivered reading") +
          ". To send readings anew, run " + replay + " --again`.");
  say("surplus", Colour::red,
      "The output has " + count_of(sums["surplus"], "row") +
          " too many. To replace its rows, run " + replay + " --again`.");
  say("refused", Colour::red,
      "The output refused " + readings("refused") +
          ", or some of their values. `dunlin sink list` "
          "gives the last reason. When you have removed the cause, run " +
          replay + " --again`.");
  say("lost_entries", Colour::red,
      "The gateway had to delete " + count_of(sums["lost_entries"], "log entry", "log entries") +
          " that the output had not taken.");
  return faulty ? kFailure : kOk;
}

Result<int> replay_sink(const NodeArguments& args, SinkArguments given) {
  DUNLIN_ASSIGN(const std::string parameters, sink_parameters(args, given));
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_ASSIGN(const nlohmann::json answer,
                node->ask("/v1/sinks/replay" + parameters + (given.again ? "&again=true" : ""),
                          nlohmann::json::object()));
  DUNLIN_ASSIGN(const SqlResult table, rows_in(answer));
  DUNLIN_ASSIGN(const NamedColumn count, column_of(table, "entries"));
  if (table.rows.empty()) return {Errc::malformed, "the gateway's answer has no number of entries"};
  const std::string entries = count.text(table.rows.front());
  if (entries == "0") {
    std::puts(given.again ? "The gateway has no delivered or skipped readings from that time on."
                          : "The sink has skipped nothing from that time on. --again sends "
                            "delivered readings anew.");
  } else {
    std::printf("The gateway now sends %s log %s. `dunlin sink list` shows how many are left.\n",
                entries.c_str(), entries == "1" ? "entry" : "entries");
  }
  return kOk;
}

}  // namespace

void add_sink_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<SinkArguments>();
  const char* const name = "Name of the [[sink]]; not needed if the gateway has only one";
  CLI::App& sink = noun(app, "sink");
  NodeCommand(sink, chosen, "list", "List the sinks, and how many log entries each has to send",
              list_sinks, Needs::gateway)
      .with_format();

  NodeCommand check(
      sink, chosen, "check", "Compare the gateway's readings with those in a sink",
      [given](const NodeArguments& args) { return check_one_sink(args, *given); }, Needs::gateway);
  check.with_format().app->add_option("name", given->name, name);
  check.app->add_option("--from", given->from, "Begin at this time, or this long ago, such as 7d");

  const NodeCommand replay(
      sink, chosen, "replay", "Send readings that the gateway stored before the sink was added",
      [given](const NodeArguments& args) { return replay_sink(args, *given); }, Needs::gateway);
  replay.app->add_option("name", given->name, name);
  replay.app->add_option("--from", given->from, "Begin at this time, or this long ago, such as 7d")
      ->required();
  replay.app->add_flag("--yes", given->yes, "Allow --again for a sink of the type files");
  replay.app->add_flag("--again", given->again,
                       "Also replace the readings that the output has from this gateway's logs");
}

}  // namespace dunlin::cli
