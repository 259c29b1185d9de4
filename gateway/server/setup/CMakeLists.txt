dunlin_library(server
  SOURCES backup.cc backup_credentials.cc backup_files.cc backup_folder.cc offer.cc server.cc
    supervisor.cc
  DEPS dunlin::authority dunlin::host dunlin::retention)

# offer.cc includes the script as a string.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS install.sh)
file(READ install.sh script)
file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/generated/gateway/server/setup/install.sh.inc
  CONTENT "R\"script(@script@)script\"\n" @ONLY)
target_include_directories(dunlin_server PRIVATE ${PROJECT_BINARY_DIR}/generated)
