// The command rule (docs/guides/rules.md).
#include <cstdio>
#include <set>

#include "cli/client/selection.h"
#include "cli/commands/scope.h"
#include "common/base/config/nearest.h"
#include "common/base/text/units.h"
#include "common/base/time/wall_clock.h"
#include "common/query/output/format_table.h"
#include "common/rules/condition.h"
#include "common/rules/silence.h"

namespace dunlin::cli {

namespace {

struct RuleArguments {
  ScopeArguments scope;
  std::string name, condition, device, output;
  std::vector<std::string> channels, tags;
  std::string from, to, duration, reason;
};

void print_note(const std::string& note, const std::string& hint) {
  std::puts(coloured(Colour::yellow, query::printable(note + (hint.empty() ? "." : hint))).c_str());
}

// Warns of each stream, field and tag of a condition that no device has sent, which may be a typing
// mistake.
Result<void> check_names(const NodeArguments& args, const rules::Condition& condition) {
  const Result<SqlResult> fields = ask_gateway(args, "/v1/fields");
  if (!fields.ok()) return {};  // skip the warning; the rule is already saved
  DUNLIN_ASSIGN(const NamedColumn streams, column_of(*fields, "stream"));
  DUNLIN_ASSIGN(const NamedColumn names, column_of(*fields, "field"));
  DUNLIN_ASSIGN(const NamedColumn types, column_of(*fields, "type"));
  std::vector<std::string> known, tags;
  std::set<std::size_t> found;
  if (condition.any_stream) tags.emplace_back(rules::kStreamTag);
  for (const SqlValues& row : fields->rows) {
    const std::string stream = streams.text(row), field = names.text(row);
    if (const auto subject = condition.subject_of(stream, field)) found.insert(*subject);
    if (condition.concerns(stream) && types.text(row) == "tag") tags.push_back(field);
    known.push_back((condition.any_stream ? "*" : stream) + "." + field);
    if (condition.is_missing()) known.push_back(stream);
  }
  for (std::size_t i = 0; i < condition.subjects.size(); ++i) {
    const std::string& subject = condition.subjects[i];
    if (!found.contains(i))
      print_note((condition.is_missing() ? "No" : "The rule waits, because no") +
                     (" device has sent " + subject + " yet"),
                 config::did_you_mean(subject, known));
  }
  for (const rules::Condition::Comparison& each : condition.comparisons) {
    for (const rules::Condition::TagTest& test : each.selector) {
      if (!found.contains(each.subject) || std::ranges::count(tags, test.key) > 0) continue;
      print_note("No reading of " + condition.subjects[each.subject] + " has had the tag " +
                     test.key + " yet",
                 config::did_you_mean(test.key, tags));
    }
  }
  return {};
}

// Says what a rule has lost because it was added again.
void explain_change(const nlohmann::json& before, const std::string& condition) {
  const auto text = [&](const char* key) { return query::printable(before.at(key)); };
  std::string options = "the scope " + text("scope");
  if (!text("notify").empty()) options += ", --notify " + text("notify");
  if (!text("switch").empty()) options += ", --switch " + text("switch");
  std::printf("This replaces the whole earlier rule, which had %s.\n", options.c_str());
  if (before.at("condition") != condition)
    std::puts(
        "The condition is new, so its alerts are withdrawn. They fire again if they meet it.");
}

Result<int> add_rule(const NodeArguments& args, const RuleArguments& given) {
  std::string notify;
  for (const std::string& channel : given.channels) notify += (notify.empty() ? "" : ",") + channel;
  std::string scope = given.scope.of_options();
  if (given.device.find(',') != std::string::npos)
    return {Errc::invalid_argument,
            "a rule takes only one --device; add a rule with its own name for each device, or use "
            "--label, --cell or --class"};
  if (!given.device.empty()) {
    DUNLIN_ASSIGN(const auto devices, find_devices(args, given.device, true));
    if (!scope.empty())
      return {Errc::invalid_argument,
              "name one device, or use one of --label, --cell, --class and --fleet"};
    scope = "device:" + devices[0].name;
  }
  const nlohmann::json rule{{"condition", given.condition},
                            {"scope", scope.empty() ? "fleet" : scope},
                            {"notify", notify},
                            {"switch", given.output}};
  DUNLIN_ASSIGN(const nlohmann::json answer,
                call_gateway(args, "PUT", "/v1/rules/" + client::escaped(given.name), rule));
  if (!given.scope.label.empty()) note_empty_scope(args, given.scope);
  std::puts("Saved. `dunlin rule list` shows where it runs, and what is wrong.");
  const std::string saved = answer.value("condition", given.condition);
  if (rules::title_of(saved) != rules::title_of(given.condition))
    std::printf("The condition is now: %s\n", query::printable(rules::title_of(saved)).c_str());
  if (!answer.at("replaced").is_null()) explain_change(answer["replaced"], saved);
  if (notify.empty() && given.output.empty())
    std::puts(
        "Without --notify or --switch, only that list and the status show when the rule fires.");
  if (const auto plain = rules::Condition::parse(saved); plain.ok())
    DUNLIN_TRY(check_names(args, *plain));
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

// Returns each line of a column of GET /v1/rules, after the name of its rule.
Result<std::string> lines_by_rule(const SqlResult& table, std::string_view name) {
  DUNLIN_ASSIGN(const NamedColumn rule, column_of(table, "rule"));
  DUNLIN_ASSIGN(const NamedColumn column, column_of(table, name));
  std::string text;
  for (const SqlValues& row : table.rows) {
    std::istringstream lines(column.text(row));
    for (std::string line; std::getline(lines, line);)
      text += query::printable(rule.text(row) + ": " + line) + "\n";
  }
  return text;
}

Result<int> list_rules(const NodeArguments& args) {
  DUNLIN_ASSIGN(SqlResult table, ask_gateway(args, "/v1/rules"));
  std::string problems, silences;
  if (args.format == "text") {
    if (table.rows.empty()) {
      std::puts("The fleet has no rules.");
      return kOk;
    }
    DUNLIN_ASSIGN(problems, lines_by_rule(table, "problems"));
    DUNLIN_ASSIGN(silences, lines_by_rule(table, "silences"));
    DUNLIN_ASSIGN(table, select_columns(table, {"rule", "condition", "scope", "notify", "switch",
                                                "state", "devices", "firing"}));
    DUNLIN_ASSIGN(const NamedColumn condition, column_of(table, "condition"));
    for (SqlValues& row : table.rows) row[condition.index()] = rules::title_of(condition.text(row));
  }
  DUNLIN_TRY(print_devices(std::move(table), args.format));
  if (!silences.empty()) std::fputs(("\n" + silences).c_str(), stdout);
  if (!problems.empty()) std::fputs(("\n" + coloured(Colour::yellow, problems)).c_str(), stdout);
  return kOk;
}

Result<int> test_rule(const NodeArguments& args, const RuleArguments& given) {
  // A rule's name has none of these characters, and each condition has one.
  const bool is_name = given.condition.find_first_of(" <>=") == std::string::npos;
  std::string path = std::string("/v1/episodes?") + (is_name ? "rule=" : "condition=") +
                     client::escaped(given.condition);
  if (!given.device.empty()) path += "&device=" + client::escaped(given.device);
  for (const auto& [name, text] : {std::pair("&from=", given.from), {"&to=", given.to}}) {
    if (text.empty()) continue;
    DUNLIN_ASSIGN(const UtcMicros time, time_from(text));
    path += name + std::to_string(time);
  }
  DUNLIN_ASSIGN(nlohmann::json answer, call_gateway(args, "GET", path));
  const bool is_query = answer.value("now", false);
  DUNLIN_ASSIGN(SqlResult table, rows_in(answer));
  if (is_query) std::fputs("A formula or query is tested only for the present time.\n", stderr);
  std::ranges::for_each(table.warnings, query::print_warning);
  if (table.truncated) std::fputs("These are only the newest episodes.\n", stderr);
  if (args.format == "text") {
    if (table.rows.empty()) {
      std::puts(is_query ? "The rule would not fire now." : "The rule would not have fired.");
      return kOk;
    }
    DUNLIN_ASSIGN(table, select_columns(table, {"time", "sensor", "state", "value", "seconds"}));
  }
  DUNLIN_TRY(print_devices(std::move(table), args.format));
  return kOk;
}

// Returns the members of a request that select series of a rule.
Result<nlohmann::json> selected_series(const NodeArguments& args, const RuleArguments& given) {
  nlohmann::json body{{"rule", given.name}, {"tags", nlohmann::json::object()}};
  if (!given.device.empty()) {
    DUNLIN_ASSIGN(const auto devices, find_devices(args, given.device, true));
    if (devices.size() != 1) return {Errc::invalid_argument, "name only one --device"};
    body["device"] = devices[0].name;
  }
  for (const std::string& tag : given.tags) {
    const std::size_t sign = tag.find('=');
    if (sign == tag.npos || body["tags"].contains(tag.substr(0, sign)))
      return {Errc::invalid_argument, "write --tag KEY=VALUE, and name each key only once"};
    body["tags"][tag.substr(0, sign)] = tag.substr(sign + 1);
  }
  if (!given.reason.empty()) body["reason"] = given.reason;
  return body;
}

// Returns false if the node knows that no alert of a selected_series() fires.
Result<bool> may_select_an_alert(const NodeArguments& args, const nlohmann::json& selected) {
  const Result<SqlResult> alerts = ask_gateway(args, "/v1/alerts");
  if (!alerts.ok() || alerts->truncated) return true;
  DUNLIN_ASSIGN(const NamedColumn rule, column_of(*alerts, "rule"));
  DUNLIN_ASSIGN(const NamedColumn node, column_of(*alerts, "node"));
  DUNLIN_ASSIGN(const NamedColumn device, column_of(*alerts, "device"));
  DUNLIN_ASSIGN(const NamedColumn tags, column_of(*alerts, "tags"));
  rules::Silence selection{.rule = selected.value("rule", ""),
                           .device = selected.value("device", "")};
  for (const auto& [key, value] : selected.at("tags").items())
    selection.tags.emplace_back(key, value.get<std::string>());
  return std::ranges::any_of(alerts->rows, [&](const SqlValues& row) {
    return selection.selects({.rule = rule.text(row),
                              .node = node.text(row),
                              .device = device.text(row),
                              .series = tags.text(row)});
  });
}

Result<int> acknowledge_rule(const NodeArguments& args, const RuleArguments& given) {
  DUNLIN_ASSIGN(const nlohmann::json body, selected_series(args, given));
  DUNLIN_TRY(call_gateway(args, "POST", "/v1/acknowledgements", body));
  DUNLIN_ASSIGN(const bool may_fire, may_select_an_alert(args, body));
  std::puts(
      may_fire
          ? "Acknowledged. The alerts that fire now do not repeat. `dunlin rule list` marks them."
          : "No such alert fires now, so none is acknowledged. See `dunlin rule list`.");
  return kOk;
}

// Returns whether no series has had a tag, given as KEY=VALUE. Returns false if that is costly to
// find out.
Result<bool> is_unknown_tag(const NodeArguments& args, const std::string& tag) {
  constexpr std::size_t kStreamsMax = 20;
  const std::string key = tag.substr(0, tag.find('=')), value = tag.substr(key.size() + 1);
  DUNLIN_ASSIGN(const SqlResult fields, ask_gateway(args, "/v1/fields"));
  DUNLIN_ASSIGN(const NamedColumn stream_of_field, column_of(fields, "stream"));
  DUNLIN_ASSIGN(const NamedColumn field, column_of(fields, "field"));
  DUNLIN_ASSIGN(const NamedColumn type, column_of(fields, "type"));
  std::set<std::string> streams;
  for (const SqlValues& row : fields.rows) {
    const std::string stream = stream_of_field.text(row);
    if (key == rules::kStreamTag && stream == value) return false;
    if (field.text(row) == key && type.text(row) == "tag") streams.insert(stream);
  }
  if (streams.size() > kStreamsMax) return false;
  for (const std::string& stream : streams) {
    const std::string path = "/v1/series?points=2&values=count&stream=" + client::escaped(stream) +
                             "&tag." + client::escaped(key) + "=" + client::escaped(value);
    DUNLIN_ASSIGN(const SqlResult series, ask_gateway(args, path));
    if (!series.rows.empty()) return false;
  }
  return true;
}

Result<int> silence_rule(const NodeArguments& args, const RuleArguments& given) {
  DUNLIN_ASSIGN(nlohmann::json body, selected_series(args, given));
  DUNLIN_ASSIGN(const Duration duration, parse_duration(given.duration));
  body["seconds"] = std::chrono::duration<double>(duration).count();
  DUNLIN_ASSIGN(const nlohmann::json answer, call_gateway(args, "POST", "/v1/silences", body));
  std::printf("Silenced until %s. Outputs still switch.\n",
              utc_second_text(answer.value("expires", UtcMicros{0})).c_str());
  std::fflush(stdout);
  for (const std::string& tag : given.tags) {
    // An error only skips the note, because the silence is already saved.
    if (const Result<bool> unknown = is_unknown_tag(args, tag); unknown.ok() && *unknown)
      std::fprintf(stderr, "Note: No series has had the tag %s yet. Check its spelling.\n",
                   query::printable(tag).c_str());
  }
  return kOk;
}

// Returns the silences and acknowledgements of a rule, or of all for "*", as lines by rule. Returns
// none if the node is an agent, which can only end them.
Result<std::multimap<std::string, std::string>> silences_of(const NodeArguments& args,
                                                            const std::string& name) {
  std::multimap<std::string, std::string> found;
  const Result<SqlResult> table = ask_gateway(args, "/v1/rules");
  if (!table.ok() && table.error().code != Errc::not_found) return table.error();
  if (!table.ok()) return found;
  DUNLIN_ASSIGN(const NamedColumn names, column_of(*table, "rule"));
  DUNLIN_ASSIGN(const NamedColumn silences, column_of(*table, "silences"));
  for (const SqlValues& row : table->rows) {
    const std::string rule = names.text(row);
    if (name != rule && name != rules::Silence::kAllRules) continue;
    std::istringstream lines(silences.text(row));
    for (std::string line; std::getline(lines, line);) found.emplace(rule, line);
  }
  return found;
}

Result<int> unsilence_rule(const NodeArguments& args, const RuleArguments& given) {
  DUNLIN_ASSIGN(nlohmann::json body, selected_series(args, given));
  DUNLIN_ASSIGN(const auto before, silences_of(args, given.name));
  std::set<std::string> names{given.name};
  for (const auto& [rule, line] : before) names.insert(rule);
  std::size_t failures = 0;
  for (const std::string& name : names) {
    body["rule"] = name;
    const Result<nlohmann::json> ended = call_gateway(args, "POST", "/v1/silences/end", body);
    if (!ended.ok() && (ended.error().code != Errc::not_found || ++failures == names.size()))
      return ended.error();
  }
  DUNLIN_ASSIGN(const auto left, silences_of(args, given.name));
  std::puts(left.empty()
                ? "Ended."
                : "Ended, but these still hold alerts back. `dunlin rule unsilence '*'` ends all.");
  for (const auto& [rule, line] : left) std::puts(query::printable(rule + ": " + line).c_str());
  return kOk;
}

void add_silence_commands(CLI::App& rule, Command& chosen,
                          const std::shared_ptr<RuleArguments>& given) {
  const auto add = [&](const char* name, const char* help, auto run) {
    CLI::App* const app =
        NodeCommand(rule, chosen, name, help, [given, run](const NodeArguments& args) {
          return run(args, *given);
        }).app;
    app->add_option("name", given->name, "Name of the rule, or '*' for all rules")->required();
    app->add_option("--device", given->device, "Address only this device");
    app->add_option("--tag", given->tags,
                    "Address only series with this tag, such as unit=left; repeat it for several")
        ->allow_extra_args(false);
    return app;
  };
  CLI::App* const acknowledge = add(
      "ack", "Acknowledge the alerts that fire now, so that they do not repeat", acknowledge_rule);
  CLI::App* const silence =
      add("silence", "Hold back the alerts of a rule for a time", silence_rule);
  silence->add_option("--for", given->duration, "How long the silence lasts, such as 2h")
      ->required();
  for (CLI::App* const each : {acknowledge, silence})
    each->add_option("--reason", given->reason, "Say why, for the list of rules");
  add("unsilence", "End the silences and acknowledgements of a rule", unsilence_rule);
}

}  // namespace

void add_rule_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<RuleArguments>();
  CLI::App& rule = noun(app, "rule");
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
  add.app->add_option("--notify", given->channels, "Notify these channels of the gateways")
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

  NodeCommand test(
      rule, chosen, "test", "Show when a condition or a rule would have fired in the last 30 days",
      [given](const NodeArguments& args) { return test_rule(args, *given); }, Needs::gateway);
  test.with_format();
  test.app->add_option("condition", given->condition, "A condition, or the name of a rule")
      ->required();
  test.app->add_option("--device", given->device, "Test only this device");
  test.app->add_option("--from", given->from, "Begin at this time, or this long ago, such as 7d");
  test.app->add_option("--to", given->to, "End at this time, or this long ago");

  add_silence_commands(rule, chosen, given);
}

}  // namespace dunlin::cli
