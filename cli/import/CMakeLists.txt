dunlin_library(import
  SOURCES
    annotated_csv.cc field_joiner.cc import_lines.cc import_readings.cc input_file.cc point_line.cc
    table_guess.cc time_column.cc uploader.cc
  DEPS dunlin::inputs
  PRIVATE_DEPS dunlin::export_format nlohmann_json::nlohmann_json ZLIB::ZLIB zstd::libzstd_shared)
