dunlin_library(manage COLD
  SOURCES
    desired_state.cc plan.cc report.cc rollout.cc
  DEPS dunlin::codec dunlin::config dunlin::security)
