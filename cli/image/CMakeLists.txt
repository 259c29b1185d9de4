dunlin_library(image
  SOURCES boot_slot.cc build.cc disk.cc emulator.cc inspect.cc manifest.cc
    packages.cc profile.cc stage.cc
  DEPS dunlin::card dunlin::config dunlin::daemon dunlin::host dunlin::inputs dunlin::security dunlin::updater
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
