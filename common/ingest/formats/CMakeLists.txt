dunlin_library(formats COLD
  SOURCES
    csv_layout.cc csv_reader.cc field_spec.cc form.cc json_lines.cc json_reader.cc line_protocol.cc lines.cc
    number.cc parser.cc senml.cc text.cc time_format.cc
  DEPS dunlin::config
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
dunlin_hot_sources(line_protocol.cc number.cc text.cc)

# The writers are libraries of their own, so that libdunlin has no parsers and an agent no zlib.
dunlin_library(format_table
  SOURCES format_table.cc
  DEPS dunlin::base
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
dunlin_library(export_format
  SOURCES export_format.cc
  DEPS dunlin::format_table
  PRIVATE_DEPS ZLIB::ZLIB zstd::libzstd_shared)
dunlin_library(gunzip
  SOURCES gunzip.cc
  DEPS dunlin::base
  PRIVATE_DEPS ZLIB::ZLIB)
