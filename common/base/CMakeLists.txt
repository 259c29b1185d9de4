dunlin_library(base CORE
  SOURCES
    background_thread.cc bytes.cc child_program.cc file_descriptor.cc files.cc host_port.cc ids.cc
    interfaces.cc local_user.cc networks.cc node_clock.cc private_paths.cc problem.cc request_budget.cc
    result.cc rows.cc sha256.cc stop_event.cc text.cc time_parser.cc time_text.cc time_zone.cc units.cc
    utf8.cc wall_clock.cc
  PRIVATE_DEPS dunlin_cctz OpenSSL::Crypto)
# Compiled alone, because it must set _TIME_BITS before the first system header.
set_source_files_properties(wall_clock.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON SKIP_PRECOMPILE_HEADERS ON)

if(NOT DUNLIN_REVISION)
  execute_process(COMMAND git -C ${PROJECT_SOURCE_DIR} rev-parse --short=12 HEAD
    OUTPUT_VARIABLE DUNLIN_REVISION OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
if(NOT DUNLIN_REVISION)
  set(DUNLIN_REVISION "unknown")
endif()
configure_file(version.cc.in version.cc)
target_sources(dunlin_base PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/version.cc)
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/version.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
# Compiled alone, so that only the programs that read times load cctz.
set_source_files_properties(time_parser.cc time_text.cc time_zone.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
