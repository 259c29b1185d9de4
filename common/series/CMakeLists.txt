dunlin_library(series CORE
  SOURCES
    aggregate.cc catalog.cc chunk_index.cc correction.cc correction_sql.cc corrector.cc follower.cc
    point_merger.cc reading_buffer.cc replacements.cc segment_rows.cc segment_scan.cc series.cc
    series_readings.cc stretch.cc summary.cc summary_head.cc tail.cc time_functions.cc time_scan.cc
    timeline.cc withheld.cc
  DEPS dunlin::storage
  PRIVATE_DEPS dunlin::query nlohmann_json::nlohmann_json)
