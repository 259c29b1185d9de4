# Compiles panels.toml, the description of the dashboards, into the program.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS dashboards/panels.toml)
file(READ dashboards/panels.toml DUNLIN_PANELS_TOML)
configure_file(dashboards/panels_toml.h.in ${PROJECT_BINARY_DIR}/generated/cli/dashboards/panels_toml.h @ONLY)

add_subdirectory(image)

dunlin_library(cli COLD
  SOURCES answer.cc authority_log.cc broker.cc broker_files.cc enrol.cc fleet.cc gateway.cc issuer.cc tokens.cc trust.cc wifi.cc
    dashboards/grafana.cc dashboards/panels.cc dashboards/promql.cc
  DEPS dunlin::config dunlin::http dunlin::runtime dunlin::security
  PRIVATE_DEPS dunlin_httplib OpenSSL::Crypto nlohmann_json::nlohmann_json)
dunlin_program(dunlin
  SOURCES commands.cc device_commands.cc enrol_commands.cc fleet_commands.cc image_commands.cc image_write.cc main.cc passphrase.cc quarantine_commands.cc dashboards_command.cc
    backup_commands.cc console_command.cc import_command.cc key_value_commands.cc node_commands.cc table_commands.cc
  DEPS dunlin::cli dunlin::image dunlin::shared_tables nlohmann_json::nlohmann_json)
target_compile_options(dunlin PRIVATE $<$<CONFIG:Release>:-Os>)
install(TARGETS dunlin RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT firmware)
add_subdirectory(packaging)
