dunlin_library(api COLD
  SOURCES change_streams.cc endpoints.cc enrolment.cc guard.cc http_api.cc key_value_endpoints.cc queries.cc readings.cc snapshot.cc
  DEPS dunlin::http dunlin::metrics dunlin::replication
  PRIVATE_DEPS dunlin::security dunlin::query dunlin::table_reading dunlin_httplib nlohmann_json::nlohmann_json)
