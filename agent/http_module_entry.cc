// The exported symbols of dunlin-agent-http.so; modules.cc uses them.
#include "common/api/http_api.h"
#include "common/base/version.h"

extern "C" __attribute__((visibility("default")))
const char* const dunlin_build[] = {dunlin::kVersion, dunlin::kRevision};

extern "C" __attribute__((visibility("default"))) void dunlin_start_http_api(
    dunlin::feature::Context& context, dunlin::Result<dunlin::api::HttpApi*>& result) {
  // The module has a logger of its own.
  dunlin::log::set_level(context.config().log_level);
  dunlin::log::set_format(context.config().log_format);
  result = dunlin::api::HttpApi::start(context);
}
