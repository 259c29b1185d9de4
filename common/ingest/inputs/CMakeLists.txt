# The types of [[input]]. Each has a folder of this name (CONTRIBUTING.md, "Add an input").
dunlin_drivers(INPUT drivers
  csv
  exec
  file
  gpio
  host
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

dunlin_library(inputs COLD
  SOURCES
    cleaned_input.cc database_gate.cc deadband.cc intake.cc mixed_fields.cc reading_filter.cc
    recent_messages.cc registry.cc sampler.cc schedule.cc sensors.cc serial_port.cc silent_series.cc
    attach.cc backlogs.cc chips.cc settings_check.cc steps.cc sysfs.cc trial.cc ${drivers}
  DEPS dunlin::input_streams dunlin::daemon dunlin::fleet Threads::Threads
  PRIVATE_DEPS dunlin_modbus)
# The HTTP API uses this part without the drivers.
dunlin_library(input_streams
  SOURCES repeated_hour.cc streams.cc
  DEPS dunlin::formats dunlin::log)
