add_subdirectory(host)
add_subdirectory(broker)
add_subdirectory(authority)
add_subdirectory(setup)
