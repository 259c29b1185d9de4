#pragma once

#include <CLI/CLI.hpp>
#include <functional>
#include <string>

#include "common/base/time.h"
#include "dunlin/result.h"

namespace dunlin::cli {

inline constexpr int kOk = 0, kFailure = 1, kUsage = 2;

// Runs the selected command. Returns the exit code, or the error that the program then prints.
using Command = std::function<Result<int>()>;

// These functions add commands to `app`. When the user selects one, they store it in `chosen`.
void add_fleet_commands(CLI::App& app, Command& chosen);
void add_device_commands(CLI::App& app, Command& chosen);
void add_enrol_commands(CLI::App& app, Command& chosen);
void add_quarantine_commands(CLI::App& app, Command& chosen);
void add_dashboards_command(CLI::App& app, Command& chosen);
void add_console_command(CLI::App& app, Command& chosen);
void add_image_commands(CLI::App& app, Command& chosen);
void add_table_commands(CLI::App& app, Command& chosen);
void add_import_command(CLI::App& app, Command& chosen);
void add_key_value_commands(CLI::App& app, Command& chosen);
void add_backup_commands(CLI::App& app, Command& chosen);

// Helpers for all commands.
std::string day_of(UtcMicros time);  // 2026-11-22
CLI::Option* add_folder(CLI::App* command, std::string& folder);
// Adds the option that names the file with the passphrase of the authority's key.
CLI::Option* add_passphrase(CLI::App* command, std::string& file);

}  // namespace dunlin::cli
