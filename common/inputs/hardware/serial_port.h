#pragma once

#include <string>

#include "common/base/config/table.h"
#include "common/base/os/stop_event.h"
#include "dunlin/result.h"

namespace dunlin::inputs {

// A serial line, as configured by the keys `port`, `baud` and `mode`.
// docs/reference/configuration.md describes the keys.
struct SerialPort {
  std::string path;
  int baud = 9600;
  int data_bits = 8;
  char parity = 'N';
  int stop_bits = 1;
  bool remote = false;  // a setting has named the port, so it must be one that the device offers

  // Reads the settings from a TOML table. Reports invalid ones through table.add_error().
  static SerialPort from(config::Table& table);

  bool operator==(const SerialPort& other) const {
    return path == other.path && baud == other.baud && data_bits == other.data_bits &&
           parity == other.parity && stop_bits == other.stop_bits;
  }

  // Opens and locks the device, and leaves its settings alone. Returns `exists` if another reader
  // has it, because each of the two would get only a part of the bytes. Returns `not_found`
  // if a `remote` port is not on offer (machine.h).
  Result<FileDescriptor> claim() const;
  // Like claim(), but also sets the line up for non-blocking reads and discards old input.
  Result<FileDescriptor> open() const;
};

}  // namespace dunlin::inputs
