dunlin_library(api
  SOURCES
    ballast.cc endpoints.cc http_api.cc auth/credential_endpoints.cc auth/guard.cc
    auth/recent_writers.cc auth/refused_readers.cc auth/tokens.cc
    read/arrow_answer.cc read/queries.cc read/query_pool.cc
    read/reading_endpoints.cc read/result_stream.cc status/fleet_status.cc status/input_list.cc
    status/metrics.cc status/node_state.cc status/problem_metrics.cc status/problems.cc
    status/quota_watch.cc status/readings.cc status/replaced_nodes.cc status/silence_watch.cc
    tables/change_streams.cc tables/key_value_endpoints.cc
    write/created_databases.cc write/import_receipts.cc write/influx_buckets.cc write/posted_body.cc
    write/posted_columns.cc write/quick_appender.cc write/write_endpoints.cc
  DEPS dunlin::arrow dunlin::feature dunlin::http dunlin::ingest dunlin::replication
  PRIVATE_DEPS dunlin::formats dunlin::fleet dunlin::security dunlin::query dunlin::shared_tables
    dunlin::gunzip dunlin::retention dunlin_mbedcrypto nlohmann_json::nlohmann_json dunlin::export
    OpenSSL::Crypto prometheus-cpp::core)
