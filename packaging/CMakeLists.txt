# Builds libdunlin.so, the library for other projects (docs/guides/embedding.md). It reuses the objects of
# the static libraries. exports.map hides all but the public API, and the linker drops unused code.
add_library(libdunlin SHARED)
add_library(dunlin::dunlin ALIAS libdunlin)
foreach(part base client node replication shared_tables transport)
  target_sources(libdunlin PRIVATE $<TARGET_OBJECTS:dunlin_${part}>)
endforeach()
target_link_libraries(libdunlin PRIVATE dunlin::client)
set(exports ${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
target_link_options(libdunlin PRIVATE -Wl,--version-script=${exports})
target_compile_features(libdunlin INTERFACE cxx_std_20)
target_include_directories(libdunlin INTERFACE
  $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/common/include> $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
# Before 1.0, each minor release may change the ABI.
set_target_properties(libdunlin PROPERTIES OUTPUT_NAME dunlin EXPORT_NAME dunlin
  VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR}
  LINKER_LANGUAGE CXX LINK_DEPENDS ${exports} LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib)

include(CMakePackageConfigHelpers)
write_basic_package_version_file(dunlinConfigVersion.cmake COMPATIBILITY SameMinorVersion)
file(RELATIVE_PATH headers_from_pc ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_FULL_INCLUDEDIR})
configure_file(dunlin.pc.in dunlin.pc @ONLY)

set(CMAKE_INSTALL_DEFAULT_COMPONENT_NAME library)
install(TARGETS libdunlin EXPORT dunlinConfig)
install(EXPORT dunlinConfig NAMESPACE dunlin:: DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/dunlin)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dunlinConfigVersion.cmake DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/dunlin)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dunlin.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
install(DIRECTORY ../common/include/dunlin TYPE INCLUDE)
install(DIRECTORY ${PROJECT_SOURCE_DIR}/examples/embed DESTINATION ${DUNLIN_DATADIR}/examples)
