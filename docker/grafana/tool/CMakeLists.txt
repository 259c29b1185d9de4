# The generator of the dashboards. It is built with the tests, and is not installed.
dunlin_library(grafana
  SOURCES grafana.cc panels.cc promql.cc
  DEPS dunlin::config
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
target_compile_definitions(dunlin_grafana
  PUBLIC DUNLIN_GRAFANA_DIR="${PROJECT_SOURCE_DIR}/docker/grafana")
dunlin_program(dunlin-dashboards SOURCES main.cc DEPS dunlin::grafana)
