# The types of [[sink]]. Each has a folder of this name (CONTRIBUTING.md, "Add a sink").
dunlin_drivers(SINK drivers
  clickhouse
  files
  home_assistant
  postgresql
  prometheus
)

dunlin_library(outputs
  SOURCES batch.cc journal.cc output.cc selection.cc series_limit.cc ${drivers}
  DEPS dunlin::gateway dunlin::gateway_labels PostgreSQL::PostgreSQL
  PRIVATE_DEPS dunlin::export_format nlohmann_json::nlohmann_json dunlin_snappy)
dunlin_library(gateway_sinks
  SOURCES
    backlog.cc correcting.cc feature.cc progress.cc quota.cc sink.cc sink_check.cc sink_config.cc stored_logs.cc
    sink_labels.cc table_copies.cc
  DEPS dunlin::outputs
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
