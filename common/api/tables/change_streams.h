#pragma once

#include "common/base/shared_tables.h"
#include "common/http/message.h"

namespace dunlin::api {

// Answers GET /v1/changes: the changes of one table as an endless stream of server-sent events
// (docs/reference/http.md, "Changes"). Thread-safe.
class ChangeStreams {
 public:
  // `tables` must outlive all responses. Pass null if the node keeps no tables.
  explicit ChangeStreams(SharedTables* tables) : tables_(tables) {}

  http::Response open(const http::Request& request);

 private:
  SharedTables* const tables_;
};

}  // namespace dunlin::api
