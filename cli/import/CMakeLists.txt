dunlin_library(import
  SOURCES
    annotated_csv.cc field_joiner.cc import_lines.cc import_readings.cc import_settings.cc
    input_file.cc json_file.cc point_line.cc table_file.cc table_guess.cc uploader.cc
  DEPS dunlin::inputs
  PRIVATE_DEPS dunlin::export_format nlohmann_json::nlohmann_json ZLIB::ZLIB zstd::libzstd_shared)
