# A library of its own, so that libdunlin needs no zlib.
dunlin_library(export
  SOURCES export.cc labelled.cc spreadsheet.cc
  DEPS dunlin::query nlohmann_json::nlohmann_json
  PRIVATE_DEPS dunlin::config dunlin::export_format dunlin::query_views)
