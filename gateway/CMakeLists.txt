dunlin_library(gateway COLD
  SOURCES remote_server.cc summaries/summariser.cc
  DEPS dunlin::api dunlin::manage dunlin::daemon dunlin::shared_tables dunlin::update
  PRIVATE_DEPS CURL::libcurl nlohmann_json::nlohmann_json)
dunlin_library(engines
  SOURCES
    sinks/batch.cc sinks/engine_parts.cc sinks/files.cc sinks/home_assistant.cc sinks/journal.cc
    sinks/clickhouse/client.cc sinks/clickhouse/cursors.cc sinks/clickhouse/engine.cc
    sinks/clickhouse/readings.cc sinks/clickhouse/schema.cc
    sinks/prometheus/engine.cc sinks/prometheus/markers.cc
    sinks/prometheus/query.cc sinks/prometheus/sharing.cc sinks/prometheus/samples.cc
  DEPS dunlin::gateway
  PRIVATE_DEPS dunlin::export_format nlohmann_json::nlohmann_json dunlin_snappy)
dunlin_library(sinks
  SOURCES
    sinks/backlog.cc sinks/pg_connection.cc sinks/pg_rows.cc sinks/pg_stream_table.cc
    sinks/postgresql.cc sinks/progress.cc sinks/quota.cc sinks/sink.cc sinks/sink_check.cc
    sinks/sink_config.cc sinks/sinks.cc sinks/stored_logs.cc sinks/table_copies.cc
  DEPS dunlin::engines PostgreSQL::PostgreSQL)
add_subdirectory(consensus)
add_subdirectory(manage)
add_subdirectory(rules)
dunlin_program(dunlin-gateway
  SOURCES main.cc
  DEPS dunlin::consensus dunlin::rules dunlin::sinks)
install(TARGETS dunlin-gateway RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT gateway)
add_subdirectory(packaging)
