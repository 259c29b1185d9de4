# The types of [[input]]. Each has a folder of this name in drivers/ (CONTRIBUTING.md, "Add an input").
set(types
  csv
  exec
  file
  gpio
  host
  http
  http_poller
  hwmon
  iio
  line_protocol
  modbus
  model
  mqtt
  serial
  socket
  stdin
  thermal
  w1
)
list(TRANSFORM types PREPEND drivers/)
dunlin_drivers(INPUT drivers ${types})

# Embeds the files of presets/.
file(GLOB preset_files CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/common/inputs/presets/*.toml)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${preset_files})
set(presets)
foreach(path ${preset_files})
  get_filename_component(name ${path} NAME_WE)
  file(READ ${path} toml)
  string(APPEND presets "{\"${name}\", R\"toml(${toml})toml\"},\n")
endforeach()
file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/generated/common/inputs/presets.inc
  CONTENT "@presets@" @ONLY)

set(public dunlin::ingest dunlin::daemon dunlin::expression dunlin::fleet Threads::Threads)
set(private dunlin::http dunlin::update dunlin_re2 OpenSSL::SSL nlohmann_json::nlohmann_json)

# The sources that each reading passes through are optimised for speed, and these others for size.
add_library(dunlin_input_drivers OBJECT
  schedule.cc waiter.cc
  hardware/attach.cc hardware/chips.cc hardware/machine.cc hardware/sensors.cc hardware/serial_port.cc
  hardware/sysfs.cc
  settings/logins.cc settings/presets.cc settings/registry.cc settings/settings_check.cc
  sources/file_sources.cc sources/senders.cc
  trial/answers.cc trial/reading_text.cc trial/trial.cc
  ${drivers})
target_link_libraries(dunlin_input_drivers PRIVATE dunlin_options ${public} ${private})
dunlin_use_precompiled(features dunlin_input_drivers)
dunlin_small(input_drivers)

dunlin_library(inputs
  SOURCES
    hand_over.cc intake.cc
    cleaning/cleaned_input.cc cleaning/deadband.cc cleaning/field_map.cc cleaning/name_pattern.cc
    cleaning/reading_filter.cc cleaning/recent_messages.cc cleaning/steps.cc cleaning/unit_conversion.cc
    sampling/backlogs.cc sampling/database_gate.cc sampling/delivered_inputs.cc sampling/forecasts.cc
    sampling/repeats.cc sampling/sampler.cc sampling/silent_series.cc
    sources/series_owners.cc sources/token_writes.cc
    $<TARGET_OBJECTS:dunlin_input_drivers>
  DEPS ${public}
  PRIVATE_DEPS ${private})
