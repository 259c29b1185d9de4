#pragma once

#include <memory>

#include "common/core/log/tags.h"
#include "common/inputs/cleaning/steps.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// Reads the table `fixed_tags` of an [[input]].
Tags fixed_tags_key(config::Table& table);

// Returns an input that applies `steps` to all readings of `input`, and then adds `tags`. A reading
// keeps a tag of the same name that it has itself. A field of that name gets a suffix, such as
// "_1".
std::unique_ptr<Input> cleaned_input(std::unique_ptr<Input> input, Steps steps, Tags tags);

}  // namespace dunlin::inputs
