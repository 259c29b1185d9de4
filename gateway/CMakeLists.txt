dunlin_library(gateway COLD
  SOURCES
    controller.cc device_endpoints.cc plan_reader.cc releases.cc remote_server.cc
    rules/alerts.cc rules/channel.cc rules/curl_channels.cc rules/judge.cc rules/mqtt_channel.cc
    rules/survey.cc rules/teller.cc
  DEPS dunlin::api dunlin::manage dunlin::runtime dunlin::shared_tables dunlin::update
  PRIVATE_DEPS CURL::libcurl nlohmann_json::nlohmann_json)
dunlin_library(sinks
  SOURCES sinks/batch.cc
  DEPS dunlin::gateway
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
dunlin_program(dunlin-gateway
  SOURCES main.cc
  DEPS dunlin::sinks)
install(TARGETS dunlin-gateway RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT gateway)
add_subdirectory(packaging)
