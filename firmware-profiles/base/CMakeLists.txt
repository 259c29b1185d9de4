# Only firmware has this program. It keeps the agent running on systems without systemd.
dunlin_program(dunlin-supervisor SOURCES supervisor.cc)

# The component `firmware` holds what a device needs.
install(TARGETS dunlin dunlin-agent dunlin-agent-http dunlin-agent-tables dunlin-supervisor dunlin-updater
  RUNTIME DESTINATION bin COMPONENT firmware EXCLUDE_FROM_ALL
  LIBRARY DESTINATION lib/dunlin COMPONENT firmware EXCLUDE_FROM_ALL)

# Licences and versions of libraries that are built into the device's programs.
install(FILES ${PROJECT_SOURCE_DIR}/LICENSE DESTINATION share/doc/dunlin RENAME copyright
  COMPONENT firmware EXCLUDE_FROM_ALL)
foreach(package libcli11-dev libjs-dygraphs libmbedtls-dev nlohmann-json3-dev)
  set(about ${CMAKE_SYSROOT}/usr/share/doc/${package})
  install(FILES ${about}/copyright ${about}/changelog.Debian.gz DESTINATION share/doc/${package}
    COMPONENT firmware EXCLUDE_FROM_ALL)
endforeach()
