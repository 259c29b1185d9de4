// The entry points of dunlin-agent-http.so; modules.cc calls them.
#include "common/http/sensor_port.h"
#include "common/web/api/http_api.h"

extern "C" __attribute__((visibility("default"))) void dunlin_start_http_api(
    dunlin::feature::Context& context, dunlin::Result<dunlin::api::HttpApi*>& result) {
  result = dunlin::api::HttpApi::start(context);
}

extern "C" __attribute__((visibility("default"))) void dunlin_open_sensor_port(
    const dunlin::http::SensorPort& port, dunlin::Result<std::shared_ptr<void>>& result) {
  result = dunlin::http::open_sensor_port(port);
}
