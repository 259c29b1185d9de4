# A library of its own, because the HTTP endpoints do without the rest.
dunlin_library(table_reading
  SOURCES change_reader.cc shared_tables.cc sql_json.cc table_endpoints.cc
  DEPS dunlin::format_table dunlin::http dunlin::query
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

# A library of its own, because an agent loads it only if its configuration has [tables].
dunlin_library(shared_tables
  SOURCES
    event_thread.cc history.cc local_server.cc open_tables.cc table_feed.cc table_logs.cc
    table_service.cc
  DEPS dunlin::client dunlin::node dunlin::table dunlin::table_reading)
