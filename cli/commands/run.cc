// The commands of `dunlin command`, and those that control a rollout (docs/guides/manage.md).
#include <cstdio>

#include "cli/commands/scope.h"
#include "common/base/text/units.h"
#include "common/base/time/wall_clock.h"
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

// The result of a command on one device.
struct DeviceResult {
  std::string device, state, detail, node;

  bool has_ended() const { return state != "waiting" && state != "running"; }
};

// Reads the answer of GET /v1/results.
Result<std::vector<DeviceResult>> results_in(const SqlResult& table) {
  DUNLIN_ASSIGN(const NamedColumn device, column_of(table, "device"));
  DUNLIN_ASSIGN(const NamedColumn state, column_of(table, "state"));
  DUNLIN_ASSIGN(const NamedColumn detail, column_of(table, "detail"));
  DUNLIN_ASSIGN(const NamedColumn node, column_of(table, "node"));
  std::vector<DeviceResult> results;
  for (const SqlValues& row : table.rows)
    results.push_back({device.text(row), state.text(row), detail.text(row), node.text(row)});
  return results;
}

int code_of(const std::vector<DeviceResult>& results) {
  const auto done = [](const DeviceResult& each) { return each.state == "done"; };
  const auto failed = [&](const DeviceResult& each) {
    return !done(each) && each.state != "unsupported";
  };
  return std::ranges::any_of(results, done) && std::ranges::none_of(results, failed) ? kOk
                                                                                     : kFailure;
}

// Prints the result of each device as it arrives. When the time is up, prints the missing ones.
Result<int> follow_results(const NodeArguments& args, const std::string& id, Duration timeout) {
  const Instant deadline = steady_now() + timeout;
  const bool text = args.format == "text";
  std::set<std::string> printed;
  while (true) {
    DUNLIN_ASSIGN(const SqlResult table, ask_gateway(args, "/v1/results?id=" + id));
    DUNLIN_ASSIGN(const std::vector<DeviceResult> results, results_in(table));
    const bool complete = std::ranges::all_of(results, &DeviceResult::has_ended);
    const bool last = complete || steady_now() >= deadline;
    std::size_t width = 0;
    for (const DeviceResult& each : results) width = std::max(width, each.device.size());
    for (const DeviceResult& each : results) {
      if (!text || !(last || each.has_ended()) || !printed.insert(each.node).second) continue;
      std::printf("%-*s  %-11s  %s\n", static_cast<int>(width),
                  query::printable(each.device).c_str(), query::printable(each.state).c_str(),
                  query::printable(each.detail).c_str());
    }
    if (!output_ended(last ? 0 : 200) && !last) continue;
    if (!text) DUNLIN_TRY(print_devices(table, args.format));
    if (!complete)
      std::fprintf(stderr, "`dunlin command list %s` shows later results.\n", id.c_str());
    return code_of(results);
  }
}

// Prints what the devices' programs wrote, or their diagnoses.
Result<int> print_output(const NodeArguments& args, const std::string& id) {
  DUNLIN_ASSIGN(const SqlResult outputs, ask_gateway(args, "/v1/outputs?id=" + id));
  DUNLIN_ASSIGN(const NamedColumn device, column_of(outputs, "device"));
  DUNLIN_ASSIGN(const NamedColumn output, column_of(outputs, "output"));
  for (const SqlValues& row : outputs.rows) {
    std::istringstream lines("== " + device.text(row) + ": " + output.text(row));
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
  DUNLIN_ASSIGN(const SqlResult table, ask_gateway(args, "/v1/results?id=" + id));
  DUNLIN_ASSIGN(const std::vector<DeviceResult> results, results_in(table));
  if (given.output && std::ranges::any_of(results, &DeviceResult::has_ended))
    return print_output(args, id);
  DUNLIN_TRY(print_devices(table, args.format));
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
