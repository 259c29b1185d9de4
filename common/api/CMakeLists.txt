dunlin_library(api COLD
  SOURCES
    change_streams.cc console.cc correction_endpoints.cc endpoints.cc event_stream.cc fleet_status.cc guard.cc http_api.cc
    influx_query.cc key_value_endpoints.cc metrics.cc node_state.cc problems.cc queries.cc query_pool.cc
    quota_watch.cc plan_endpoints.cc reading_endpoints.cc readings.cc replaced_nodes.cc
    completeness.cc device_list.cc link_endpoints.cc missing_readings.cc result_stream.cc series_endpoint.cc sessions.cc
    posted_body.cc posted_columns.cc refused_writers.cc tokens.cc write_endpoints.cc
  DEPS dunlin::feature dunlin::http dunlin::input_streams dunlin::replication
  PRIVATE_DEPS dunlin::formats dunlin::manage dunlin::security dunlin::query dunlin::table_reading
    dunlin::gunzip dunlin::influxql dunlin_console dunlin_mbedcrypto nlohmann_json::nlohmann_json
    prometheus-cpp::core)
dunlin_hot_sources(posted_body.cc)
# Compiled alone, so that a change of the console takes seconds to build.
set_source_files_properties(console.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
