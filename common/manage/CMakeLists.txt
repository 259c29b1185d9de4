dunlin_library(manage COLD
  SOURCES
    condition.cc desired_state.cc plan.cc problems.cc report.cc rollout.cc verdict.cc
  DEPS dunlin::codec dunlin::config dunlin::security)
