#include "cli/commands/help.h"

#include <cstdio>
#include <filesystem>
#include <fstream>

#include "cli/client/target.h"
#include "cli/commands/commands.h"
#include "common/base/config/nearest.h"
#include "common/base/os/files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/version.h"

namespace dunlin::cli {

namespace {

// A list of commands, arguments or options, each with its description.
struct Section {
  std::string title;
  std::vector<std::pair<std::string, std::string>> items;
};

// The main help, which must fit a terminal of 80 by 24. It shows two commands in each line.
const std::vector<Section> kOverview = {{"Basics",
                                         {{"server", "Run the fleet's server"},
                                          {"join", "Join a fleet"},
                                          {"group", "Sync without a server"},
                                          {"status", "Show what needs attention"},
                                          {"console", "Link to the web console"},
                                          {"sql", "Query or change data"}}},
                                        {"Data",
                                         {{"reading", "Tail, import and export"},
                                          {"stream", "List or rename streams"},
                                          {"correction", "List or undo corrections"},
                                          {"retention", "Set how long readings stay"},
                                          {"table", "Manage replicated tables"},
                                          {"kv", "Share keys and values"},
                                          {"formula", "Compute values"},
                                          {"rule", "Alert and switch outputs"},
                                          {"sink", "Feed other systems"}}},
                                        {"Devices",
                                         {{"fleet", "Show lag, gaps and members"},
                                          {"device", "List, add or revoke"},
                                          {"input", "Add and test sensors"},
                                          {"label", "Group devices"},
                                          {"setting", "Configure devices"},
                                          {"command", "Run commands on devices"},
                                          {"rollout", "Update devices"},
                                          {"image", "Build disk images"}}},
                                        {"Administration",
                                         {{"doctor", "Check this machine"},
                                          {"user", "Manage who may sign in"},
                                          {"token", "Give programs access"},
                                          {"login", "Sign in at a gateway"},
                                          {"node", "Maintain the local node"},
                                          {"context", "Choose a gateway"}}}};

// First words that users try, and that resemble no name of the command that they mean.
const std::map<std::string, std::string> kMeantBy = {
    {"config", "setting show"},  {"del", "kv delete"},        {"events", "node watch"},
    {"free", "node unmetered"},  {"keys", "kv list"},         {"log", "node export"},
    {"nodes", "device list"},    {"results", "command list"}, {"streams", "stream list"},
    {"update", "rollout start"}, {"version", "--version"}};

// The placeholders for the values of options. Other options use the last word of their name.
// An option's own option_text() goes before both.
const std::map<std::string, std::string> kPlaceholders = {
    {"config", "FILE"},    {"bundle", "FILE"},     {"token", "FILE"},     {"settings", "FILE"},
    {"disk", "FILE"},      {"out", "PATH"},        {"from", "TIME"},      {"to", "TIME"},
    {"as-of", "TIME"},     {"every", "LENGTH"},    {"timeout", "LENGTH"}, {"last", "COUNT"},
    {"after", "ID"},       {"wait", "gateways=N"}, {"gateway", "URL"},    {"broker", "HOST"},
    {"expires", "LENGTH"}, {"listen", "ADDRESS"},  {"profiles", "DIR"},   {"programs", "DIR"},
    {"cache", "DIR"},      {"database", "NAME"},   {"precision", "UNIT"}, {"import", "ID"},
    {"where", "SQL"},      {"reason", "TEXT"}};

std::string capitals(std::string text) {
  for (char& c : text) c = static_cast<char>(std::toupper(c));
  return text;
}

std::string term_of(const CLI::Option& option) {
  if (option.get_positional())
    return capitals(option.get_name(true)) + (option.get_expected_max() > 1 ? "..." : "");
  const std::string name = option.get_lnames().at(0);
  const std::string term =
      (option.get_snames().empty() ? "" : "-" + option.get_snames()[0] + ", ") + "--" + name;
  if (option.get_expected_min() == 0) return term;
  if (!option.get_option_text().empty()) return term + " " + option.get_option_text();
  return term + " " +
         (kPlaceholders.contains(name) ? kPlaceholders.at(name)
                                       : capitals(name.substr(name.rfind('-') + 1)));
}

std::string summary_of(const CLI::App& command) {
  const std::string description = command.get_description();
  return description.substr(0, description.find(". "));
}

std::string usage_of(const CLI::App& command) {
  std::string usage = full_name(command);
  if (!subcommand_names(command).empty())
    usage += command.get_require_subcommand_min() > 0 ? " COMMAND" : " [COMMAND]";
  for (const CLI::Option* const option : command.get_options()) {
    if (option->get_required()) usage += " " + term_of(*option);
    if (!option->get_required() && option->get_positional()) usage += " [" + term_of(*option) + "]";
  }
  return usage + " [OPTIONS]";
}

// Returns the subcommands; those of the program itself in alphabetical order.
std::vector<const CLI::App*> listed_commands(const CLI::App& command) {
  std::vector<const CLI::App*> all = command.get_subcommands({});
  if (command.get_parent() == nullptr) std::ranges::sort(all, {}, &CLI::App::get_name);
  return all;
}

std::vector<Section> sections_of(const CLI::App& command) {
  std::vector<Section> sections{{"Commands"}};
  for (const CLI::App* const each : listed_commands(command))
    sections.back().items.emplace_back(each->get_name(), summary_of(*each) + ".");
  sections.insert(sections.end(), {Section{"Arguments"}, Section{"Options"}});
  for (const CLI::Option* const option : command.get_options()) {
    const std::string title = option->get_positional()                     ? "Arguments"
                              : capitals(option->get_group()) == "OPTIONS" ? "Options"
                                                                           : option->get_group();
    auto section = std::ranges::find(sections, title, &Section::title);
    if (section == sections.end()) section = sections.insert(section, Section{title});
    section->items.emplace_back(term_of(*option), option->get_description() + ".");
  }
  std::erase_if(sections, [](const Section& section) { return section.items.empty(); });
  return sections;
}

// Breaks a text into lines of 80 columns. The first line begins with `start`, and the others are
// indented as far.
std::string wrapped(const std::string& start, const std::string& text) {
  std::string done, line = start;
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    if (line.size() > start.size() && line.size() + word.size() >= 80)
      done += std::exchange(line, std::string(start.size(), ' ')) + "\n";
    line += (line.size() > start.size() ? " " : "") + word;
  }
  return done + line + "\n";
}

std::string overview_text() {
  std::string text;
  for (const Section& section : kOverview) {
    text += section.title + ":\n";
    for (std::size_t i = 0; i < section.items.size(); ++i) {
      std::string cell = "  " + section.items[i].first;
      cell.resize(14, ' ');
      cell += section.items[i].second;
      const bool ends_line = i % 2 == 1 || i + 1 == section.items.size();
      if (!ends_line && cell.size() < 40) cell.resize(40, ' ');
      text += cell + (ends_line ? "\n" : "");
    }
  }
  return text + "Commands take --help. Also: snapshot, logout, completion, manual, --version.\n";
}

// Suggests commands for a `word` that names no subcommand. It may be a verb without its noun.
std::string suggestion_for(const CLI::App& command, const std::string& word) {
  std::string meant;
  if (command.get_parent() == nullptr && kMeantBy.contains(word))
    meant = "`" + full_name(command) + " " + kMeantBy.at(word) + "`";
  for (const CLI::App* const each : command.get_subcommands({})) {
    if (std::ranges::count(subcommand_names(*each), word) > 0)
      meant += (meant.empty() ? "`" : " or `") + full_name(*each) + " " + word + "`";
  }
  return meant.empty() ? config::did_you_mean(word, subcommand_names(command))
                       : "; did you mean " + meant + "?";
}

// Escapes the characters that Markdown would interpret, except in `code`.
std::string markdown_text(const std::string& text) {
  std::string out;
  bool code = false;
  for (const char c : text) {
    code = code != (c == '`');
    if (!code && (c == '*' || c == '|' || c == '[')) out += '\\';
    out += !code && c == '<' ? std::string("&lt;") : std::string(1, c);
  }
  return out;
}

std::string markdown_options(const std::vector<Section>& sections) {
  std::string rows;
  for (const Section& section : sections) {
    for (const auto& [term, description] : section.items) {
      if (section.title != "Commands" && term != "-h, --help")
        rows += "| `" + term + "` | " + markdown_text(description) + " |\n";
    }
  }
  return rows.empty() ? "" : "\n| argument | meaning |\n|---|---|\n" + rows;
}

bool selects_node(const Section& section) {
  return section.title == "Another node";
}

std::string markdown_commands(const CLI::App& parent, const std::string& heading) {
  std::string page;
  for (const CLI::App* const each : listed_commands(parent)) {
    page += "\n" + heading + " " + full_name(*each) + "\n\n" +
            wrapped("", markdown_text(each->get_description()) + ".");
    if (each->get_require_subcommand_min() == 0) {
      std::vector<Section> sections = sections_of(*each);
      const bool on_node = std::erase_if(sections, selects_node) > 0;
      page += "\nUsage: `" + usage_of(*each) + (on_node ? " [NODE OPTION]`\n" : "`\n") +
              markdown_options(sections) + "\n```sh\n";
      for (const std::string& example : examples_of(*each)) page += example + "\n";
      page += "```\n";
    }
    page += markdown_commands(*each, heading + "#");
  }
  return page;
}

constexpr char kExitStatus[] =
    "0 means success, 1 a failure, and 2 an error in the arguments. 3 means that the command gave "
    "up waiting for readings.";

std::string roff(const std::string& text) {
  static const std::map<char, std::string> kEscapes = {
      {'-', "\\-"}, {'\\', "\\e"}, {'\'', "\\(aq"}, {'`', "\\(ga"}, {'~', "\\(ti"}};
  std::string out;
  for (const char c : text) out += kEscapes.contains(c) ? kEscapes.at(c) : std::string(1, c);
  return out;
}

// Each script asks `dunlin __complete WORDS...`, so the scripts never get out of date.
const std::map<std::string, const char*> kCompletionScripts = {
    {"bash", R"script(_dunlin() {
  mapfile -t COMPREPLY < <(dunlin __complete "${COMP_WORDS[@]:1:COMP_CWORD}")
}
complete -o default -F _dunlin dunlin
)script"},
    {"zsh", R"script(#compdef dunlin
_dunlin() {
  local -a found
  found=(${(f)"$(dunlin __complete "${(@)words[2,CURRENT]}")"})
  if (( $#found )); then compadd -- $found; else _files; fi
}
if [[ $funcstack[1] == _dunlin ]]; then _dunlin; else compdef _dunlin dunlin; fi
)script"},
    {"fish", R"script(function __dunlin_words
  set -l typed (commandline -ct)
  dunlin __complete (commandline -opc)[2..] "$typed" | string match -e ''
end
complete -c dunlin -n '__dunlin_words >/dev/null' -f -a '(__dunlin_words)'
)script"}};

Words keys_of(const auto& map) {
  Words keys;
  for (const auto& each : map) keys.push_back(each.first);
  return keys;
}

Words candidates(const CLI::App& command, const std::string& before, const std::string& typed) {
  const std::string name = full_name(command);
  if (typed.starts_with('-')) return option_names(command);
  if (before == "--format")
    return name == "dunlin reading export" ? Words{"csv", "jsonl", "line"}
                                           : Words{"text", "csv", "json"};
  if (name == "dunlin completion") return keys_of(kCompletionScripts);
  if (before != "--context" && name != "dunlin context use" && name != "dunlin context remove")
    return subcommand_names(command);
  const Result<Contexts> contexts = Contexts::load();
  Words names = contexts.ok() ? keys_of(contexts->all) : Words();
  names.push_back(Contexts::kLocal);
  return names;
}

Result<int> write_manual(const CLI::App& command, const std::string& folder) {
  std::error_code ignored;  // if this fails, writing the file reports the error
  std::filesystem::create_directories(folder, ignored);
  const std::string path = folder + "/" + full_name(command, '-') + ".1";
  if (!(std::ofstream(path) << manual_page(command) << std::flush))
    return {Errc::io, "cannot write " + path + ": " + last_os_error()};
  for (const CLI::App* const each : command.get_subcommands({}))
    DUNLIN_TRY(write_manual(*each, folder));
  return kOk;
}

}  // namespace

const CLI::App& command_in(const CLI::App& app, const Words& words) {
  for (const CLI::App* const each : app.get_subcommands({})) {
    if (!words.empty() && each->get_name() == words[0])
      return command_in(*each, {words.begin() + 1, words.end()});
  }
  return app;
}

std::string full_name(const CLI::App& command, char separator) {
  const CLI::App* const parent = command.get_parent();
  return (parent == nullptr ? "" : full_name(*parent, separator) + separator) + command.get_name();
}

Words subcommand_names(const CLI::App& command) {
  Words names;
  for (const CLI::App* const each : command.get_subcommands({})) names.push_back(each->get_name());
  return names;
}

Words option_names(const CLI::App& command) {
  Words names;
  for (const CLI::Option* const option : command.get_options()) {
    for (const std::string& name : option->get_lnames()) names.push_back("--" + name);
  }
  return names;
}

std::string help_text(const CLI::App& command) {
  std::string text = wrapped("", command.get_description() + ".");
  const std::string usage = "Usage: " + usage_of(command) + "\n";
  if (command.get_parent() == nullptr) return text + usage + "\n" + overview_text();
  text += "\n" + usage;
  const std::vector<Section> sections = sections_of(command);
  std::size_t width = 0;
  for (const Section& section : sections) {
    for (const auto& item : section.items) width = std::max(width, item.first.size());
  }
  for (const Section& section : sections) {
    text += "\n" + section.title + ":\n";
    for (const auto& [term, description] : section.items)
      text += wrapped("  " + term + std::string(width + 2 - term.size(), ' '), description);
  }
  text += "\nExamples:\n";
  for (const std::string& example : examples_of(command)) text += "  " + example + "\n";
  if (subcommand_names(command).empty()) return text;
  return text + "\n`" + full_name(command) + " COMMAND --help` describes a command.\n";
}

std::string manual_page(const CLI::App& command) {
  const std::string name = full_name(command, '-');
  std::string page =
      ".TH " + roff(capitals(name)) + " 1 \"\" \"Dunlin " + kVersion + "\"\n.nh\n.ad l\n";
  page += ".SH NAME\n" + roff(name + " - " + summary_of(command)) + "\n";
  page += ".SH SYNOPSIS\n" + roff(usage_of(command)) + "\n";
  page += ".SH DESCRIPTION\n" + roff(command.get_description()) + ".\n";
  for (const Section& section : sections_of(command)) {
    page += ".SH " + capitals(section.title) + "\n";
    for (const auto& [term, description] : section.items)
      page += ".TP\n.B " + roff(term) + "\n" + roff(description) + "\n";
  }
  page += ".SH EXAMPLES\n.nf\n";
  for (const std::string& example : examples_of(command)) page += roff(example) + "\n";
  page += ".fi\n.SH EXIT STATUS\n" + roff(kExitStatus) + "\n.SH SEE ALSO\n";
  std::vector<const CLI::App*> related = command.get_subcommands({});
  if (command.get_parent() != nullptr) related.push_back(command.get_parent());
  for (const CLI::App* const each : related)
    page += ".BR " + roff(full_name(*each, '-')) + " (1)\n";
  return page;
}

std::string reference_page(const CLI::App& app) {
  std::vector<Section> node_options = sections_of(command_in(app, {"status"}));
  std::erase_if(node_options, std::not_fn(selects_node));
  return "# Commands\n\n<!-- Generated from cli/commands by `dunlin __reference`. Do not edit. "
         "-->\n\n```text\n" +
         help_text(app) + "```\n\n" + wrapped("", std::string("The exit status ") + kExitStatus) +
         "\n" +
         wrapped("",
                 "A node is an agent or a gateway. The program finds the one on this machine by "
                 "itself. A NODE OPTION selects another. Commands that need a node's files have no "
                 "`--url`.") +
         markdown_options(node_options) + markdown_commands(app, "##");
}

std::string problems_page() {
  std::string page = R"(# Problems

<!-- Generated from common/base/problems/problem_table.h by `dunlin __reference problems`. Do not edit. -->

A problem is something that you should act on now. `dunlin status`, the console and
[`/v1/status`](http.md#status) list it with its cause, until that ends. Causes with the same remedy
share a code. Some of them come with more exact advice than this table has.

A notice has merely happened, or is harmless. A gateway records it in its events. It can have any
code: one refused write is a notice, and a client that keeps trying is a problem.

| code | severity | advice |
|---|---|---|
)";
  for (const ProblemKind& row : problem_table::kRows) {
    page += "| `" + std::string(row.code) + "` | " + severity_name(row.severity) + " | ";
    page += row.advice;
    if (!row.micro_advice.empty())
      page += " *On a microcontroller:* " + std::string(row.micro_advice);
    page += " |\n";
  }
  return page;
}

std::string explain_usage(const CLI::App& app, const Words& words, const std::string& error) {
  const CLI::App& command = command_in(app, words);
  const std::string name = full_name(command), help = "\n`" + name + " --help` tells more.";
  const auto depth = static_cast<std::size_t>(std::ranges::count(name, ' '));
  const Words commands = subcommand_names(command), options = option_names(command);
  if (!commands.empty() && depth == words.size())
    return "`" + name + "` needs a command.\n\n" + help_text(command);
  if (!commands.empty() && !words[depth].starts_with('-'))
    return "there is no command \"" + words[depth] + "\"" + suggestion_for(command, words[depth]) +
           help;
  for (const std::string& word : words) {
    if (word == "--") break;
    const std::string option = word.substr(0, word.find('='));
    if (option.starts_with("--") && std::ranges::count(options, option) == 0)
      return "`" + name + "` has no option " + option + config::did_you_mean(option, options) +
             help;
  }
  return error + "\nExample: " + examples_of(command).at(0) + help;
}

Words completions(const CLI::App& app, Words words) {
  if (words.empty()) return {};
  const std::string typed = words.back();
  words.pop_back();
  Words found = candidates(command_in(app, words), words.empty() ? "" : words.back(), typed);
  std::erase_if(found, [&](const std::string& word) { return !word.starts_with(typed); });
  return found;
}

void add_shell_commands(CLI::App& app, Command& chosen) {
  const auto argument = std::make_shared<std::string>();
  CLI::App* command =
      app.add_subcommand("completion", "Print the script that completes commands in a shell");
  command->add_option("shell", *argument, "Name of the shell: bash, zsh or fish")
      ->required()
      ->check(CLI::IsMember(keys_of(kCompletionScripts)));
  command->callback([&chosen, argument] {
    chosen = [argument] {
      std::fputs(kCompletionScripts.at(*argument), stdout);
      return kOk;
    };
  });
  command = app.add_subcommand("manual", "Write the manual pages of all commands");
  command->add_option("folder", *argument, "Folder for the pages")->required();
  command->callback([&chosen, &app, argument] {
    chosen = [&app, argument] { return write_manual(app, *argument); };
  });
}

}  // namespace dunlin::cli
