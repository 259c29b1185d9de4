dunlin_library(export_lines CORE
  SOURCES batch_lines.cc
  DEPS dunlin::export_format dunlin::query)
# A library of its own, so that libdunlin needs no zlib.
dunlin_library(export
  SOURCES export.cc labelled.cc series_slice.cc series_stage.cc spreadsheet.cc
  DEPS dunlin::query nlohmann_json::nlohmann_json
  PRIVATE_DEPS dunlin::config dunlin::export_lines dunlin::query_views)
