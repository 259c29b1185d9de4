// The command group create (docs/guides/peers.md).
#include "dunlin/group.h"

#include <cstdio>

#include "cli/commands/commands.h"
#include "common/security/private_file.h"

namespace dunlin::cli {

namespace {

Result<int> create_group(const std::string& file) {
  const Result<void> written = security::create_private_file(file, make_group_key() + "\n");
  if (!written.ok() && written.error().code == Errc::exists)
    return {Errc::exists, file + " exists, and may be the key of a group; name another file"};
  DUNLIN_TRY(written);
  std::printf(
      "Wrote the key of a new group to %s. Whoever has it can read and write all data.\n"
      "Copy it to each machine, and run there:\n  dunlin-agent peer data --key %s\n",
      file.c_str(), file.c_str());
  return kOk;
}

}  // namespace

void add_group_commands(CLI::App& app, Command& chosen) {
  const auto file = std::make_shared<std::string>();
  CLI::App* const command =
      noun(app, "group").add_subcommand("create", "Write the secret key of a new group to a file");
  command->add_option("file", *file, "File for the key")->required();
  command->callback([&chosen, file] { chosen = [file] { return create_group(*file); }; });
}

}  // namespace dunlin::cli
