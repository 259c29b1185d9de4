#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::inputs {

// Reads attributes in /sys, or in a recorded copy. A read may block for as long as the device's
// driver takes.

// Returns the text of an attribute without trailing blanks. Returns nothing when the file does not
// exist, or when its sensor has no value because it is off or has not measured yet. Returns `io`
// for other failures.
Result<std::optional<std::string>> read_attribute(const std::string& path);

// Reads a text attribute such as a name or label. Returns "" if it is unreadable.
std::string read_label(const std::string& path);

// Returns the kernel's name for the device at a path or behind a link: "1-0048" for a chip on I2C;
// "" if there is none.
std::string device_at(const std::string& path);

// Returns the names in a folder in alphabetical order; none if it cannot be read.
std::vector<std::string> names_in(const std::string& folder);

// Returns the number between `prefix` and `suffix` if `name` has this form: 12 for "temp12_input".
std::optional<int> number_in(std::string_view name, std::string_view prefix,
                             std::string_view suffix = "");

// Returns the paths of entries named `prefix` and a number, ordered by number.
std::vector<std::string> numbered(const std::string& folder, std::string_view prefix);

}  // namespace dunlin::inputs
