dunlin_library(authority
  SOURCES authority_log.cc card_copy.cc device_list.cc enrolment.cc fleet_folder.cc further_server.cc
    issuer.cc join_tokens.cc local_server.cc member_store.cc micro_credentials.cc owned_folder.cc revocation.cc serve.cc
  DEPS dunlin::broker dunlin::remote_node dunlin::config dunlin::http
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
