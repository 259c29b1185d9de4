#pragma once

#include <span>
#include <string>

#include "common/storage/sqlite.h"

namespace dunlin::storage {

inline constexpr int kApplicationId = 0x444e4c4e;  // "DNLN" in ASCII

// SQL scripts; step n upgrades a database from user_version n to n + 1. Released steps never
// change. To change the schema, add a step.
std::span<const char* const> schema_steps();

// An agent's file stays at this version, so that the agent can return to an earlier release.
inline constexpr int kAgentSchema = 4;

// Checks that a file is a Dunlin database with a current schema version. Safe while another
// process writes the file. Errors: `not_found` for an empty file, `invalid_argument` for another
// program's, `unsupported` for another version.
Result<void> check_schema(Connection& db, const std::string& path);

}  // namespace dunlin::storage
