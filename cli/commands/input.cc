// The commands of `dunlin input` (docs/guides/inputs.md).
#include <cstdio>

#include "cli/commands/scope.h"
#include "cli/commands/terminal.h"
#include "common/base/config/definition.h"
#include "common/base/os/files.h"
#include "common/base/text/units.h"
#include "common/base/text/utf8.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

constexpr char kDefinitions[] = "/v1/inputs/definitions?scope=";
// A request on the node's socket may last 30 s.
constexpr Duration kTestWaitMax = std::chrono::seconds(20);

struct InputArguments {
  ScopeArguments scope;
  std::vector<std::string> words;  // the device, unless an option names the scope; then the rest
  std::string wait = "10s";
};

// What a command acts on.
struct Addressed {
  std::string scope;
  std::string node;  // empty for a wider scope
  std::string word;  // the file, or the name of an input; may be empty
};

Result<Addressed> addressed_by(const NodeArguments& args, InputArguments given, const char* word) {
  Addressed out{given.scope.of_options(), "", ""};
  if (out.scope.empty()) {
    if (given.words.empty()) return {Errc::invalid_argument, "name a device or a gateway"};
    DUNLIN_ASSIGN(const auto devices, find_devices(args, given.words[0], /*or_gateways=*/true));
    if (devices.size() > 1) return {Errc::invalid_argument, "name one device, or use --label"};
    out = {"device:" + devices[0].node, devices[0].node, ""};
    given.words.erase(given.words.begin());
  }
  if (given.words.size() > 1) return {Errc::invalid_argument, "too many arguments"};
  if (given.words.empty() && word != nullptr) return {Errc::invalid_argument, word};
  if (!given.words.empty()) out.word = given.words[0];
  return out;
}

void print_line(const std::string& line) {
  std::puts(query::printable(line).c_str());
}

// Returns the members `name` and `toml` for each [[input]] of a file.
Result<std::vector<json>> inputs_in(const std::string& path) {
  DUNLIN_ASSIGN(const std::string text,
                path == "-" ? text_or_input(NodeArguments()) : read_small_file(path));
  DUNLIN_ASSIGN(std::vector<config::Tree> tables, config::parse_definitions(text, path));
  std::vector<json> all;
  std::set<std::string> names;
  for (config::Tree& table : tables) {
    const std::string name = config::name_of_table("input", table);
    if (name.empty()) return {Errc::invalid_argument, path + ": an input needs a type or a preset"};
    if (!names.insert(name).second)
      return {Errc::invalid_argument,
              path + ": two inputs are called " + name + "; give each an id"};
    all.push_back({{"name", name}, {"toml", config::file_toml(table)}});
  }
  return all;
}

// Returns the definitions of a scope, once a connected device has reported its own.
Result<json> definitions_in(const NodeArguments& args, const std::string& scope) {
  for (int tries = 0;; ++tries) {
    DUNLIN_ASSIGN(json answer, call_gateway(args, "GET", kDefinitions + scope));
    if (answer.at("complete") == true || tries == 10 || output_ended(500)) return answer;
  }
}

// Checks all inputs of a file, so that a mistake in one saves none.
Result<void> check_all(const NodeArguments& args, const Addressed& to, std::vector<json> inputs) {
  DUNLIN_TRY(definitions_in(args, to.scope));
  std::string errors;
  for (json& input : inputs) {
    input["scope"] = to.scope;
    DUNLIN_ASSIGN(const json answer, call_gateway(args, "POST", "/v1/inputs/check", input));
    for (const json& error : answer.at("errors")) {
      const std::string key = error.at("key");
      errors += "\n  " + input.value("name", "") + ": " + (key.empty() ? "" : key + ": ") +
                error.value("message", "");
    }
  }
  if (errors.empty()) return {};
  return {Errc::invalid_argument, "nothing was done, because of these errors:" + errors};
}

void print_warnings(const json& answer) {
  for (const std::string& warning : answer.value("warnings", std::vector<std::string>()))
    std::fprintf(stderr, "Warning: %s\n", query::printable(warning).c_str());
}

Result<int> set_inputs(const NodeArguments& args, const InputArguments& given) {
  DUNLIN_ASSIGN(const Addressed to, addressed_by(args, given, "name a TOML file"));
  DUNLIN_ASSIGN(std::vector<json> inputs, inputs_in(to.word));
  DUNLIN_TRY(check_all(args, to, inputs));
  DUNLIN_ASSIGN(const json before, call_gateway(args, "GET", kDefinitions + to.scope));
  for (json& input : inputs) {
    const auto has_name = [&](const json& each) { return each.at("name") == input.at("name"); };
    const json& present = before.at("inputs");
    const bool replaces = std::any_of(present.begin(), present.end(), has_name);
    input["scope"] = to.scope;
    DUNLIN_ASSIGN(const json answer, call_gateway(args, "POST", "/v1/inputs", input));
    print_warnings(answer);
    print_line((replaces ? "Replaced the input " : "Added the input ") + input.value("name", "") +
               ".");
  }
  note_empty_scope(args, given.scope);
  return kOk;
}

Result<int> remove_input(const NodeArguments& args, const InputArguments& given) {
  DUNLIN_ASSIGN(const Addressed to, addressed_by(args, given, "name an input"));
  DUNLIN_TRY(definitions_in(args, to.scope));
  DUNLIN_ASSIGN(const json answer, call_gateway(args, "POST", "/v1/inputs/remove",
                                                {{"scope", to.scope}, {"name", to.word}}));
  print_warnings(answer);
  print_line("Removed the input " + to.word + ". Its readings stay.");
  return kOk;
}

Result<int> show_inputs(const NodeArguments& args, const InputArguments& given) {
  DUNLIN_ASSIGN(const Addressed to, addressed_by(args, given, nullptr));
  DUNLIN_ASSIGN(const json answer, definitions_in(args, to.scope));
  std::size_t shown = 0;
  for (const json& input : answer.at("inputs")) {
    const std::string name = input.at("name");
    if (!to.word.empty() && name != to.word) continue;
    std::string toml = input.at("toml");
    toml.insert(toml.find('\n') + 1, "id = " + input.at("name").dump() + "\n");
    std::istringstream lines((shown++ == 0 ? "" : "\n") + toml);
    for (std::string line; std::getline(lines, line);) print_line(line);
  }
  if (answer.at("complete") == false)
    std::fputs("Note: the device has not reported the inputs of its own files yet.\n", stderr);
  if (shown == 0 && !to.word.empty()) return {Errc::not_found, "no input is called " + to.word};
  return kOk;
}

void print_test(const std::string& name, const json& result) {
  const auto print_all = [&](const json& lines, const std::string& prefix) {
    for (const json& line : lines) print_line(name + ": " + prefix + line.get<std::string>());
  };
  for (const json& message : result.at("messages")) {
    const std::string source = message.at("source"), raw = message.at("raw");
    if (!raw.empty()) print_line(name + ": < " + (source.empty() ? "" : source + ": ") + raw);
    print_all(message.at("readings"), "");
    print_all(message.at("errors"), "error: ");
  }
  print_all(result.at("errors"), "error: ");
  print_all(result.at("hints"), "");
  print_line(name + (result.at("works") == true ? " works." : " does not work yet."));
}

Result<int> test_inputs(const NodeArguments& args, const InputArguments& given) {
  DUNLIN_ASSIGN(const Addressed to, addressed_by(args, given, "name a TOML file or an input"));
  const auto wait = parse_duration(given.wait);
  if (!wait.ok() || *wait > kTestWaitMax)
    return {Errc::invalid_argument, "--timeout takes a duration of at most 20s"};
  std::vector<json> inputs{json{{"name", to.word}}};
  if (to.word == "-" || to.word.find_first_of("./") != std::string::npos) {
    DUNLIN_ASSIGN(inputs, inputs_in(to.word));
    DUNLIN_TRY(check_all(args, to, inputs));
  }
  bool works = true;
  for (json& input : inputs) {
    input["node"] = to.node;
    input["seconds"] = std::chrono::duration<double>(*wait).count();
    DUNLIN_ASSIGN(const json result, call_gateway(args, "POST", "/v1/inputs/test", input));
    print_test(input.at("name"), result);
    works = works && result.at("works") == true;
  }
  return works ? kOk : kFailure;
}

Result<int> list_inputs(const NodeArguments& args, const InputArguments& given) {
  DUNLIN_ASSIGN(const Addressed to, addressed_by(args, given, nullptr));
  const Result<json> system = call_gateway(args, "GET", "/v1/system?log=false&node=" + to.node);
  SqlResult table{{"input", "type", "state", "readings", "last_reading", "error"}, {}};
  if (!system.ok() || system->at("live") == false) {
    const std::string why = system.ok() ? system->value("why", "") : system.error().context;
    std::fprintf(stderr, "Note: these are the last reported states, because %s.\n",
                 query::printable(why).c_str());
    DUNLIN_ASSIGN(const SqlResult reported, ask_gateway(args, "/v1/inputs?node=" + to.node));
    DUNLIN_ASSIGN(const NamedColumn input, column_of(reported, "input"));
    DUNLIN_ASSIGN(const NamedColumn type, column_of(reported, "type"));
    DUNLIN_ASSIGN(const NamedColumn state, column_of(reported, "state"));
    DUNLIN_ASSIGN(const NamedColumn error, column_of(reported, "error"));
    for (const SqlValues& row : reported.rows)
      table.rows.push_back(
          {input.value(row), type.value(row), state.value(row), {}, {}, error.value(row)});
    DUNLIN_TRY(print_devices(table, args.format));
    return kOk;
  }
  for (json input : system->at("inputs")) {
    // A reading with many fields would push the error off the screen.
    constexpr std::size_t kShownBytesMax = 60;
    json& last = input.at("last_reading");
    if (args.format == "text" && last.is_string() &&
        last.get<std::string>().size() > kShownBytesMax)
      last = fitted_utf8(last.get<std::string>(), kShownBytesMax - 3) + "...";
    const auto text = [&](const char* key) {
      return input.at(key).is_null() ? SqlValue() : SqlValue(input.at(key).get<std::string>());
    };
    table.rows.push_back({text("name"), text("type"), text("state"),
                          input.at("readings").get<std::int64_t>(), text("last_reading"),
                          text("error")});
  }
  DUNLIN_TRY(print_devices(table, args.format));
  if (args.format != "text") return kOk;
  for (const auto& [key, title] : {std::pair("serial_ports", "Serial port"),
                                   {"w1_probes", "1-wire probe"},
                                   {"i2c_buses", "I2C bus"}}) {
    for (const json& offer : system->at("offers").at(key))
      print_line(std::string(title) + ": " + offer.value("value", "") + "  " +
                 offer.value("label", ""));
  }
  return kOk;
}

}  // namespace

void add_input_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<InputArguments>();
  const auto add = [&](const char* name, const char* help, auto run, const std::string& words,
                       bool takes_scopes) {
    NodeCommand command(
        noun(app, "input"), chosen, name, help,
        [given, run](const NodeArguments& args) { return run(args, *given); }, Needs::gateway);
    command.app->add_option(
        "arguments", given->words,
        std::string("The name of a device or gateway") +
            (takes_scopes ? ", unless you use --label, --cell, --class or --fleet" : "") + words);
    if (takes_scopes) given->scope.add_to(*command.app);
    return command;
  };
  add("list", "Show how the inputs of a device are doing, and its ports and buses", list_inputs, "",
      false)
      .with_format();
  add("show", "Print inputs as TOML, without their passwords", show_inputs,
      ". Then the name of an input, if you want only that one", true);
  add("test",
      "Run inputs on a device for some seconds, and store nothing. Exits with 1 if one fails",
      test_inputs, ". Then a TOML file, or the name of a saved input", false)
      .app->add_option("--timeout", given->wait, "How long to wait for readings (default 10s)");
  add("set", "Add inputs, or replace those with the same names", set_inputs,
      ". Then a TOML file with [[input]] tables, or - for standard input", true);
  add("remove", "Remove an input, and keep its readings", remove_input, ". Then the input's name",
      true);
}

}  // namespace dunlin::cli
