// Tests the help, the manual pages and the completion of the program `dunlin`.
//
// check: medium
#include "cli/commands/help.h"

#include "cli/commands/commands.h"
#include "tests/system/integration/shell.h"

namespace dunlin {
namespace {

using testing::HasSubstr;

void expect_help_with_examples(const CLI::App& command) {
  SCOPED_TRACE(cli::full_name(command));
  EXPECT_THAT(command.get_description(), testing::ContainsRegex("^[A-Z][a-z]+ "));
  for (const CLI::Option* const option : command.get_options())
    EXPECT_NE(option->get_description(), "") << option->get_name();
  EXPECT_FALSE(cli::examples_of(command).empty());
  for (const std::string& example : cli::examples_of(command)) {
    if (command.get_parent() != nullptr) {
      EXPECT_THAT(cli::help_text(command), HasSubstr(example));
    }
    cli::Command chosen;
    const std::string words = example.substr(0, example.find_first_of("<>"));
    EXPECT_NO_THROW(cli::make_parser(chosen)->parse(words.substr(words.find(' ')))) << example;
  }
  for (const CLI::App* const each : command.get_subcommands({})) expect_help_with_examples(*each);
}

TEST(Help, EachCommandHasASentenceAndAValidExample) {
  cli::Command chosen;
  expect_help_with_examples(*cli::make_parser(chosen));
}

TEST(Help, NamesAllCommandsOnOneScreen) {
  cli::Command chosen;
  const auto app = cli::make_parser(chosen);
  const std::string text = cli::help_text(*app);
  EXPECT_LT(std::ranges::count(text, '\n'), 24);
  EXPECT_THAT(text, testing::Not(testing::ContainsRegex("[^\n]{81}")));
  for (const std::string& name : cli::subcommand_names(*app))
    EXPECT_THAT(text, testing::ContainsRegex("  " + name + "  |Also:.* " + name + ","));
}

TEST(Help, TheReferenceIsCurrent) {
  const test::TempDir home;
  EXPECT_EQ(run_shell(home, "dunlin __reference | diff '" DUNLIN_SOURCE_DIR
                            "/docs/reference/commands.md' -"),
            "")
      << "run: dunlin __reference > docs/reference/commands.md";
  EXPECT_EQ(run_shell(home, "dunlin __reference problems | diff '" DUNLIN_SOURCE_DIR
                            "/docs/reference/problems.md' -"),
            "")
      << "run: dunlin __reference problems > docs/reference/problems.md";
}

TEST(Help, OptionsOfOneNameMayTakeDifferentValues) {
  const test::TempDir home;
  EXPECT_THAT(run_shell(home, "dunlin reading export --help"), HasSubstr("--from TIME"));
  EXPECT_THAT(run_shell(home, "dunlin rollout start --help"), HasSubstr("--from FILE"));
  EXPECT_THAT(run_shell(home, "dunlin device add --help"), HasSubstr("--list FILE"));
}

TEST(Help, SuggestsWhatTheUserMeant) {
  const test::TempDir home;
  EXPECT_THAT(run_shell(home, "dunlin stauts"), HasSubstr(R"(did you mean "status"?)"));
  EXPECT_THAT(run_shell(home, "dunlin import a.csv"),
              HasSubstr("mean `dunlin reading import` or `dunlin table import`"));
  EXPECT_THAT(run_shell(home, "dunlin nodes"), HasSubstr("mean `dunlin device list`?"));
  EXPECT_THAT(run_shell(home, "dunlin device revoek"), HasSubstr(R"(did you mean "revoke"?)"));
  EXPECT_THAT(run_shell(home, "dunlin reading export air --form 1d"),
              HasSubstr(R"(mean "--from"?)"));
  EXPECT_THAT(run_shell(home, "dunlin reading append air"),
              testing::ContainsRegex("Example: .*exit 2"));
  for (const std::string program : {"dunlin", "dunlin-agent", "dunlin-gateway"})
    EXPECT_THAT(run_shell(home, program + " --version"),
                testing::ContainsRegex("^" + program + " [0-9]"));
}

TEST(Help, ManualPagesHaveTheSameTextAndNoWarnings) {
  const test::TempDir home;
  EXPECT_EQ(run_shell(home, "dunlin manual man && groff -man -ww -z -Tascii man/*.1"), "");
  EXPECT_THAT(run_shell(home, "groff -man -Tascii -P-cbou man/dunlin-device-add.1"),
              HasSubstr("dunlin device add greenhouse-7 --cell north"));
}

TEST(Help, ThreeShellsCompleteCommands) {
  const test::TempDir home;
  EXPECT_EQ(run_shell(home, R"(source <(dunlin completion bash)
      COMP_WORDS=(dunlin reading export --f) COMP_CWORD=3
      _dunlin; echo "${COMPREPLY[@]}")"),
            "--from --fill --format\n");
  EXPECT_THAT(
      run_shell(home,
                R"(fish -c 'dunlin completion fish | source; complete -C "dunlin device re"')"),
      testing::EndsWith("renew\nreplace\nrevoke\n"));
  home.write("type.zsh", R"zsh(zmodload zsh/zpty
      zpty shell zsh -fi
      zpty -w shell 'autoload compinit; compinit -u; source <(dunlin completion zsh)'
      zpty -w shell $'dunlin device rev\t --help; echo "the"end'
      zpty -r shell screen '*theend*'
      echo $screen)zsh");
  EXPECT_THAT(run_shell(home, "zsh -f type.zsh"), HasSubstr("Usage: dunlin device revoke"));
}

}  // namespace
}  // namespace dunlin
