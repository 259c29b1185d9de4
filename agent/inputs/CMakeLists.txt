# The types of [[input]]. Each has a folder of this name (CONTRIBUTING.md, "Add an input").
dunlin_drivers(INPUT drivers
  csv
  exec
  gpio
  host
  hwmon
  iio
  line_protocol
  modbus
  model
  mqtt
  serial
  stdin
  thermal
  w1
)

dunlin_library(inputs COLD
  SOURCES
    line_intake.cc line_stream.cc registry.cc schedule.cc sensors.cc serial_port.cc
    streams.cc sysfs.cc ${drivers}
  DEPS dunlin::formats dunlin::daemon Threads::Threads
  PRIVATE_DEPS dunlin_modbus)
