#pragma once

#include "common/api/read/queries.h"

namespace dunlin::api {

// Adds /v1/kv/ (docs/reference/http.md, "Keys and values"). `tables` may be null.
void add_key_values(std::vector<feature::Route>& routes, Queries& queries, SharedTables* tables);

}  // namespace dunlin::api
