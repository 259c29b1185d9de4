dunlin_library(gateway_manage COLD
  SOURCES controller.cc device_endpoints.cc plan_reader.cc releases.cc
  DEPS dunlin::gateway
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
