if(NOT DUNLIN_REVISION)
  execute_process(COMMAND git -C ${PROJECT_SOURCE_DIR} rev-parse --short=12 HEAD
    OUTPUT_VARIABLE DUNLIN_REVISION OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
if(NOT DUNLIN_REVISION)
  set(DUNLIN_REVISION "unknown")
endif()
configure_file(version.h.in ${CMAKE_BINARY_DIR}/generated/common/runtime/version.h)

dunlin_library(runtime COLD
  SOURCES
    ack_watch.cc broker_access.cc broker_link.cc database.cc disk.cc disk_queue.cc disks.cc
    extra_topics.cc health.cc interest.cc local_socket.cc mailbox.cc muted.cc new_rows.cc node.cc node_config.cc print_sql.cc
    program.cc read_ahead.cc service_manager.cc split_write.cc summariser.cc topics.cc
    tables/table_request.cc
  DEPS dunlin::replication dunlin::query dunlin::transport dunlin::security dunlin::telemetry
       dunlin::config Threads::Threads)
target_include_directories(dunlin_runtime PUBLIC ${CMAKE_BINARY_DIR}/generated)

# A library of its own, because the HTTP endpoints do without the rest.
dunlin_library(table_reading COLD
  SOURCES tables/change_reader.cc tables/shared_tables.cc
  DEPS dunlin::query
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

# A library of its own, because an agent loads it only if its configuration has [tables].
dunlin_library(shared_tables COLD
  SOURCES
    tables/event_thread.cc tables/history.cc tables/open_tables.cc tables/table_client.cc
    tables/table_feed.cc tables/table_logs.cc tables/table_service.cc tables/table_socket.cc
  DEPS dunlin::runtime dunlin::table dunlin::table_reading)
