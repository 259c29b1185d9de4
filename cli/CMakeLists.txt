# Compiles panels.toml, the description of the dashboards, into the program.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS dashboards/panels.toml)
file(READ dashboards/panels.toml DUNLIN_PANELS_TOML)
configure_file(dashboards/panels_toml.h.in ${PROJECT_BINARY_DIR}/generated/cli/dashboards/panels_toml.h @ONLY)

dunlin_library(dashboards COLD
  SOURCES dashboards/grafana.cc dashboards/panels.cc dashboards/promql.cc
  DEPS dunlin::config dunlin::daemon
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

add_subdirectory(image)
add_subdirectory(broker)
add_subdirectory(authority)
add_subdirectory(client)
add_subdirectory(commands)
dunlin_program(dunlin SOURCES main.cc DEPS dunlin::commands)
install(TARGETS dunlin RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT cli)
add_subdirectory(packaging)
