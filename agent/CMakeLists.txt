# Only tests use the library for microcontrollers in this build.
set(DUNLIN_MICRO_LIBRARIES dunlin_options dunlin_mbedcrypto)
add_subdirectory(micro)
target_compile_options(dunlin_micro PRIVATE -O2)

add_subdirectory(updater)
dunlin_library(agent
  SOURCES
    agent.cc agent_config.cc http/backlog.cc http/endpoints.cc http/former_users.cc
    http/influx_writers.cc
    manage/absences.cc manage/commands.cc manage/device.cc manage/diagnosis.cc manage/input_reports.cc
    manage/link_orders.cc manage/questions.cc manage/reconciler.cc manage/schema_reports.cc
    manage/settings.cc manage/updates.cc rules/outputs.cc rules/rules.cc
  DEPS dunlin::api dunlin::daemon dunlin::feature dunlin::fleet dunlin::inputs dunlin::rule_engine
    dunlin::shared_tables dunlin::update
  PRIVATE_DEPS dunlin::retention nlohmann_json::nlohmann_json)
dunlin_program(dunlin-agent
  SOURCES main.cc
  DEPS dunlin::agent dunlin_metered_heap)
install(TARGETS dunlin-agent RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT agent)
add_subdirectory(packaging)
