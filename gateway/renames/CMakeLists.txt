dunlin_library(corrected_rules SOURCES corrected_rules.cc DEPS dunlin::fleet dunlin::rules)
