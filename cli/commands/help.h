#pragma once

#include <CLI/CLI.hpp>

namespace dunlin::cli {

// Help, manual pages and completion all come from the descriptions in the parser.

using Words = std::vector<std::string>;

// Returns the command that the first words name, such as `device add`; `app` itself if they name
// none.
const CLI::App& command_in(const CLI::App& app, const Words& words);
// Returns the full name of a command, such as "dunlin device add".
std::string full_name(const CLI::App& command, char separator = ' ');
// Returns the names of a command's subcommands, or of its options.
Words subcommand_names(const CLI::App& command);
Words option_names(const CLI::App& command);

// Returns examples of a command as lines for a shell.
Words examples_of(const CLI::App& command);
std::string help_text(const CLI::App& command);
std::string manual_page(const CLI::App& command);  // returns roff source for man(7)
std::string reference_page(const CLI::App& app);   // returns docs/reference/commands.md
std::string problems_page();                       // returns docs/reference/problems.md

// Explains why the parser refused `words` with the text `error`, and suggests what the user meant.
std::string explain_usage(const CLI::App& app, const Words& words, const std::string& error);
// Returns the words that may replace the last of `words`. The shell completes file names if there
// are none.
Words completions(const CLI::App& app, Words words);

}  // namespace dunlin::cli
