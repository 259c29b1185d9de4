dunlin_library(api
  SOURCES
    ballast.cc ${PROJECT_SOURCE_DIR}/gateway/console/feature.cc endpoints.cc http_api.cc
    ${PROJECT_SOURCE_DIR}/gateway/users/feature.cc ${PROJECT_SOURCE_DIR}/gateway/users/accounts.cc ${PROJECT_SOURCE_DIR}/gateway/users/common_passwords.cc auth/guard.cc
    ${PROJECT_SOURCE_DIR}/gateway/users/password_queue.cc auth/recent_writers.cc auth/tokens.cc
    ${PROJECT_SOURCE_DIR}/gateway/console/device_list.cc ${PROJECT_SOURCE_DIR}/gateway/manage/fetch_endpoints.cc ${PROJECT_SOURCE_DIR}/gateway/manage/plan_endpoints.cc
    write/influx_buckets.cc ${PROJECT_SOURCE_DIR}/gateway/influxql/feature.cc read/queries.cc
    read/query_pool.cc read/reading_endpoints.cc read/result_stream.cc ${PROJECT_SOURCE_DIR}/gateway/console/series_endpoint.cc
    ${PROJECT_SOURCE_DIR}/gateway/console/event_stream.cc status/fleet_status.cc status/metrics.cc status/node_state.cc
    status/problems.cc status/quota_watch.cc status/readings.cc status/replaced_nodes.cc
    tables/change_streams.cc tables/key_value_endpoints.cc
    ${PROJECT_SOURCE_DIR}/gateway/corrections/endpoints.cc write/import_receipts.cc write/posted_body.cc
    write/posted_columns.cc write/write_endpoints.cc
  DEPS dunlin::completeness dunlin::feature dunlin::http dunlin::input_streams dunlin::replication
  PRIVATE_DEPS dunlin::formats dunlin::fleet dunlin::security dunlin::query dunlin::table_reading
    dunlin::gunzip dunlin::influxql dunlin_console dunlin_mbedcrypto nlohmann_json::nlohmann_json
    dunlin::export dunlin::formula OpenSSL::Crypto prometheus-cpp::core)
# Compiled alone, so that a change of the console takes seconds to build.
set_source_files_properties(${PROJECT_SOURCE_DIR}/gateway/console/feature.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# Turns Openwall's list of common passwords, which is in the public domain, into a string literal.
find_file(DUNLIN_PASSWORD_LIST password.lst PATHS /usr/share/john REQUIRED NO_CMAKE_FIND_ROOT_PATH)
file(STRINGS ${DUNLIN_PASSWORD_LIST} passwords REGEX "^[A-Za-z0-9]+$" LIMIT_COUNT 5000)
list(JOIN passwords "\\n" passwords)
string(TOLOWER "${passwords}" passwords)
file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/generated/gateway/users/password.lst.inc
  CONTENT "\"\\n${passwords}\"\n")
