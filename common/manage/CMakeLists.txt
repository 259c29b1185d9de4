dunlin_library(manage COLD
  SOURCES
    alert_state.cc condition.cc desired_state.cc fleet_tables.cc plan.cc problems.cc report.cc rollout.cc
    series_table.cc
  DEPS dunlin::codec dunlin::config dunlin::security dunlin::storage
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
