dunlin_library(image COLD
  SOURCES agent_settings.cc block_device.cc boot_slot.cc build.cc command.cc compress.cc cpio.cc disk.cc emulator.cc files.cc inspect.cc manifest.cc modules.cc
    packages.cc profile.cc recipe.cc release_files.cc stage.cc wifi.cc write.cc
  DEPS dunlin::config dunlin::daemon dunlin::inputs dunlin::security dunlin::updater
  PRIVATE_DEPS OpenSSL::Crypto nlohmann_json::nlohmann_json)
