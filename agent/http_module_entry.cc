// The exported symbols of dunlin-agent-http.so; modules.cc uses them.
#include "common/api/http_api.h"
#include "common/base/version.h"

extern "C" __attribute__((visibility("default")))
const char* const dunlin_build[] = {dunlin::kVersion, dunlin::kRevision};

extern "C" __attribute__((visibility("default"))) void dunlin_start_http_api(
    dunlin::node::NodeView& node, dunlin::api::HttpApiOptions& options,
    dunlin::Result<std::unique_ptr<dunlin::api::HttpApi>>& result) {
  result = dunlin::api::HttpApi::start(node, std::move(options));
}
