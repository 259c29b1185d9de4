add_library(dunlin_test_main STATIC test_main.cc)
target_link_libraries(dunlin_test_main PUBLIC dunlin_options GTest::gmock)
dunlin_use_precompiled(tests dunlin_test_main)

add_library(dunlin_test_support STATIC bridged_mosquittos.cc http_client.cc mosquitto.cc nats_cluster.cc postgres.cc process.cc)
target_link_libraries(dunlin_test_support PUBLIC dunlin_options dunlin::base Threads::Threads)
target_compile_definitions(dunlin_test_support PRIVATE DUNLIN_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")

# Runs fleets of real programs, and reads their databases with Dunlin's query library.
add_library(dunlin_test_fleet STATIC certificates.cc fleet.cc prometheus.cc)
target_link_libraries(dunlin_test_fleet PUBLIC dunlin_test_support dunlin::query nlohmann_json::nlohmann_json)

add_library(dunlin_test_etcd STATIC etcd_cluster.cc)
target_link_libraries(dunlin_test_etcd PUBLIC dunlin_test_support nlohmann_json::nlohmann_json)

# Starts ClickHouse, and the servers that take remote writes.
add_library(dunlin_test_engines STATIC clickhouse.cc sample_server.cc)
target_link_libraries(dunlin_test_engines PUBLIC dunlin_test_support nlohmann_json::nlohmann_json)
target_compile_options(dunlin_test_engines PRIVATE -O0)

dunlin_use_precompiled(features dunlin_test_support dunlin_test_fleet dunlin_test_etcd dunlin_test_engines)
