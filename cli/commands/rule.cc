// The command rule (docs/guides/rules.md).
#include <cstdio>

#include "cli/commands/scope.h"
#include "common/config/nearest.h"
#include "common/formats/format_table.h"
#include "common/manage/condition.h"

namespace dunlin::cli {

namespace {

struct RuleArguments {
  ScopeArguments scope;
  std::string name, condition, device, output;
  std::vector<std::string> channels;
};

// Warns of the tags in a condition that a stream does not have.
void check_tags(const SqlResult& fields, const std::string& stream,
                const manage::Condition& condition) {
  std::vector<std::string> tags;
  for (const SqlValues& row : fields.rows) {
    if (query::plain_text(row.at(0)) == stream && query::plain_text(row.at(2)) == "tag")
      tags.push_back(query::plain_text(row.at(1)));
  }
  for (const manage::Condition::TagTest& test : condition.selector) {
    if (std::ranges::count(tags, test.key) > 0) continue;
    const std::string hint = config::did_you_mean(test.key, tags);
    const std::string note = "No reading of " + stream + " has had the tag " + test.key + " yet";
    std::puts(
        coloured(Colour::yellow, query::printable(note + (hint.empty() ? "." : hint))).c_str());
  }
}

// Warns if no device has sent the stream or field of a condition, which may be a typing mistake.
void check_subject(const NodeArguments& args, const manage::Condition& condition) {
  const Result<SqlResult> fields = ask_gateway(args, "/v1/fields");
  if (!fields.ok()) return;  // skip the warning; the rule is already saved
  std::vector<std::string> known;
  for (const SqlValues& row : fields->rows) {
    const std::string stream = query::plain_text(row.at(0)), field = query::plain_text(row.at(1));
    if (condition.concerns(stream, field)) return check_tags(*fields, stream, condition);
    known.push_back(stream + "." + field);
    if (condition.is_missing()) known.push_back(stream);
  }
  const std::string note =
      "The rule waits, because no device has sent " + condition.subject + " yet";
  const std::string hint = config::did_you_mean(condition.subject, known);
  std::puts(coloured(Colour::yellow, query::printable(note + (hint.empty() ? "." : hint))).c_str());
}

// Says what a rule has lost because it was added again.
void explain_change(const nlohmann::json& before, const std::string& condition) {
  const auto text = [&](const char* key) { return query::printable(before.at(key)); };
  std::string options = "the scope " + text("scope");
  if (!text("notify").empty()) options += ", --notify " + text("notify");
  if (!text("switch").empty()) options += ", --switch " + text("switch");
  std::printf("This replaces the whole earlier rule, which had %s.\n", options.c_str());
  if (before.at("condition") != condition)
    std::puts("The condition is new, so a firing alert is withdrawn until new readings meet it.");
}

Result<int> add_rule(const NodeArguments& args, const RuleArguments& given) {
  std::string notify;
  for (const std::string& channel : given.channels) notify += (notify.empty() ? "" : ",") + channel;
  DUNLIN_ASSIGN(const manage::Condition condition, manage::Condition::parse(given.condition));
  std::string scope = given.scope.of_options();
  if (given.device.find(',') != std::string::npos)
    return {Errc::invalid_argument,
            "a rule takes only one --device; add a rule with its own name for each device, or use "
            "--cell or --class"};
  if (!given.device.empty()) {
    DUNLIN_ASSIGN(const auto devices, find_devices(args, given.device));
    if (!scope.empty())
      return {Errc::invalid_argument, "name one device, or use one of --cell, --class and --fleet"};
    scope = "device:" + devices[0].name;
  }
  const nlohmann::json rule{{"condition", given.condition},
                            {"scope", scope.empty() ? "fleet" : scope},
                            {"notify", notify},
                            {"switch", given.output}};
  DUNLIN_ASSIGN(const nlohmann::json answer,
                call_gateway(args, "PUT", "/v1/rules/" + client::escaped(given.name), rule));
  std::puts("Saved. `dunlin rule list` shows where it runs, and what is wrong.");
  if (!answer.at("replaced").is_null()) explain_change(answer["replaced"], given.condition);
  if (notify.empty() && given.output.empty())
    std::puts(
        "Without --notify or --switch, only that list and the status show when the rule fires.");
  check_subject(args, condition);
  return kOk;
}

Result<int> remove_rule(const NodeArguments& args, const std::string& name) {
  DUNLIN_ASSIGN(const nlohmann::json answer,
                call_gateway(args, "DELETE", "/v1/rules/" + client::escaped(name)));
  const bool switches = answer.at("removed").at("switch") != "";
  std::puts(switches ? "Removed. Devices switch its output off when they learn of it."
                     : "Removed.");
  return kOk;
}

Result<int> list_rules(const NodeArguments& args) {
  DUNLIN_ASSIGN(SqlResult table, ask_gateway(args, "/v1/rules"));
  std::string problems;
  if (args.format == "text") {
    if (table.rows.empty()) {
      std::puts("The fleet has no rules.");
      return kOk;
    }
    table.columns.resize(8);
    for (SqlValues& row : table.rows) {
      std::istringstream lines(query::plain_text(row.at(8)));
      for (std::string line; std::getline(lines, line);)
        problems += query::printable(query::plain_text(row[0]) + ": " + line) + "\n";
      row.resize(8);
    }
  }
  DUNLIN_TRY(print_devices(std::move(table), args.format));
  if (!problems.empty()) std::fputs(("\n" + coloured(Colour::yellow, problems)).c_str(), stdout);
  return kOk;
}

}  // namespace

void add_rule_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<RuleArguments>();
  CLI::App& rule = *app.add_subcommand("rule", "Watch readings, send alerts and switch outputs")
                        ->require_subcommand(1);
  const NodeCommand add(
      rule, chosen, "add",
      "Add a rule, or replace the rule with this name. It applies to all devices by default",
      [given](const NodeArguments& args) { return add_rule(args, *given); });
  add.app->add_option("name", given->name, "Name of the rule")->required();
  add.app
      ->add_option(
          "condition", given->condition,
          "Such as \"freezer.temperature > -15 for 10m\" or \"freezer{unit=left} missing for 10m\"")
      ->required();
  add.app->add_option("--notify", given->channels, "Notify these [[channel]]s of the gateways")
      ->delimiter(',')
      ->allow_extra_args(false);
  add.app->add_option("--switch", given->output,
                      "Keep this [[output]] of the device on while the rule fires");
  add.app->add_option("--device", given->device, "Address this one device");
  given->scope.add_to(*add.app);

  const NodeCommand remove(
      rule, chosen, "remove", "Remove a rule",
      [given](const NodeArguments& args) { return remove_rule(args, given->name); });
  remove.app->add_option("name", given->name, "Name of the rule")->required();

  NodeCommand(rule, chosen, "list", "List the rules, where they fire, and what is wrong with them",
              list_rules, Needs::gateway)
      .with_format();
}

}  // namespace dunlin::cli
