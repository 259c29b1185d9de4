#pragma once

#include <memory>

#include "common/api/guard.h"
#include "common/api/http_api.h"
#include "common/api/queries.h"
#include "common/http/server.h"

namespace dunlin::api {

// Adds /v1/kv/ to the server (docs/reference/http.md, "Keys and values"). `guard` must outlive it.
void add_key_values(http::Server& server, const std::shared_ptr<Queries>& queries, Guard& guard,
                    const HttpApiOptions& options);

}  // namespace dunlin::api
