dunlin_library(manage COLD
  SOURCES
    alert_state.cc condition.cc condition_parser.cc desired_state.cc fleet_tables.cc limit_tables.cc plan.cc
    input_states.cc link_commands.cc problems.cc report.cc rollout.cc series_table.cc silence.cc
  DEPS dunlin::codec dunlin::config dunlin::security dunlin::storage
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

# Only programs that evaluate rules need the queries.
dunlin_library(replay COLD
  SOURCES replay.cc
  DEPS dunlin::manage dunlin::query)
