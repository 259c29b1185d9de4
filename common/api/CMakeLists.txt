dunlin_library(api COLD
  SOURCES
    change_streams.cc console.cc endpoints.cc enrolment.cc event_stream.cc fleet_status.cc guard.cc
    http_api.cc key_value_endpoints.cc problems.cc queries.cc quota_watch.cc reading_endpoints.cc readings.cc
    replaced_nodes.cc sessions.cc snapshot.cc
  DEPS dunlin::http dunlin::metrics dunlin::replication
  PRIVATE_DEPS dunlin::security dunlin::query dunlin::table_reading dunlin_console dunlin_httplib
    nlohmann_json::nlohmann_json)
# Compiled alone, so that a change of the console takes seconds to build.
set_source_files_properties(console.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
