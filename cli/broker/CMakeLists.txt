dunlin_library(broker COLD
  SOURCES broker.cc
  DEPS dunlin::fleet dunlin::daemon dunlin::security)

add_library(dunlin-mosquitto MODULE mosquitto_plugin.cc ${PROJECT_SOURCE_DIR}/common/node/transport/topic_filter.cc)
target_link_libraries(dunlin-mosquitto PRIVATE dunlin_options)
set_target_properties(dunlin-mosquitto PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib/dunlin)
install(TARGETS dunlin-mosquitto LIBRARY DESTINATION lib/dunlin COMPONENT cli)
