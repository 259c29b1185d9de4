# Each file aggregates/NAME.cc has a function NAME_aggregates().
file(GLOB aggregates CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} aggregates/*.cc)
string(REGEX REPLACE "aggregates/([^.]*)\\.cc;?" " X(\\1)" names "${aggregates}")
file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/generated/common/query/aggregates/list.h
  CONTENT "#define DUNLIN_FOR_EACH_AGGREGATE_FILE(X)${names}\n")
include_directories(${PROJECT_BINARY_DIR}/generated)

dunlin_library(query CORE
  SOURCES
    aggregate.cc aggregate_scan.cc buckets.cc computed.cc counter_course.cc counter_source.cc
    counter_state.cc field_cells.cc
    field_kinds.cc holding.cc inspect.cc query.cc request.cc
    reader/access.cc reader/catch_up.cc reader/compile.cc reader/run.cc reader/statement.cc
    warnings_json.cc window_state.cc sql/case_check.cc sql/column_types.cc sql/constraints.cc
    sql/labels_table.cc sql/latest_table.cc sql/samples_table.cc sql/series_functions.cc
    sql/series_table.cc sql/statement.cc sql/table_function.cc
    sql/default_zone.cc sql/device_check.cc sql/shown_words.cc sql/write_rewrite.cc
    columns/groups.cc columns/measure.cc columns/number_blob.cc columns/totals_hours.cc
    columns/ranked_numbers.cc columns/totals_scan.cc columns/totals_table.cc
    ${aggregates}
    plan/column_plan.cc plan/conditions.cc plan/expressions.cc plan/merges.cc plan/planner.cc
    plan/plans_table.cc plan/rows_ways.cc plan/slices.cc plan/stream_select.cc plan/time_grids.cc
    plan/totals_way.cc plan/values.cc reader/plan.cc
    columns/chunk_preview.cc columns/column_maker.cc columns/column_scan.cc columns/conditions.cc
    columns/lag_scan.cc plan/lags_way.cc plan/scaled.cc plan/selection.cc
    columns/top_bar.cc columns/totals_cache.cc
    sql/bucket_rows.cc sql/plain_cells.cc sql/plain_rows.cc sql/scan_notes.cc
    sql/table_columns.cc sql/table_question.cc
  DEPS dunlin::dialect dunlin::query_types dunlin::results dunlin::series
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

# Only charts, exports and rules take a view for a stream, and name sensors.
dunlin_library(query_views
  SOURCES declared_names.cc views.cc
  DEPS dunlin::query
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
