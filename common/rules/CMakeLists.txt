dunlin_library(rules COLD
  SOURCES alert_state.cc condition.cc condition_parser.cc limit_tables.cc series_table.cc silence.cc
  DEPS dunlin::config dunlin::storage
  PRIVATE_DEPS dunlin::manage nlohmann_json::nlohmann_json)

# Only programs that evaluate rules need the queries.
dunlin_library(replay COLD
  SOURCES replay.cc
  DEPS dunlin::rules dunlin::query)
