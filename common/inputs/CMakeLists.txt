# The types of [[input]]. Each has a folder of this name (CONTRIBUTING.md, "Add an input").
dunlin_drivers(INPUT drivers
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

dunlin_library(inputs
  SOURCES
    answers.cc attach.cc backlogs.cc chips.cc cleaned_input.cc database_gate.cc deadband.cc
    delivered_inputs.cc field_map.cc intake.cc logins.cc machine.cc mixed_fields.cc name_pattern.cc
    presets.cc reading_filter.cc reading_text.cc recent_messages.cc registry.cc sampler.cc schedule.cc
    sensors.cc serial_port.cc settings_check.cc silent_series.cc steps.cc sysfs.cc trial.cc
    unit_conversion.cc waiter.cc ${drivers}
  DEPS dunlin::input_streams dunlin::daemon dunlin::fleet Threads::Threads
  PRIVATE_DEPS dunlin::http dunlin::update OpenSSL::SSL nlohmann_json::nlohmann_json)
# Each reading passes this part, also one from the HTTP API.
dunlin_library(input_streams
  SOURCES repeated_hour.cc streams.cc
  DEPS dunlin::formats dunlin::log)
