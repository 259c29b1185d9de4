# The program `dunlin` links this part too, because it reads the files of a gateway.
dunlin_library(formulas
  SOURCES condition.cc evaluation.cc formula.cc formula_units.cc pairing.cc periods.cc points.cc
    tracks.cc value.cc
  DEPS dunlin::corrected_rules dunlin::expression dunlin::query_views)

dunlin_library(gateway_formulas
  SOURCES feature.cc
  DEPS dunlin::formulas dunlin::gateway_manage
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
