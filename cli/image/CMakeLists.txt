dunlin_library(image
  SOURCES boot_slot.cc build.cc command.cc disk.cc emulator.cc files.cc inspect.cc manifest.cc
    packages.cc profile.cc stage.cc
  DEPS dunlin::card dunlin::config dunlin::daemon dunlin::inputs dunlin::security dunlin::updater
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
