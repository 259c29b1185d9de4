// type = "host": measures the machine itself. Unavailable metrics are stored as missing values.
// docs/reference/configuration.md describes the keys.
#include <sys/statvfs.h>

#include <algorithm>
#include <optional>
#include <sstream>

#include "common/base/os/files.h"
#include "common/base/text/utf8.h"
#include "common/core/log/limits.h"
#include "common/formats/field_spec.h"
#include "common/formats/number.h"
#include "common/inputs/hand_over.h"
#include "common/inputs/input.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

using Integer = std::optional<std::int64_t>;

std::vector<std::string> words_of(const std::string& line) {
  std::istringstream in(line);
  std::vector<std::string> out;
  for (std::string word; in >> word;) out.push_back(std::move(word));
  return out;
}

// Reads a file and splits each line into words. Returns no lines if the file is unreadable.
std::vector<std::vector<std::string>> lines_of(const std::string& path) {
  std::vector<std::vector<std::string>> out;
  const Result<std::string> text = read_small_file(path);
  if (!text.ok()) return out;
  std::istringstream in(text.value());
  for (std::string line; std::getline(in, line);) out.push_back(words_of(line));
  return out;
}

std::int64_t number_at(const std::vector<std::string>& words, std::size_t at) {
  return at < words.size() ? parse_integer(words[at]).value_or(0) : 0;
}

void add(Rows& rows, const Integer& value) {
  if (value) {
    rows.add_integer(*value);
  } else {
    rows.add_missing();
  }
}

struct CpuTicks {
  std::int64_t user = 0, system = 0, idle = 0;
};

// Reads "cpu user nice system idle iowait irq softirq steal ..."; user includes guest time.
std::optional<CpuTicks> read_cpu(const std::string& proc) {
  for (const auto& words : lines_of(proc + "/stat")) {
    if (words.empty() || words[0] != "cpu") continue;
    CpuTicks ticks;
    ticks.user = number_at(words, 1) + number_at(words, 2);
    ticks.system =
        number_at(words, 3) + number_at(words, 6) + number_at(words, 7) + number_at(words, 8);
    ticks.idle = number_at(words, 4) + number_at(words, 5);
    return ticks;
  }
  return std::nullopt;
}

void add_loads(Rows& rows, const std::string& proc) {
  const auto lines = lines_of(proc + "/loadavg");
  for (std::size_t i = 0; i < 3; ++i) {
    std::optional<DecimalNumber> load;
    if (!lines.empty() && i < lines[0].size()) load = parse_decimal(lines[0][i]);
    add(rows, load ? to_mantissa(*load, 2) : Integer());
  }
}

void add_memory(Rows& rows, const std::string& proc) {
  Integer total, available;
  for (const auto& words : lines_of(proc + "/meminfo")) {
    if (words.empty()) continue;
    if (words[0] == "MemTotal:") total = number_at(words, 1) * 1024;
    if (words[0] == "MemAvailable:") available = number_at(words, 1) * 1024;
  }
  add(rows, total);
  add(rows, available);
  add(rows, total && available ? Integer(*total - *available) : Integer());
}

// The bytes that a network interface has received and sent, or that a disk has read and written.
struct Traffic {
  std::string name;
  std::int64_t in = 0, out = 0;
};

void add_sums(Rows& rows, const std::vector<Traffic>& parts) {
  Integer in, out;
  for (const Traffic& part : parts) {
    in = in.value_or(0) + part.in;
    out = out.value_or(0) + part.out;
  }
  add(rows, in);
  add(rows, out);
}

// Reads "  eth0: rx_bytes packets errs drop fifo frame compressed multicast tx_bytes ..."
std::vector<Traffic> read_interfaces(const std::string& proc) {
  std::vector<Traffic> interfaces;
  const Result<std::string> text = read_small_file(proc + "/net/dev");
  std::istringstream in(text.ok() ? text.value() : "");
  for (std::string line; std::getline(in, line);) {
    const std::size_t colon = line.find(':');
    if (colon == std::string::npos) continue;
    const auto name = words_of(line.substr(0, colon));
    const auto counters = words_of(line.substr(colon + 1));
    if (name.empty() || name[0] == "lo" || counters.size() < 9) continue;
    interfaces.push_back({name[0], number_at(counters, 0), number_at(counters, 8)});
  }
  return interfaces;
}

bool all_digits(std::string_view text) {
  return !text.empty() && text.find_first_not_of("0123456789") == std::string_view::npos;
}

// Recognises sda1 as a partition of sda, and nvme0n1p2 of nvme0n1.
bool is_partition_of(std::string_view name, std::string_view disk) {
  if (name.size() <= disk.size() || !name.starts_with(disk)) return false;
  std::string_view rest = name.substr(disk.size());
  if (rest.starts_with('p')) rest.remove_prefix(1);
  return all_digits(rest);
}

// Returns whether a block device is virtual, such as loop or RAID. Including such devices would
// count the same I/O twice.
bool is_virtual(std::string_view name) {
  constexpr std::string_view kPrefixes[] = {"loop", "ram", "zram", "dm-", "md"};
  return std::any_of(std::begin(kPrefixes), std::end(kPrefixes),
                     [&](std::string_view prefix) { return name.starts_with(prefix); });
}

// Reads "8 0 sda reads merged sectors_read ms writes merged sectors_written ..."; a sector is 512
// bytes.
std::vector<Traffic> read_disks(const std::string& proc) {
  const auto lines = lines_of(proc + "/diskstats");
  std::vector<Traffic> disks;
  for (const auto& words : lines) {
    if (words.size() < 10 || is_virtual(words[2])) continue;
    const bool partition = std::any_of(lines.begin(), lines.end(), [&](const auto& other) {
      return other.size() > 2 && is_partition_of(words[2], other[2]);
    });
    if (partition) continue;
    disks.push_back({words[2], number_at(words, 5) * 512, number_at(words, 9) * 512});
  }
  return disks;
}

StreamSchema schema_of(const std::string& stream) {
  const auto percent = [](const char* name) { return Field{name, FieldType::decimal, "%", 2}; };
  const auto load = [](const char* name) { return Field{name, FieldType::decimal, "1", 2}; };
  const auto bytes = [](const char* name) { return Field{name, FieldType::int64, "By", 0}; };
  return {stream,
          {percent("cpu_user"), percent("cpu_system"), percent("cpu_idle"), load("load_1"),
           load("load_5"), load("load_15"), bytes("memory_total"), bytes("memory_available"),
           bytes("memory_used"), bytes("network_rx"), bytes("network_tx"), bytes("disk_read"),
           bytes("disk_write"), bytes("disk_free")}};
}

class HostInput final : public Input {
 public:
  struct Options {
    std::string stream, proc, disk_path;
    std::chrono::microseconds interval;
    std::vector<std::string> tags;
  };
  explicit HostInput(Options options)
      : options_(std::move(options)), schema_(schema_of(options_.stream)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    last_cpu_.reset();
    return run_every(options_.interval, stop, [&]() -> Result<void> {
      const Stamp stamp = sink.now();
      Rows rows(schema_.fields.size());
      rows.begin_row(stamp.time_us);
      sample(sink, rows);
      DUNLIN_TRY(hand_over(sink, schema_, std::move(rows), stamp.provisional, schema_.name));
      for (const std::string& tag : options_.tags) DUNLIN_TRY(store_parts(tag, stamp, sink));
      return {};
    });
  }

 private:
  // Stores one reading for each disk or interface, in a stream such as host_disk.
  Result<void> store_parts(const std::string& tag, const Stamp& stamp, InputSink& sink) {
    const bool disks = tag == "disk";
    const StreamSchema schema{options_.stream + "_" + tag,
                              {{tag, FieldType::tag},
                               {disks ? "read" : "rx", FieldType::int64, "By"},
                               {disks ? "write" : "tx", FieldType::int64, "By"}}};
    Rows rows(schema.fields.size());
    for (const Traffic& part : disks ? disks_ : interfaces_) {
      rows.begin_row(stamp.time_us);
      rows.add_text(fitted_utf8(part.name, kNameBytesMax));
      rows.add_integer(part.in);
      rows.add_integer(part.out);
    }
    return hand_over(sink, schema, std::move(rows), stamp.provisional, schema.name);
  }

  void sample(InputSink& sink, Rows& rows) {
    const SensorWait wait(sink, options_.interval);
    add_cpu(rows);
    add_loads(rows, options_.proc);
    add_memory(rows, options_.proc);
    interfaces_ = read_interfaces(options_.proc);
    add_sums(rows, interfaces_);
    disks_ = read_disks(options_.proc);
    add_sums(rows, disks_);
    struct statvfs disk{};
    const bool known = statvfs(options_.disk_path.c_str(), &disk) == 0;
    add(rows,
        known ? Integer(static_cast<std::int64_t>(disk.f_bavail * disk.f_frsize)) : Integer());
  }

  void add_cpu(Rows& rows) {
    const auto now = read_cpu(options_.proc);
    Integer user, system, idle;
    if (now && last_cpu_) {
      const CpuTicks spent{now->user - last_cpu_->user, now->system - last_cpu_->system,
                           now->idle - last_cpu_->idle};
      const std::int64_t total = spent.user + spent.system + spent.idle;
      // The kernel's idle counter can decrease slightly. Omit the CPU usage in that case.
      if (total > 0 && spent.user >= 0 && spent.system >= 0 && spent.idle >= 0) {
        user = spent.user * 10000 / total;
        system = spent.system * 10000 / total;
        idle = 10000 - *user - *system;
      }
    }
    last_cpu_ = now;
    add(rows, user);
    add(rows, system);
    add(rows, idle);
  }

  Options options_;
  StreamSchema schema_;
  std::optional<CpuTicks> last_cpu_;
  std::vector<Traffic> interfaces_, disks_;  // of the latest sample
};

}  // namespace

Result<std::unique_ptr<Input>> make_host_input(config::Table& table) {
  HostInput::Options options;
  options.stream = stream_key(table, "host");
  options.tags = tags_key(table, {"disk", "interface"});
  options.proc = table.path("proc", "/proc");
  options.disk_path = table.path("disk_path", "/");
  options.interval = interval_key(table, std::chrono::seconds(10));
  return std::unique_ptr<Input>(std::make_unique<HostInput>(std::move(options)));
}

}  // namespace dunlin::inputs
