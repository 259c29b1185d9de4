# The gateway's features, in the order in which they start. Each has a folder of this name
# (CONTRIBUTING.md, "Add an endpoint").
set(features
  retention
  history
  consensus
  manage
  labels
  formulas
  rules
  corrections
  series
  influxql
  segment_import
  sinks
  timeline
  backup
  enrolment
  console
  users
  table_grants
)

# No feature, but what rules, formulas and panels share.
add_subdirectory(renames)

dunlin_library(gateway
  SOURCES feature.cc remote_server.cc
  DEPS dunlin::api dunlin::corrected_rules dunlin::fleet dunlin::inputs dunlin::query_views dunlin::remote_node dunlin::retention dunlin::rule_engine dunlin::daemon dunlin::shared_tables dunlin::update
  PRIVATE_DEPS CURL::libcurl nlohmann_json::nlohmann_json)

# Each folder becomes the library dunlin::gateway_NAME, and may use the features before it.
dunlin_drivers(FEATURE all_sources ${features})
set(started dunlin::gateway)
foreach(name ${features})
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${name}/CMakeLists.txt)
    add_subdirectory(${name})
  else()
    file(GLOB sources ${name}/*.cc)
    dunlin_library(gateway_${name}
      SOURCES ${sources}
      DEPS ${started}
      PRIVATE_DEPS CURL::libcurl dunlin_mbedcrypto nlohmann_json::nlohmann_json)
  endif()
  list(APPEND started dunlin::gateway_${name})
endforeach()

dunlin_program(dunlin-gateway SOURCES main.cc DEPS ${started} dunlin::inputs dunlin_metered_heap)
install(TARGETS dunlin-gateway RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT gateway)
add_subdirectory(packaging)

# The rest of a server. Only the program `dunlin` links it, so no gateway has the authority's code.
add_subdirectory(server)
