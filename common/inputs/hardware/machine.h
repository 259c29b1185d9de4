#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin::inputs {

// A place where a sensor can be connected.
struct Connector {
  std::string value;  // what the configuration says: a port's path, a probe's id or a bus's number
  std::string label;  // for people, such as "FTDI FT232R USB UART"
};

// What a person wants to know about a machine on which they cannot log in.
struct Machine {
  std::vector<std::string> addresses;  // such as "eth0 192.168.1.20/24"; without loopback
  std::string system;                  // such as "Debian 12 (bookworm), Linux 6.1.0, aarch64"
  std::string board;                   // such as "Raspberry Pi 4 Model B"; may be empty
  Duration uptime{};
  std::vector<Connector> serial_ports, w1_probes, i2c_buses;
};

// Describes this machine, and leaves out what it cannot find. Opens no device. Each list has at
// most 32 items. `root` goes before /dev, /etc, /proc and /sys. Any thread may call it.
Machine describe_machine(const std::string& root = "");

// Returns whether a path has the form of a serial port's name. It does not look at this machine.
bool is_serial_port_name(std::string_view path);
// Succeeds if `path` is any name of a port in Machine::serial_ports, which never has the console.
// Otherwise returns `not_found`, with a text that lists these ports.
Result<void> check_port_offered(const std::string& path, const std::string& root = "");

}  // namespace dunlin::inputs
