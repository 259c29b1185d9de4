# Simulates clusters in virtual time, with real replicas and real stores on a bus in memory.
add_library(dunlin_simulation STATIC
  audit.cc checkers.cc cluster.cc hostile_node.cc keys.cc protocol.cc readings.cc scenario.cc sim_node.cc
  transcript.cc
  bus/memory_bus.cc bus/memory_transport.cc bus/metered_link.cc
  scale/heap.cc
  disk/sim_disk.cc disk/sqlite_vfs.cc store/disk_medium.cc store/memory_medium.cc)
target_link_libraries(dunlin_simulation PUBLIC dunlin_options dunlin::daemon dunlin_test_numbers)
if(DUNLIN_SANITIZE)
  target_compile_definitions(dunlin_simulation PUBLIC DUNLIN_COUNTS_HEAP=0)
else()
  target_compile_definitions(dunlin_simulation PUBLIC DUNLIN_COUNTS_HEAP=1)
endif()

# Random and written scenarios. An object library, because scenarios register themselves.
file(GLOB scenarios CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/scenarios/*.cc)
add_library(dunlin_scenarios OBJECT archive.cc run.cc tables/random_sql.cc tables/sim_tables.cc tables/table_fleet.cc ${scenarios})
target_link_libraries(dunlin_scenarios PUBLIC dunlin_simulation dunlin::api dunlin::shared_tables nlohmann_json::nlohmann_json)

# Scenarios of the agent for microcontrollers.
add_library(dunlin_micro_scenarios OBJECT
  micro/light_signature.cc micro/micro_fleet.cc micro/micro_node.cc micro/scenarios.cc)
target_link_libraries(dunlin_micro_scenarios PRIVATE dunlin_micro dunlin_simulation)

add_subdirectory(page)

# Measures the cost of large fleets and of gateways.
add_library(dunlin_scale STATIC
  scale/arrivals.cc scale/command.cc scale/disk_cost.cc scale/estimate.cc scale/fleet.cc
  scale/fleet_words.cc scale/gateway_load.cc scale/gossip.cc scale/report.cc
  scale/scale_figures.cc ${PROJECT_SOURCE_DIR}/tests/bench/figures.cc)
target_link_libraries(dunlin_scale PUBLIC dunlin_simulation dunlin::page nlohmann_json::nlohmann_json)

dunlin_use_precompiled(core dunlin_simulation)
dunlin_use_precompiled(features dunlin_scenarios dunlin_micro_scenarios dunlin_scale)

dunlin_program(dunlin-sim
  SOURCES main.cc
  DEPS dunlin_scenarios dunlin_micro_scenarios dunlin_scale dunlin_simulation)

dunlin_tests(simulation_tests
  CHECK "short DUNLIN_SEEDS=1"
  DEPS dunlin_scenarios dunlin_micro_scenarios dunlin_scale dunlin_simulation dunlin::gateway_manage dunlin::daemon)
