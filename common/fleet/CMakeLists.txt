dunlin_library(fleet
  SOURCES
    alert_report.cc desired_state.cc fleet_tables.cc input_settings.cc input_states.cc link_commands.cc
    plan.cc problems.cc question.cc report.cc rollout.cc silent_sensors.cc
  DEPS dunlin::codec dunlin::config dunlin::rules dunlin::security dunlin::storage
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
