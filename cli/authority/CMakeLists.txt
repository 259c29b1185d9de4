dunlin_library(authority COLD
  SOURCES authority_log.cc device_list.cc enrolment.cc fleet_folder.cc issuer.cc member_store.cc trust.cc
  DEPS dunlin::broker dunlin::config dunlin::http
  PRIVATE_DEPS dunlin_httplib OpenSSL::Crypto nlohmann_json::nlohmann_json)
