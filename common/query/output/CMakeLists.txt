# These are two libraries, so that libdunlin needs no zlib.
dunlin_library(format_table
  SOURCES format_table.cc
  DEPS dunlin::base
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
dunlin_library(export_format
  SOURCES export_format.cc
  DEPS dunlin::format_table
  PRIVATE_DEPS ZLIB::ZLIB zstd::libzstd_shared)
