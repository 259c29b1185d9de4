# Compiles panels.toml, the description of the dashboards, into the program.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS dashboards/panels.toml)
file(READ dashboards/panels.toml DUNLIN_PANELS_TOML)
configure_file(dashboards/panels_toml.h.in ${PROJECT_BINARY_DIR}/generated/cli/dashboards/panels_toml.h @ONLY)

add_subdirectory(image)

dunlin_library(cli COLD
  SOURCES answer.cc authority_log.cc broker.cc broker_files.cc enrol.cc fleet.cc issuer.cc tokens.cc trust.cc wifi.cc
    dashboards/grafana.cc dashboards/panels.cc dashboards/promql.cc
  DEPS dunlin::config dunlin::http dunlin::manage dunlin::runtime dunlin::security
  PRIVATE_DEPS dunlin_httplib OpenSSL::Crypto nlohmann_json::nlohmann_json)
add_subdirectory(node)
add_subdirectory(commands)
dunlin_program(dunlin SOURCES main.cc DEPS dunlin::commands)
install(TARGETS dunlin RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT cli)
add_subdirectory(packaging)
