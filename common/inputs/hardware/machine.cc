#include "common/inputs/hardware/machine.h"

#include <sys/utsname.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "common/base/net/interfaces.h"
#include "common/base/text/text.h"
#include "common/inputs/drivers/w1/w1.h"
#include "common/inputs/hardware/chips.h"
#include "common/inputs/hardware/sysfs.h"
#include "common/inputs/trial/reading_text.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kMachineItemsMax = 32, kLabelBytesMax = 120;

// The kernel's names of serial ports, without their numbers. The systemd units
// (packaging/sensors.conf) and the images (mdev.conf) allow the same ones.
constexpr std::string_view kPortKinds[] = {"ttyUSB", "ttyACM", "ttyAMA", "ttyS",
                                           "ttySC",  "ttyO",   "ttymxc"};

bool is_kernel_port_name(std::string_view name) {
  return std::ranges::any_of(
      kPortKinds, [&](std::string_view kind) { return number_in(name, kind).has_value(); });
}

// Returns the path without links, or "" if it leads nowhere.
std::string real_path(const std::string& path) {
  std::error_code missing;
  return std::filesystem::canonical(path, missing);
}

// Returns what a USB adapter calls itself, or "" for another port.
std::string adapter_of(const std::string& tty) {
  for (const char* const up : {"/device/..", "/device/../.."}) {
    const std::string product = read_label(tty + up + "/product");
    const std::string maker = read_label(tty + up + "/manufacturer");
    if (!product.empty()) return maker.empty() ? product : maker + " " + product;
  }
  return "";
}

std::vector<Connector> serial_ports_of(const std::string& root) {
  const std::string ttys = root + "/sys/class/tty/";
  const std::string consoles = " " + read_label(ttys + "console/active") + " ";
  std::vector<Connector> ports;
  std::set<std::string> seen;
  const auto offer = [&](const std::string& path) {
    const std::string device = real_path(root + path), name = device.substr(device.rfind('/') + 1);
    if (device.empty() || consoles.find(" " + name + " ") != consoles.npos) return;
    if (!seen.insert(device).second || ports.size() >= kMachineItemsMax) return;
    std::string label = adapter_of(ttys + name);
    if (label.empty() && is_kernel_port_name(name)) label = "Serial port " + name;
    if (label.empty()) label = path.substr(path.rfind('/') + 1);
    ports.push_back({path, shown_text(label, kLabelBytesMax)});
  };
  // Each port gets the first of its names. USB adapters may swap their kernel's names at a boot.
  for (const char* const folder : {"/dev/serial/by-id/", "/dev/serial/by-path/"}) {
    for (const std::string& name : names_in(root + folder)) {
      if (is_serial_port_name(folder + name)) offer(folder + name);
    }
  }
  for (const std::string& name : names_in(ttys)) {
    // The kernel reserves names for ports that may exist. Those without hardware have the type 0.
    if (is_kernel_port_name(name) && read_label(ttys + name + "/type") != "0")
      offer("/dev/" + name);
  }
  return ports;
}

std::vector<std::string> network_addresses() {
  std::vector<std::string> all;
  for (const InterfaceAddress& each : interface_addresses()) {
    if (each.is_loopback || each.is_link_local || all.size() >= kMachineItemsMax) continue;
    all.push_back(shown_text(each.interface, kLabelBytesMax) + " " + each.address + "/" +
                  std::to_string(each.prefix_bits));
  }
  return all;
}

std::string system_of(const std::string& root) {
  constexpr std::string_view kKey = "\nPRETTY_NAME=";
  const std::string release = "\n" + read_label(root + "/etc/os-release");
  std::string text;
  if (const std::size_t at = release.find(kKey); at != release.npos) {
    text = release.substr(at + kKey.size());
    text = text.substr(0, text.find('\n')) + ", ";
    std::erase(text, '"');
  }
  utsname kernel{};
  (void)::uname(&kernel);
  return text + kernel.sysname + " " + kernel.release + ", " + kernel.machine;
}

std::string board_of(const std::string& sys) {
  const std::string model = read_label(sys + "/firmware/devicetree/base/model");
  if (!model.empty()) return model.substr(0, model.find('\0'));
  const std::string vendor = read_label(sys + "/class/dmi/id/sys_vendor");
  return (vendor.empty() ? "" : vendor + " ") + read_label(sys + "/class/dmi/id/product_name");
}

}  // namespace

Machine describe_machine(const std::string& root) {
  const std::string sys = root + "/sys", uptime = read_label(root + "/proc/uptime");
  Machine machine;
  machine.addresses = network_addresses();
  machine.system = shown_text(system_of(root), 2 * kLabelBytesMax);
  machine.board = shown_text(board_of(sys), kLabelBytesMax);
  machine.uptime = std::chrono::seconds(
      number_from<std::uint32_t>(uptime.substr(0, uptime.find('.'))).value_or(0));
  machine.serial_ports = serial_ports_of(root);
  for (const std::string& id : names_in(sys + "/bus/w1/devices")) {
    if (is_thermometer(id) && machine.w1_probes.size() < kMachineItemsMax)
      machine.w1_probes.push_back({id, id.starts_with("28-") ? "DS18B20" : "Thermometer"});
  }
  for (const SensorBus& bus : sensor_buses(sys)) {
    if (machine.i2c_buses.size() < kMachineItemsMax)
      machine.i2c_buses.push_back(
          {std::to_string(bus.number),
           bus.adapter.empty() ? "GPIO header" : shown_text(bus.adapter, kLabelBytesMax)});
  }
  return machine;
}

bool is_serial_port_name(std::string_view path) {
  for (const std::string_view folder : {"/dev/serial/by-id/", "/dev/serial/by-path/"}) {
    if (!path.starts_with(folder)) continue;
    const std::string_view name = path.substr(folder.size());
    return !name.empty() && name[0] != '.' && name.find('/') == name.npos &&
           shown_text(name, 255) == name;
  }
  // Raspberry Pi OS links /dev/serial0 to the port of the header.
  return path.starts_with("/dev/") &&
         (is_kernel_port_name(path.substr(5)) || number_in(path, "/dev/serial").has_value());
}

Result<void> check_port_offered(const std::string& path, const std::string& root) {
  const std::string device = real_path(root + path);
  std::string offered;
  for (const Connector& port : serial_ports_of(root)) {
    if (!device.empty() && real_path(root + port.value) == device) return {};
    offered += (offered.empty() ? "" : ", ") + port.value;
  }
  return {Errc::not_found, path + ": this device offers no such serial port; it has " +
                               (offered.empty() ? "none, so plug in the adapter" : offered)};
}

}  // namespace dunlin::inputs
