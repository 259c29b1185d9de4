# Only tests use the library for microcontrollers in this build.
set(DUNLIN_MICRO_LIBRARIES dunlin_options dunlin_mbedcrypto)
add_subdirectory(micro)
target_compile_options(dunlin_micro PRIVATE -O2)

add_subdirectory(updater)
dunlin_library(agent
  SOURCES
    agent.cc agent_config.cc modules.cc
    manage/commands.cc manage/device.cc manage/diagnosis.cc manage/reconciler.cc manage/settings.cc
    manage/input_reports.cc manage/link_orders.cc rules/outputs.cc rules/rules.cc
    manage/questions.cc manage/schema_reports.cc manage/updates.cc
  DEPS dunlin::appender dunlin::feature dunlin::inputs dunlin::fleet dunlin::rule_engine dunlin::daemon dunlin::update
  PRIVATE_DEPS ${CMAKE_DL_LIBS})
dunlin_program(dunlin-agent
  SOURCES main.cc
  DEPS dunlin::agent dunlin_metered_heap)

# The agent loads these modules when its configuration has [http] listen, or [tables].
add_library(dunlin-agent-http MODULE http_module_entry.cc)
target_link_libraries(dunlin-agent-http PRIVATE dunlin::api)
add_library(dunlin-agent-tables MODULE tables_module_entry.cc)
target_link_libraries(dunlin-agent-tables PRIVATE dunlin::shared_tables)
foreach(module dunlin-agent-http dunlin-agent-tables)
  target_sources(${module} PRIVATE module_entry.cc)
  target_link_libraries(${module} PRIVATE dunlin_options dunlin::telemetry)
  target_link_options(${module} PRIVATE -Wl,--exclude-libs,ALL)
  set_target_properties(${module} PROPERTIES PREFIX "" CXX_VISIBILITY_PRESET hidden
    LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib/dunlin)
  add_dependencies(dunlin-agent ${module})
endforeach()

install(TARGETS dunlin-agent RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT agent)
install(TARGETS dunlin-agent-http dunlin-agent-tables LIBRARY DESTINATION lib/dunlin COMPONENT agent)
add_subdirectory(packaging)
