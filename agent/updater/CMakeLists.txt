dunlin_library(updater
  SOURCES boot_files.cc folder_slots.cc image_slots.cc installer.cc package_slots.cc
  DEPS dunlin::patch dunlin::update)
dunlin_program(dunlin-updater SOURCES main.cc DEPS dunlin::updater dunlin::daemon)
install(TARGETS dunlin-updater COMPONENT agent)
