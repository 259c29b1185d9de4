#pragma once

#include <memory>

#include "common/inputs/input.h"
#include "common/log/tags.h"

namespace dunlin::inputs {

// Reads the table `fixed_tags` of an [[input]].
Tags fixed_tags_key(config::Table& table);

// Returns an input that adds `tags` to all readings of `input`. A reading keeps a tag of the same
// name that it has itself. A field of that name gets a suffix, such as "_1".
std::unique_ptr<Input> with_fixed_tags(std::unique_ptr<Input> input, Tags tags);

}  // namespace dunlin::inputs
