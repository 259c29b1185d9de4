dunlin_library(rules
  SOURCES alert_state.cc condition.cc condition_translator.cc detector.cc query_rule.cc silence.cc
  DEPS dunlin::config dunlin::expression dunlin::series
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

# Only programs that evaluate rules need the engine and the queries.
dunlin_library(rule_engine
  SOURCES catch_up.cc engine.cc state_file.cc stored_samples.cc
  DEPS dunlin::codec dunlin::rules dunlin::query dunlin::security)
