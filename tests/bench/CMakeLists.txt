add_subdirectory(library)
add_subdirectory(micro)
add_subdirectory(pipe)
dunlin_program(dunlin-bench
  SOURCES agreed.cc beside.cc device.cc figures.cc firmware.cc fleet_run.cc flood.cc flush.cc live.cc main.cc manage.cc query.cc replicate.cc replicate_dunlin.cc
          replicate_pipe.cc security.cc series.cc series_dunlin.cc series_rivals.cc sinks.cc tables.cc trucks.cc
  DEPS dunlin_bench_pipe dunlin_test_fleet dunlin_test_machine dunlin::library dunlin::inputs dunlin::daemon dunlin::gateway_history
       dunlin_httplib dunlin_test_engines dunlin_test_etcd nlohmann_json::nlohmann_json OpenSSL::SSL PostgreSQL::PostgreSQL)
target_compile_definitions(dunlin-bench PRIVATE SQLITE_ENABLE_SESSION DUNLIN_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
add_dependencies(dunlin-bench dunlin dunlin-agent dunlin-gateway)
# The precompiled header has read sqlite3.h without SQLITE_ENABLE_SESSION.
set_target_properties(dunlin-bench PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
