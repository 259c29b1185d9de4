// The entry point of dunlin-agent-http.so; modules.cc calls it.
#include "common/web/api/http_api.h"

extern "C" __attribute__((visibility("default"))) void dunlin_start_http_api(
    dunlin::feature::Context& context, dunlin::Result<dunlin::api::HttpApi*>& result) {
  result = dunlin::api::HttpApi::start(context);
}
