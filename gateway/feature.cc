#include "gateway/feature.h"

#include "common/query/output/format_table.h"

namespace dunlin::gateway {

http::Response respond(const Result<SqlResult>& table) {
  if (!table.ok()) return http::problem(table.error());
  return {.body = query::format_json(*table) + "\n"};
}

}  // namespace dunlin::gateway
