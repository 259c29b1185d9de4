dunlin_library(corrected_rules
  SOURCES corrected_rules.cc unfollowed.cc
  DEPS dunlin::fleet dunlin::query dunlin::rules
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
