#include "gateway/feature.h"

#include "common/query/output/format_table.h"
#include "common/security/keys.h"
#include "common/tables/access.h"

namespace dunlin::gateway {

http::Response respond(const Result<SqlResult>& table) {
  if (!table.ok()) return http::problem(table.error());
  return {.body = query::format_json(*table) + "\n"};
}

std::string new_id(UtcMicros now) {
  char id[32];
  std::snprintf(id, sizeof id, "%011llx%03x", static_cast<unsigned long long>(now / 1000),
                static_cast<unsigned>(security::random_u64() & 0xfff));
  return id;
}

http::Response plan_problem(Error error) {
  if (error.reason == tables::kOperatorOnly) {
    error.context =
        "this node has no right to manage devices; give it to a gateway with `dunlin device renew "
        "BUNDLE --manage`, install the new bundle there, and restart it";
  }
  return http::problem(error);
}

}  // namespace dunlin::gateway
