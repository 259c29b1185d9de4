#include "common/inputs/hardware/attach.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>

#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/fleet/desired_state.h"
#include "common/fleet/update/files.h"
#include "common/inputs/hardware/chips.h"
#include "common/inputs/hardware/sysfs.h"

namespace dunlin::inputs {

namespace {

struct Wiring {
  std::vector<WiredChip> chips;
  std::vector<OneWire> wires;
};

// Ignores mistakes in keys, which `check` reports.
Result<Wiring> read_wiring(const std::string& file,
                           const std::map<std::string, std::string>& remote) {
  constexpr std::size_t kSettingsMax = 1000, kKeyBytesMax = 100;
  config::Document::Source source{file, config::process_environment()};
  for (const auto& [key, value] : remote) {
    if (key.starts_with("input.") && key.size() <= kKeyBytesMax &&
        source.settings.size() < kSettingsMax)
      source.settings.emplace(key, value);
  }
  DUNLIN_ASSIGN(config::Document document, config::Document::load(source));
  Wiring wiring;
  for (config::Table& table : document.root().tables("input")) {
    const std::string type = table.text("type");
    if (type == OneWire::kType) wiring.wires.push_back(OneWire::from(table));
    if (const auto wired = WiredChip::from(type, table)) wiring.chips.push_back(*wired);
  }
  return wiring;
}

Result<void> write_attribute(const std::string& path, const std::string& text) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_TRUNC | O_CLOEXEC));
  if (file.get() < 0 || ::write(file.get(), text.data(), text.size()) != std::ssize(text))
    return os_error(path);
  return {};
}

bool load_module(const std::string& alias) {
  const Result<pid_t> pid = spawn({{"/sbin/modprobe", "-q", alias}, {}});
  int status = 0;
  return pid.ok() && ::waitpid(*pid, &status, 0) == *pid && status == 0;
}

// Lets the driver probe and initialise the chip, which a chip also needs after a loss of power.
Result<void> probe_chip(const WiredChip& wired, const std::string& folder) {
  const std::string kind = wired.chip_select ? "spi" : "i2c", known = chip_type_at(folder);
  const bool loaded = wired.sys != "/sys" || load_module(kind + ":" + wired.type);
  if (known == wired.type) {
    (void)write_attribute(folder + "/driver/unbind", device_at(folder));  // fails without a driver
    DUNLIN_TRY(write_attribute(wired.sys + "/bus/" + kind + "/drivers_probe", device_at(folder)));
  } else if (!wired.chip_select) {
    DUNLIN_ASSIGN(const int bus, wired.find_bus());
    const std::string adapter = wired.sys + "/bus/i2c/devices/i2c-" + std::to_string(bus);
    const std::string address = std::to_string(wired.address);
    // The kernel refuses to delete a device of the device tree.
    const bool vacant =
        known.empty() || (std::ranges::count(chip_types(), known) > 0 &&
                          write_attribute(adapter + "/delete_device", address).ok());
    if (vacant) DUNLIN_TRY(write_attribute(adapter + "/new_device", wired.type + " " + address));
  }
  if (loaded || !device_at(folder + "/driver").empty()) return {};
  return {Errc::not_found, "cannot load the kernel's driver for this chip"};
}

// `taken` has the folders of the chips before this one.
Result<void> attach_chip(const WiredChip& wired, const Wiring& own, std::set<std::string>& taken) {
  DUNLIN_ASSIGN(const std::string folder, wired.folder());
  if (wired.bus && std::ranges::count(own.chips, wired.bus, &WiredChip::bus) == 0 &&
      std::ranges::count(sensor_buses(wired.sys), *wired.bus, &SensorBus::number) == 0)
    return {Errc::untrusted,
            "only a file on the device may name I2C bus " + std::to_string(*wired.bus)};
  if (!taken.insert(folder).second)
    return {Errc::config, "another [[input]] has the same address or chip select"};
  if (wired.measure().ok()) return {};
  DUNLIN_TRY(probe_chip(wired, folder));
  for (const auto& [path, text] : wired.pending_writes()) DUNLIN_TRY(write_attribute(path, text));
  DUNLIN_TRY(wired.measure());
  return {};
}

std::set<std::string> wanted_nodes(const Wiring& wiring, const daemon::Program::Print& complain) {
  std::set<std::string> nodes;
  std::set<int> selects;
  for (const WiredChip& each : wiring.chips) {
    if (!each.chip_select || !selects.insert(*each.chip_select).second) continue;
    nodes.insert("spi");
    nodes.insert(each.type + "@" + std::to_string(*each.chip_select));
  }
  for (const OneWire& wire : wiring.wires) {
    for (const int pin : wire.pins) {
      if (!selects.empty() && pin >= 7 && pin <= 11) {
        complain("ds18b20: SPI needs GPIO 7 to 11, so choose another pin");
      } else {
        nodes.insert("pin" + std::to_string(pin));
      }
    }
  }
  return nodes;
}

// Enables `nodes`, and disables the other switchable ones. Returns whether the file has changed.
Result<bool> switch_nodes(const std::string& path, const std::set<std::string>& nodes) {
  DUNLIN_ASSIGN(std::string tree, read_small_file(path));
  const std::string mark = std::string(1, '\0') + kTreeSwitch;
  FileDescriptor file;
  for (std::size_t at = 4; (at = tree.find(mark, at)) != tree.npos; ++at) {
    const char* const status = nodes.contains(tree.c_str() + at + mark.size()) ? "okay" : "fail";
    if (tree.compare(at - 4, 4, status) == 0) continue;
    std::copy_n(status, 4, &tree[at - 4]);
    if (file.get() < 0) file.reset(::open(path.c_str(), O_WRONLY | O_CLOEXEC));
    if (file.get() < 0 || ::pwrite(file.get(), status, 4, static_cast<off_t>(at - 4)) != 4)
      return os_error(path);
  }
  if (file.get() < 0) return false;
  if (::fsync(file.get()) != 0) return os_error(path);
  // A worn card may ignore writes. That must not cause a reboot at each start.
  (void)::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
  DUNLIN_ASSIGN(const std::string stored, read_small_file(path));
  if (stored != tree) return Error{Errc::io, path + " does not change; the card may be worn out"};
  return true;
}

}  // namespace

std::map<std::string, std::string> settings_in_file(const std::string& path) {
  const Result<Bytes> bytes = update::read_part(path, {.size_max = 1 << 20});
  return bytes.ok() ? fleet::settings_from(as_text(*bytes)) : fleet::Settings();
}

int attach(const daemon::AttachOptions& options, const std::map<std::string, std::string>& remote,
           const daemon::Program::Print& print) {
  constexpr int kProblems = 1, kReboot = 10;
  int code = 0;
  const auto complain = [&](const std::string& line) {
    print(line);
    code = kProblems;
  };
  const auto works = [&](const std::string& subject, const auto& result) {
    if (!result.ok()) complain(subject + ": " + result.error().context);
    return result.ok();
  };
  const Result<Wiring> own = read_wiring(options.config, {});
  if (!works("configuration", own)) return code;
  const std::set<std::string> nodes = wanted_nodes(*own, complain);
  bool changed = false;
  // The card may move to another model, so all trees change.
  for (const std::string& name : names_in(options.boot)) {
    if (!name.ends_with(".dtb")) continue;
    const Result<bool> switched = switch_nodes(options.boot + "/" + name, nodes);
    if (works("device tree", switched) && *switched) changed = true;
  }
  if (changed) return kReboot;

  const Result<Wiring> all = read_wiring(options.config, remote);
  if (!works("configuration", all)) return code;
  std::set<std::string> taken;
  for (const WiredChip& each : all->chips) works(each.type, attach_chip(each, *own, taken));
  for (const OneWire& each : all->wires) works(OneWire::kType, each.check());
  return code;
}

}  // namespace dunlin::inputs
