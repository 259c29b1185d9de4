dunlin_library(authority COLD
  SOURCES authority_log.cc card_copy.cc device_list.cc enrolment.cc fleet_folder.cc gateway_call.cc issuer.cc join_tokens.cc
    member_store.cc micro_credentials.cc owned_folder.cc revocation.cc serve.cc trust.cc
  DEPS dunlin::broker dunlin::config dunlin::http
  PRIVATE_DEPS dunlin_httplib OpenSSL::SSL nlohmann_json::nlohmann_json)
