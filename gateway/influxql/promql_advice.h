#pragma once

#include "common/feature/context.h"

namespace dunlin::gateway {

// Adds the routes at which clients of Prometheus send queries. They tell anybody to use InfluxQL,
// and reveal nothing else.
void add_promql_advice(feature::Context& context);

}  // namespace dunlin::gateway
