dunlin_library(shared_tables
  SOURCES
    change_reader.cc event_thread.cc history.cc shared_tables.cc sql_json.cc table_endpoints.cc
    table_feed.cc table_logs.cc table_service.cc transaction.cc
  DEPS dunlin::format_table dunlin::http dunlin::node dunlin::table
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
