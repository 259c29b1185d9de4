#pragma once

#include <map>
#include <optional>
#include <string>

#include "common/base/problems/problem.h"
#include "dunlin/bytes.h"
#include "dunlin/result.h"

namespace dunlin::rules {

// The content of the file `alert_states`, in which a host keeps its engines across restarts
// (docs/internals/rules.md, "Restarts"). The host chooses the keys.
using SavedStates = std::map<std::string, Bytes>;

// Returns no states if the data directory has no such file, and an error if the file is damaged.
Result<SavedStates> read_state_file(const std::string& data_dir);
// Replaces the file atomically, and waits for the disk. Returns the size of the file.
Result<std::size_t> write_state_file(const std::string& data_dir, SavedStates states);

// Returns the problem for the status if the host could not write the file.
std::optional<Problem> saving_problem(const Result<void>& saved);
// The problem of a rule whose host could not read the file.
inline constexpr char kStateFileLost[] =
    "the file alert_states was unusable, so the rule began anew with the stored readings";

}  // namespace dunlin::rules
