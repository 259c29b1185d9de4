# Only tests use the library for microcontrollers in this build.
set(DUNLIN_MICRO_LIBRARIES dunlin_options dunlin_mbedcrypto)
add_subdirectory(micro)
target_compile_options(dunlin_micro PRIVATE -O2)

add_subdirectory(updater)
dunlin_library(agent
  COLD
    agent.cc agent_config.cc
    http/endpoints.cc http/former_users.cc http/influx_writers.cc
    manage/commands.cc manage/device.cc manage/diagnosis.cc manage/reconciler.cc manage/settings.cc
    manage/input_reports.cc manage/link_orders.cc rules/outputs.cc rules/rules.cc
    manage/absences.cc manage/questions.cc manage/schema_reports.cc manage/updates.cc
  DEPS dunlin::api dunlin::daemon dunlin::feature dunlin::fleet dunlin::inputs dunlin::rule_engine
    dunlin::shared_tables dunlin::update
  PRIVATE_DEPS dunlin::retention nlohmann_json::nlohmann_json)
dunlin_program(dunlin-agent
  SOURCES main.cc
  DEPS dunlin::agent dunlin_metered_heap)
# Templates make many functions with the same code, a twentieth of the agent. gold keeps one copy of
# each, unless a program could compare their addresses. We have tried that only on x86-64.
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  include(CheckLinkerFlag)
  check_linker_flag(CXX "-fuse-ld=gold;-Wl,--icf=safe" DUNLIN_HAS_GOLD)
  target_link_options(dunlin-agent PRIVATE "$<$<BOOL:${DUNLIN_HAS_GOLD}>:-fuse-ld=gold;-Wl,--icf=safe>")
endif()
install(TARGETS dunlin-agent RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT agent)
add_subdirectory(packaging)
