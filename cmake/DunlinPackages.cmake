# Describes the Debian packages that ./package makes. Each is one component of `cmake --install`.
set(DUNLIN_PACKAGING ${PROJECT_SOURCE_DIR}/packaging)
set(DUNLIN_DATADIR ${CMAKE_INSTALL_DATADIR}/dunlin)

# dunlin_units(COMPONENT UNIT...) fills in the systemd units UNIT.in, and installs them.
function(dunlin_units component)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${DUNLIN_PACKAGING}/sandbox.conf)
  file(READ ${DUNLIN_PACKAGING}/sandbox.conf sandbox)
  foreach(unit ${ARGN})
    configure_file(${unit}.in ${unit} @ONLY)
    install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${unit} DESTINATION lib/systemd/system COMPONENT ${component})
  endforeach()
endfunction()

# dunlin_package(COMPONENT NAME DESCRIPTION [SERVICE...]) declares a package. Its scripts restart the
# services after an upgrade, and stop them before a removal.
function(dunlin_package component name description)
  string(TOUPPER CPACK_DEBIAN_${component} prefix)
  set(CPACK_COMPONENTS_ALL ${CPACK_COMPONENTS_ALL} ${component} PARENT_SCOPE)
  set(${prefix}_PACKAGE_NAME ${name} PARENT_SCOPE)
  set(${prefix}_DESCRIPTION ${description} PARENT_SCOPE)
  install(FILES ${PROJECT_SOURCE_DIR}/LICENSE DESTINATION share/doc/${name} RENAME copyright
    COMPONENT ${component})
  list(JOIN ARGN " " services)
  if(services)
    foreach(script postinst prerm postrm)
      configure_file(${DUNLIN_PACKAGING}/${script} debian/${name}/${script} @ONLY)
      list(APPEND scripts ${PROJECT_BINARY_DIR}/debian/${name}/${script})
    endforeach()
    set(${prefix}_PACKAGE_CONTROL_EXTRA ${scripts} PARENT_SCOPE)
  endif()
endfunction()

dunlin_package(cli dunlin "The command line shows, queries and manages a fleet." dunlin-broker dunlin-authority)
dunlin_package(agent dunlin-agent "The agent stores a device's readings and replicates them." dunlin-agent)
dunlin_package(gateway dunlin-gateway "The gateway stores the readings of one machine or of a whole fleet." dunlin-gateway)
dunlin_package(library libdunlin-dev "The shared library and its headers embed a node in a C++ program.")
set(CPACK_DEBIAN_CLI_PACKAGE_DEPENDS "passwd, procps")  # groupadd, and kill for the units
set(CPACK_DEBIAN_CLI_PACKAGE_SUGGESTS mosquitto)
set(CPACK_DEBIAN_AGENT_PACKAGE_DEPENDS "dunlin (= ${PROJECT_VERSION})")
set(CPACK_DEBIAN_GATEWAY_PACKAGE_DEPENDS "${CPACK_DEBIAN_AGENT_PACKAGE_DEPENDS}, mosquitto")
set(CPACK_DEBIAN_LIBRARY_PACKAGE_SECTION libdevel)

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_CONTACT "The Dunlin maintainers")
set(CPACK_STRIP_FILES ON)
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION database)
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS "ca-certificates, tzdata")
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
if(CMAKE_CROSSCOMPILING)
  # ./package tells dpkg-shlibdeps about the architecture, and about the sysroot's database.
  cmake_path(GET CMAKE_SYSROOT FILENAME CPACK_DEBIAN_PACKAGE_ARCHITECTURE)
  set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS_PRIVATE_DIRS
    ${CMAKE_SYSROOT}/lib/${CMAKE_LIBRARY_ARCHITECTURE} ${CMAKE_SYSROOT}/usr/lib/${CMAKE_LIBRARY_ARCHITECTURE})
endif()
include(CPack)
