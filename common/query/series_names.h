#pragma once

namespace dunlin::series {}

// Queries are built from the types of common/series, so they use them without a prefix.
namespace dunlin::query {
using namespace series;
}
