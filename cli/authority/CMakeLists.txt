dunlin_library(authority COLD
  SOURCES authority_log.cc card_copy.cc device_list.cc enrolment.cc fleet_folder.cc issuer.cc join_tokens.cc
    member_store.cc micro_credentials.cc owned_folder.cc remote_node.cc revocation.cc serve.cc
  DEPS dunlin::broker dunlin::client dunlin::config dunlin::http
  PRIVATE_DEPS OpenSSL::SSL nlohmann_json::nlohmann_json)
