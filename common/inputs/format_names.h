#pragma once

namespace dunlin::formats {}

// Inputs are built from the parsers of common/formats, so they use them without a prefix.
namespace dunlin::inputs {
using namespace formats;
}
