dunlin_library(inputs COLD
  SOURCES
    child_program.cc csv.cc csv_layout.cc csv_reader.cc exec.cc field_spec.cc gpio.cc gpio_line.cc
    greenhouse.cc host.cc hwmon.cc iio.cc json_lines.cc json_reader.cc last_payloads.cc line_intake.cc line_protocol.cc
    line_socket.cc line_stream.cc line_udp.cc lines.cc modbus.cc modbus_register.cc model.cc mqtt.cc
    number.cc registry.cc schedule.cc senml.cc sensors.cc serial.cc serial_port.cc stdin.cc streams.cc
    sysfs.cc text.cc thermal.cc time_format.cc w1.cc
  DEPS dunlin::base dunlin::daemon Threads::Threads
  PRIVATE_DEPS nlohmann_json::nlohmann_json dunlin_modbus)
