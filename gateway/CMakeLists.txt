dunlin_library(gateway COLD
  SOURCES remote_server.cc summaries/summariser.cc
  DEPS dunlin::api dunlin::manage dunlin::daemon dunlin::shared_tables dunlin::update
  PRIVATE_DEPS CURL::libcurl nlohmann_json::nlohmann_json)
add_subdirectory(sinks)
add_subdirectory(consensus)
add_subdirectory(manage)
add_subdirectory(rules)
dunlin_program(dunlin-gateway
  SOURCES main.cc
  DEPS dunlin::consensus dunlin::rules dunlin::sinks)
install(TARGETS dunlin-gateway RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT gateway)
add_subdirectory(packaging)
