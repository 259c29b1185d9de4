dunlin_library(manage COLD
  SOURCES
    alert_state.cc condition.cc desired_state.cc plan.cc problems.cc report.cc rollout.cc
  DEPS dunlin::codec dunlin::config dunlin::security)
