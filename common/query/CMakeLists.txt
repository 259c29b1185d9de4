dunlin_library(query CORE
  SOURCES
    aggregate.cc bucket_scan.cc catalog.cc chunk_index.cc constraints.cc correction.cc
    correction_request.cc correction_sql.cc corrector.cc course.cc follower.cc history.cc inspect.cc
    latest_table.cc point_merger.cc query.cc reading_buffer.cc replacements.cc request.cc
    samples_table.cc segment_rows.cc segment_scan.cc series.cc series_readings.cc series_table.cc
    statement.cc stretch.cc summary.cc summary_head.cc table_function.cc tail.cc time_functions.cc
    time_scan.cc timeline.cc timeline_functions.cc withheld.cc
  DEPS dunlin::storage
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
