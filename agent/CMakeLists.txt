# Only tests use the library for microcontrollers in this build.
set(DUNLIN_MICRO_LIBRARIES dunlin_options dunlin_mbedcrypto)
add_subdirectory(micro)
target_compile_options(dunlin_micro PRIVATE -O2)

add_subdirectory(updater)
dunlin_library(agent
  SOURCES
    agent.cc agent_config.cc module.cc
    manage/commands.cc manage/device.cc manage/diagnosis.cc manage/reconciler.cc manage/settings.cc
    manage/input_reports.cc manage/link_orders.cc rules/outputs.cc rules/rules.cc
    manage/questions.cc manage/schema_reports.cc manage/updates.cc
  DEPS dunlin::appender dunlin::feature dunlin::inputs dunlin::fleet dunlin::rule_engine dunlin::daemon dunlin::update
  PRIVATE_DEPS ${CMAKE_DL_LIBS})
dunlin_program(dunlin-agent
  SOURCES main.cc
  DEPS dunlin::agent dunlin_metered_heap)

dunlin_library(agent_http
  SOURCES http/endpoints.cc http/former_users.cc http/influx_writers.cc
  DEPS dunlin::api
  PRIVATE_DEPS dunlin::query dunlin::retention dunlin::security nlohmann_json::nlohmann_json)

# The agent loads this module when it needs HTTP or tables.
add_library(dunlin-agent-module MODULE module_entry.cc)
target_link_libraries(dunlin-agent-module PRIVATE dunlin_options dunlin::agent_http dunlin::shared_tables)
target_link_options(dunlin-agent-module PRIVATE -Wl,--exclude-libs,ALL)
set_target_properties(dunlin-agent-module PROPERTIES OUTPUT_NAME dunlin-agent PREFIX ""
  CXX_VISIBILITY_PRESET hidden LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib/dunlin)
add_dependencies(dunlin-agent dunlin-agent-module)

install(TARGETS dunlin-agent RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT agent)
install(TARGETS dunlin-agent-module LIBRARY DESTINATION lib/dunlin COMPONENT agent)
add_subdirectory(packaging)
