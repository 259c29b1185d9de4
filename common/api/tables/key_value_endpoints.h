#pragma once

#include <memory>

#include "common/api/read/queries.h"

namespace dunlin::api {

// Adds /v1/kv/ (docs/reference/http.md, "Keys and values"). `tables` may be null.
void add_key_values(std::vector<feature::Route>& routes, const std::shared_ptr<Queries>& queries,
                    SharedTables* tables);

}  // namespace dunlin::api
