dunlin_library(rules
  COLD alert_state.cc condition.cc condition_parser.cc hours.cc query_rule.cc silence.cc
  DEPS dunlin::config dunlin::series
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

# Only programs that evaluate rules need the engine and the queries.
dunlin_library(rule_engine
  SOURCES engine.cc stored_samples.cc
  COLD catch_up.cc state_file.cc
  DEPS dunlin::codec dunlin::rules dunlin::query dunlin::security)
