dunlin_library(series CORE
  SOURCES
    batch.cc catalog.cc chunk_index.cc correction.cc correction_sql.cc correction_watch.cc
    corrector.cc cursor.cc datum.cc follower.cc latest.cc merger.cc nearest.cc newest.cc points.cc resolver.cc replacements.cc
    rolled_points.cc rollup_builder.cc rollup_codec.cc
    segment_rows.cc segment_scan.cc series_set.cc summary_head.cc
    tail.cc time_functions.cc time_scan.cc totals.cc read_set.cc repeats.cc withheld.cc
    archive_scan.cc rebuilt_entries.cc scan_cache.cc metadata.cc
  DEPS dunlin::storage dunlin::telemetry
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

dunlin_library(retention COLD
  SOURCES retention.cc
  DEPS dunlin::storage)
