#pragma once

#include <optional>

#include "common/base/config/tree.h"

// A definition is one whole [[input]] table. The setting "input.NAME" has it as an inline table of
// TOML (docs/internals/management.md, "Definitions").
namespace dunlin::config {

// This value of the setting removes the input.
inline constexpr char kRemoved[] = "false";

// Returns NAME if `key` is "input.NAME".
std::optional<std::string> defined_input(std::string_view key);

// The next two functions take hostile text. Errors: `config`.
//
// Reads the value of a setting.
Result<Tree> parse_definition(std::string_view line);
// Reads what a person has written: any number of [[input]] tables, or the keys of one without its
// header line. `file` names the text in errors.
Result<std::vector<Tree>> parse_definitions(std::string_view toml, const std::string& file);

// Writes a definition as one line.
std::string inline_toml(const Tree& definition);
// Writes a definition as it would stand in a file.
std::string file_toml(const Tree& definition);

// Returns the definition of an [[input]] that a program has read. It lacks `id` and the defaults of
// a preset. Values from variables and single settings get the types that the program has asked for.
Tree definition_of(const Tree& table);

// Returns the scheme, host and port of a URL, such as "mqtt://broker:1883".
std::string address_of(std::string_view url);
// Returns the server to which an input sends its password: the address of its `url`, and after '#'
// any `fingerprint`. With `of_files`, returns what that was before the settings.
std::string server_of(Tree& input, bool of_files = false);
// In the query of a polled URL, this text stands for the input's password.
inline constexpr char kPasswordPlaceholder[] = "{password}";
inline constexpr char kLoginInUrl[] =
    "must not contain a login or key; use `password`, and write {password} where a query needs it";
// Returns whether a URL has a login, or a value for a parameter that is named like a secret.
bool has_login(std::string_view url);

}  // namespace dunlin::config
