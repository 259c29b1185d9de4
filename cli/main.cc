#include <cstdio>

#include "cli/commands.h"
#include "common/runtime/version.h"

int main(int argc, char** argv) {
  using namespace dunlin;
  CLI::App app("dunlin makes and manages a fleet, and reads and writes its data");
  app.require_subcommand(1);
  cli::Command chosen;
  cli::add_fleet_commands(app, chosen);
  cli::add_device_commands(app, chosen);
  cli::add_enrol_commands(app, chosen);
  cli::add_quarantine_commands(app, chosen);
  cli::add_console_command(app, chosen);
  cli::add_dashboards_command(app, chosen);
  cli::add_image_commands(app, chosen);
  cli::add_table_commands(app, chosen);
  cli::add_import_command(app, chosen);
  cli::add_key_value_commands(app, chosen);
  cli::add_backup_commands(app, chosen);
  app.add_subcommand("version", "Print the version")->callback([&] {
    chosen = [] { return std::printf("dunlin %s (%s)\n", kVersion, kRevision), cli::kOk; };
  });
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? cli::kOk : cli::kUsage;
  }
  const Result<int> code = chosen();
  if (code.ok()) return *code;
  std::fprintf(stderr, "dunlin: %s\n", code.error().context.c_str());
  return code.error().code == Errc::invalid_argument ? cli::kUsage : cli::kFailure;
}
