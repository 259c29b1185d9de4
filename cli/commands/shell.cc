// The commands completion and manual.
#include <cstdio>
#include <filesystem>
#include <fstream>

#include "cli/client/contexts.h"
#include "cli/commands/commands.h"
#include "cli/commands/help.h"
#include "common/base/files.h"

namespace dunlin::cli {

namespace {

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
    return name == "dunlin export" ? Words{"csv", "jsonl", "line"} : Words{"text", "csv", "json"};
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
