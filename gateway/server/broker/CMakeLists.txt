dunlin_library(broker
  SOURCES broker.cc
  DEPS dunlin::fleet dunlin::daemon dunlin::security)

add_library(dunlin-mosquitto MODULE access_list.cc mosquitto_plugin.cc)
target_link_libraries(dunlin-mosquitto PRIVATE OpenSSL::SSL)
target_include_directories(dunlin-mosquitto PRIVATE ${PROJECT_SOURCE_DIR})
# Each delivery passes the plugin, and OpenSSL calls it until the broker ends.
target_compile_options(dunlin-mosquitto PRIVATE -O2)
target_link_options(dunlin-mosquitto PRIVATE -Wl,-z,nodelete)
if(NOT DUNLIN_SANITIZE AND NOT DUNLIN_FUZZ)  # mosquitto lacks their runtime
  target_link_libraries(dunlin-mosquitto PRIVATE dunlin_options)
endif()
set_target_properties(dunlin-mosquitto PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib/dunlin)
install(TARGETS dunlin-mosquitto LIBRARY DESTINATION lib/dunlin COMPONENT cli)
