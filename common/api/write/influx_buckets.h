#pragma once

#include "common/api/read/queries.h"
#include "common/api/write/created_databases.h"
#include "common/series/retention.h"

namespace dunlin::api {

// InfluxDB's databases as one request sees them.
struct InfluxDatabases {
  enum class List { names, tag_keys, field_keys };
  // Returns the names of all databases, or the keys in one of them; sorted, and each once.
  std::function<Result<std::vector<std::string>>(List, const std::string& database)> list;
  series::RetentionWatch::Rules policies;
  CreatedDatabases& created;
  std::string client;  // from database_creator()
};

// Adds the routes that clients of InfluxDB 2 use before they write: /ready, organisations, buckets,
// their mappings and their keys. None of them changes what the node keeps. `open` runs on the
// threads of queries.
using OpenDatabases = std::function<Result<InfluxDatabases>(const http::Request&, query::Reader&)>;
void add_influx_buckets(feature::Context& context, Queries& queries, const OpenDatabases& open);

// Returns the client for CreatedDatabases. Anonymous ones count as one, which bounds their number.
std::string database_creator(const Guard& guard, const http::Request& request);
// Returns a response without a body, with the headers by which clients recognise InfluxDB.
http::Response influx_head(int status, bool csv = false);

}  // namespace dunlin::api
