dunlin_library(updater
  SOURCES boot_files.cc folder_slots.cc image_slots.cc installer.cc
  DEPS dunlin::patch dunlin::update)
# Disk images and the archives for any Linux have this program. Debian packages do not.
dunlin_program(dunlin-updater SOURCES main.cc DEPS dunlin::updater dunlin::daemon)
install(TARGETS dunlin-updater COMPONENT agent)
