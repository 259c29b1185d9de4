dunlin_library(gateway COLD
  SOURCES
    controller.cc device_endpoints.cc plan_reader.cc
  DEPS dunlin::api dunlin::manage dunlin::runtime dunlin::shared_tables)
dunlin_program(dunlin-gateway
  SOURCES main.cc
  DEPS dunlin::gateway)
install(TARGETS dunlin-gateway RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT gateway)
add_subdirectory(packaging)
