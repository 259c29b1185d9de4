#pragma once

#include <map>
#include <string>

#include "common/daemon/program.h"

namespace dunlin::inputs {

// The device trees of an image have a node for each pin and SPI chip that a sensor may use. The
// `status` of such a node has two texts: "fail" or "okay", and this prefix with the node's name.
// Linux reads only the first. attach() overwrites its four bytes, which never cross a sector, so a
// power cut leaves a valid tree. The names are like "pin4", "spi" and "bme280@0".
inline constexpr char kTreeSwitch[] = "dunlin:";

// During the test of a chip, this file in the data directory has the settings with that chip.
inline constexpr char kTestedFile[] = "/tested";
// Reads a file with fleet::settings_text(). Returns nothing if that fails. Root may call it.
std::map<std::string, std::string> settings_in_file(const std::string& path);

// The command `attach`, which needs root. Binds the kernel's drivers to the chips that the
// configuration names (chips.h), and switches the nodes of the device trees in `options.boot`.
// Leaves working chips alone. Returns 10 if a device tree has changed, else 1 if it has printed a
// problem, else 0.
//
// `remote` are the settings from a desk, which the agent's user can forge. They can only put known
// chips at these chips' own addresses, on one of sensor_buses() or a bus that the files name.
int attach(const daemon::AttachOptions& options, const std::map<std::string, std::string>& remote,
           const daemon::Program::Print& print);

}  // namespace dunlin::inputs
