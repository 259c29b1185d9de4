// The commands of `dunlin command`, and those that control a rollout (docs/guides/manage.md).
#include <cstdio>

#include "cli/commands/scope.h"
#include "common/base/units.h"
#include "common/base/wall_clock.h"
#include "common/daemon/print_sql.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

struct RunArguments {
  ScopeArguments scope;
  std::vector<std::string> words;
  std::string expires = "1h";
  bool output = false;
};

bool has_ended(const SqlValues& result) {
  return result.at(1) != SqlValue("waiting") && result.at(1) != SqlValue("running");
}

int code_of(const SqlResult& results) {
  const auto done = [](const SqlValues& row) { return row.at(1) == SqlValue("done"); };
  const auto failed = [&](const SqlValues& row) {
    return !done(row) && row.at(1) != SqlValue("unsupported");
  };
  return std::ranges::any_of(results.rows, done) && std::ranges::none_of(results.rows, failed)
             ? kOk
             : kFailure;
}

// Prints the result of each device as it arrives. When the time is up, prints the missing ones.
Result<int> follow_results(const NodeArguments& args, const std::string& id, Duration timeout) {
  const Instant deadline = steady_now() + timeout;
  const bool text = args.format == "text";
  std::set<SqlValue> printed;
  while (true) {
    DUNLIN_ASSIGN(const SqlResult results, ask_gateway(args, "/v1/results?id=" + id));
    const bool complete = std::ranges::all_of(results.rows, has_ended);
    const bool last = complete || steady_now() >= deadline;
    std::size_t width = 0;
    for (const SqlValues& row : results.rows)
      width = std::max(width, query::plain_text(row.at(0)).size());
    for (const SqlValues& row : results.rows) {
      if (!text || !(last || has_ended(row)) || !printed.insert(row.at(3)).second) continue;
      const auto cell = [&](std::size_t i) { return query::printable(query::plain_text(row[i])); };
      std::printf("%-*s  %-11s  %s\n", static_cast<int>(width), cell(0).c_str(), cell(1).c_str(),
                  cell(2).c_str());
    }
    if (!output_ended(last ? 0 : 200) && !last) continue;
    if (!text) DUNLIN_TRY(print_devices(results, args.format));
    if (!complete)
      std::fprintf(stderr, "`dunlin command list %s` shows later results.\n", id.c_str());
    return code_of(results);
  }
}

// Prints what the devices' programs wrote, or their diagnoses.
Result<int> print_output(const NodeArguments& args, const std::string& id) {
  DUNLIN_ASSIGN(const SqlResult outputs, ask_gateway(args, "/v1/outputs?id=" + id));
  for (const SqlValues& row : outputs.rows) {
    std::istringstream lines("== " + query::plain_text(row.at(0)) + ": " +
                             query::plain_text(row.at(1)));
    for (std::string line; std::getline(lines, line);) {
      std::ranges::replace(line, '\t', ' ');
      std::puts(query::printable(line).c_str());
    }
  }
  if (!outputs.truncated) return kOk;
  return {Errc::too_large, "there is more output; read it with SQL from \"stream_@reports\""};
}

Result<int> run_on_devices(const NodeArguments& args, RunArguments given) {
  DUNLIN_ASSIGN(const Duration expires, parse_duration(given.expires));
  DUNLIN_ASSIGN(const Duration timeout, parse_duration(args.timeout));
  std::vector<std::string> scopes{given.scope.of_options()};
  if (scopes[0].empty()) {
    DUNLIN_ASSIGN(const auto devices, find_devices(args, given.words[0]));
    given.words.erase(given.words.begin());
    scopes.clear();
    for (const NamedDevice& device : devices) scopes.push_back("device:" + device.node);
  }
  const std::set<std::string> with_argument{"restart-input", "unmetered", "allow"};
  if (given.words.empty() || given.words.size() != 1 + with_argument.count(given.words[0]))
    return {Errc::invalid_argument,
            "name one command: restart-input INPUT, restart, reboot, flush, diagnose, unmetered "
            "LENGTH, "
            "allow SIZE, or a "
            "[[program]] of the device's configuration"};
  given.words.resize(2);
  const nlohmann::json command{{"scopes", scopes},
                               {"name", given.words[0]},
                               {"argument", given.words[1]},
                               {"expires_seconds", std::chrono::duration<double>(expires).count()}};
  DUNLIN_ASSIGN(const nlohmann::json answer, call_gateway(args, "POST", "/v1/commands", command));
  const std::string id = answer.at("id");
  note_empty_scope(args, given.scope);
  std::fprintf(args.format == "text" ? stdout : stderr, "command %s\n", id.c_str());
  std::fflush(stdout);
  report_progress("waiting for the devices");
  DUNLIN_ASSIGN(const int code, follow_results(args, id, timeout));
  const bool of_one = scopes.size() == 1 && scopes[0].starts_with("device:");
  const bool shows = code == kOk && of_one && given.words[0] == "diagnose" && args.format == "text";
  return shows ? print_output(args, id) : Result<int>(code);
}

Result<int> print_results(const NodeArguments& args, const RunArguments& given) {
  if (given.output && !args.text)
    return {Errc::invalid_argument, "--output needs the id of a command"};
  const std::string id = client::escaped(args.text.value_or(""));
  DUNLIN_ASSIGN(SqlResult commands, ask_gateway(args, "/v1/commands?id=" + id));
  if (!args.text) {
    const bool more = commands.truncated;
    commands.truncated = more && args.format == "json";
    DUNLIN_TRY(daemon::print_result(commands, args.format));
    if (more)
      std::fputs("These are the newest 50 commands. The table fleet_commands has all.\n", stderr);
    return kOk;
  }
  if (commands.rows.empty())
    return {Errc::not_found, "no command has the id " + *args.text + "; see `dunlin command list`"};
  DUNLIN_ASSIGN(const SqlResult results, ask_gateway(args, "/v1/results?id=" + id));
  if (given.output && std::ranges::any_of(results.rows, has_ended)) return print_output(args, id);
  DUNLIN_TRY(print_devices(results, args.format));
  return code_of(results);
}

Result<int> print_rollout(const NodeArguments& args) {
  DUNLIN_ASSIGN(
      const SqlResult table,
      ask_gateway(args, "/v1/rollouts" + (args.text ? "?id=" + client::escaped(*args.text) : "")));
  DUNLIN_TRY(print_devices(table, args.format));
  return kOk;
}

}  // namespace

void add_run_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<RunArguments>();
  const auto add = [&](const char* name, const char* help, auto function) {
    const auto run = [=](const NodeArguments& args) { return function(args, *given); };
    return NodeCommand(noun(app, "command"), chosen, name, help, run, Needs::gateway).with_format();
  };
  NodeCommand run =
      add("run",
          "Run a command on devices, at most once. The commands are restart-input "
          "INPUT, restart, reboot, flush, diagnose, unmetered LENGTH, allow SIZE, and "
          "each [[program]] of the "
          "device's configuration",
          run_on_devices);
  run.app
      ->add_option("command", given->words,
                   "The names of the devices, separated by commas, unless you use --label, --cell, "
                   "--class or --fleet. Then the command")
      ->required();
  given->scope.add_to(*run.app);
  run.app->add_option("--expires", given->expires,
                      "A device that is off for longer does not run the command (default: 1h)");
  run.with("--timeout", &NodeArguments::timeout, "Wait this long for results (default: 30s)");

  add("list", "List the latest commands, or the results of one", print_results)
      .with_text("id", "Id of the command")
      .app->add_flag("--output", given->output, "Print the output of programs and diagnoses");

  CLI::App& rollout = noun(app, "rollout");
  NodeCommand(rollout, chosen, "list", "List the rollouts, or the devices of one", print_rollout,
              Needs::gateway)
      .with_text("id", "Id of the rollout")
      .with_format();
  const auto control = [&](const std::string& verb, const char* help) {
    const auto change = [verb](const NodeArguments& args) -> Result<int> {
      DUNLIN_TRY(call_gateway(args, "POST", "/v1/rollouts/" + verb, {{"id", *args.text}}));
      return print_rollout(args);
    };
    NodeCommand(rollout, chosen, verb.c_str(), help, change, Needs::gateway)
        .with_text("id", "Id of the rollout")
        .with_format()
        .app->get_option("id")
        ->required();
  };
  control("pause", "Let no further device begin the update");
  control("resume", "Continue a paused rollout");
  control("stop", "End a rollout for good. Devices abandon their downloads");
}

}  // namespace dunlin::cli
