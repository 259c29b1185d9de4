dunlin_library(formats
  SOURCES
    csv_layout.cc csv_reader.cc csv_sample.cc csv_survey.cc csv_times.cc date_spelling.cc
    field_spec.cc form.cc json_lines.cc json_reader.cc line_cursor.cc line_protocol.cc lines.cc
    number.cc number_spelling.cc p1_telegram.cc parser.cc regex_format.cc senml.cc stated_zone.cc
    text.cc time_column.cc time_format.cc
  DEPS dunlin::config
  PRIVATE_DEPS dunlin_re2 nlohmann_json::nlohmann_json)

dunlin_library(gunzip
  SOURCES gunzip.cc
  DEPS dunlin::base
  PRIVATE_DEPS ZLIB::ZLIB)
