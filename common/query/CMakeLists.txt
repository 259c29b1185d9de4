dunlin_library(query CORE
  SOURCES
    bucket_scan.cc correction_request.cc course.cc history.cc inspect.cc query.cc request.cc
    sql/constraints.cc sql/latest_table.cc sql/samples_table.cc sql/series_table.cc sql/statement.cc
    sql/table_function.cc sql/timeline_functions.cc
  DEPS dunlin::series
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
