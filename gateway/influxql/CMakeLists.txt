# The language has a library of its own, which the fuzzer links.
dunlin_library(influxql
  SOURCES
    deletion.cc expression.cc influxql.cc lexer.cc measurement.cc parser.cc pass.cc pattern.cc plan.cc reducers.cc
    rollups.cc select.cc show.cc subquery.cc time_range.cc transforms.cc writer.cc
  DEPS dunlin::api dunlin::query dunlin::retention
  PRIVATE_DEPS dunlin::formats dunlin::format_table)
dunlin_library(gateway_influxql
  SOURCES feature.cc promql_advice.cc
  DEPS dunlin::gateway_corrections dunlin::influxql
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
