dunlin_library(time_functions CORE
  SOURCES
    time_functions.cc functions/calendar.cc functions/casts.cc functions/interval.cc
    functions/time_call.cc
  DEPS dunlin::storage)

dunlin_library(series CORE
  SOURCES
    batch.cc catalog.cc cursor.cc datum.cc device_labels.cc metadata.cc rhythm.cc
    catalog/boot_list.cc catalog/column_layout.cc catalog/corrected_shape.cc
    catalog/definition_quota.cc catalog/definition_reader.cc catalog/filter.cc
    catalog/kind_ranking.cc catalog/live_catalogs.cc catalog/load.cc catalog/log_index.cc
    catalog/log_list.cc catalog/rows.cc catalog/shape_pool.cc catalog/sql_names.cc
    catalog/stream_tables.cc
    corrections/correction.cc corrections/correction_sql.cc corrections/correction_watch.cc
    corrections/corrector.cc corrections/points.cc corrections/replacements.cc corrections/resolver.cc
    follow/follower.cc follow/rebuilt_entries.cc follow/tail.cc rollups/rolled_points.cc
    rollups/rollup_codec.cc rollups/summary_head.cc rollups/totals.cc rollups/withheld.cc
    scan/archive_scan.cc scan/chunk_index.cc scan/head_index.cc scan/latest.cc scan/merger.cc
    scan/head_cache.cc scan/segment_columns.cc
    scan/nearest.cc scan/newest.cc scan/scan_cache.cc scan/segment_rows.cc scan/segment_scan.cc
    scan/series_set.cc scan/time_scan.cc warnings/read_set.cc warnings/repeats.cc
  DEPS dunlin::storage dunlin::telemetry dunlin::time_functions
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
if(DUNLIN_QUICK AND CMAKE_UNITY_BUILD_BATCH_SIZE EQUAL 0)
  # As one unit, these sources would take 1.8 GB of the compiler's memory.
  set_target_properties(dunlin_series PROPERTIES UNITY_BUILD_BATCH_SIZE 28)
endif()

dunlin_library(retention
  SOURCES retention.cc
  DEPS dunlin::storage)
