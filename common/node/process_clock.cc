#include "common/node/process_clock.h"

#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <mutex>
#include <sstream>

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::node::process_clock {

namespace {

// Returns whether a filter of system calls lets this process ask the kernel about NTP. Some filters
// kill the caller, as systemd's do by default, so a child process tries it.
bool may_call_adjtimex() {
  if (::prctl(PR_GET_SECCOMP) <= 0) return true;
  // Unlike fork(), this runs no handlers and sends no SIGCHLD to a program that embeds us.
  const long child = ::syscall(SYS_clone, 0L, 0L, 0L, 0L, 0L);
  if (child == 0) {
    ::prctl(PR_SET_DUMPABLE, 0L);
    timex state{};
    ::_exit(::adjtimex(&state) < 0 ? 1 : 0);
  }
  int status = -1;
  while (child > 0 && ::waitpid(static_cast<pid_t>(child), &status, __WALL) < 0 && errno == EINTR) {
  }
  return status == 0;
}

bool is_synchronised_by_ntp() {
  static const bool trusted = environment_variable("DUNLIN_TRUST_CLOCK") == "1";
  if (trusted) return true;
  static const bool may_ask = may_call_adjtimex();
  // This is timedatectl's test; some daemons leave the flag STA_UNSYNC set on purpose. But ntpd
  // reports an error of 16 microseconds from its start, before any server has answered.
  constexpr long kErrorMaxUs = 16'000'000, kInitialErrorOfNtpdUs = 16;
  if (timex state{}; may_ask && ::adjtimex(&state) >= 0) {
    // BusyBox's ntpd reports no error. It only hands each measured offset to the kernel, which
    // works it off within some polls. STA_PLL alone proves nothing, because ntpd sets it at once.
    const bool is_steered = (state.status & STA_PLL) != 0 && state.offset != 0;
    return is_steered || (state.maxerror < kErrorMaxUs && state.esterror != kInitialErrorOfNtpdUs);
  }
  return ::access("/run/systemd/timesync/synchronized", F_OK) == 0;
}

// Returns whether KVM, Xen or Hyper-V gives this machine the time of its host. That holds also
// where the kernel prefers another clock source. Other hypervisors emulate a hardware clock.
bool has_hypervisor_clock() {
  const Result<std::string> sources =
      read_small_file("/sys/devices/system/clocksource/clocksource0/available_clocksource");
  std::istringstream names(sources.ok() ? *sources : "");
  for (std::string name; names >> name;) {
    if (name == "kvm-clock" || name == "xen" || name.starts_with("hyperv_clocksource")) return true;
  }
  return false;
}

// Returns whether a hardware clock shows the system's time. A container sees the clocks of its
// host, whose system clock it shares. A hardware clock without a battery restarts in the distant
// past. A hypervisor's clock cannot be read, so it counts unless a readable clock disagrees.
bool hardware_clock_agrees() {
  const auto number_in = [](const std::string& path) -> std::optional<std::int64_t> {
    const Result<std::string> text = read_small_file(path);
    if (!text.ok()) return std::nullopt;
    return number_from<std::int64_t>(text->substr(0, text->find('\n')));
  };
  bool disagrees = false;
  for (const char* const name : {"rtc0", "rtc1"}) {
    const std::string folder = std::string("/sys/class/rtc/") + name;
    // A Raspberry Pi 5 reports its battery, which it usually lacks. Its clock still agrees once NTP
    // or a script has copied the system's time into it.
    constexpr std::int64_t kMicrovoltsMin = 1'000'000;
    if (number_in(folder + "/battery_voltage").value_or(kMicrovoltsMin) < kMicrovoltsMin) continue;
    const std::optional<std::int64_t> seconds = number_in(folder + "/since_epoch");
    if (seconds && *seconds >= kEarliestPlausibleUtc / 1'000'000 &&
        std::abs(*seconds - system_utc() / 1'000'000) <=
            NodeClock::kDriftMax / std::chrono::seconds(1))
      return true;
    disagrees = disagrees || seconds.has_value();
  }
  return !disagrees && has_hypervisor_clock();
}

const char* name_of(ClockSource source) {
  constexpr const char* kNames[] = {"none", "unconfirmed", "gateway", "set", "ntp", "hardware"};
  return kNames[static_cast<std::size_t>(source)];
}

// Ends the saved state of a boot in which no hardware clock has agreed.
constexpr std::string_view kNoHardware = " no-hardware-clock\n";

std::string text_of(const std::string& kernel_id, const NodeClock::State& state, bool hardware) {
  std::ostringstream text;
  text << kernel_id << ' ' << state.first_boot_time << ' ' << state.boot_time << ' '
       << state.offset.count() << ' ' << static_cast<int>(state.source)
       << (hardware ? "\n" : kNoHardware);
  return text.str();
}

// Returns nothing if the text is damaged, or belongs to another boot.
std::optional<NodeClock::State> state_from(const std::string& text, const std::string& kernel_id) {
  std::istringstream in(text);
  std::string id;
  std::int64_t numbers[4]{};
  in >> id;
  for (std::int64_t& number : numbers) {
    if (!(in >> number) || number < -kLatestUtc || number > kLatestUtc) return std::nullopt;
  }
  const auto [first_boot_time, boot_time, offset, source] = numbers;
  if (id != kernel_id || source < 0 || source > static_cast<int>(ClockSource::hardware))
    return std::nullopt;
  return NodeClock::State{first_boot_time, boot_time, Duration(offset),
                          static_cast<ClockSource>(source)};
}

class ProcessClock {
 public:
  // The object outlives the threads that a program leaves behind at its exit.
  static ProcessClock& get() {
    static ProcessClock& clock = *new ProcessClock;
    return clock;
  }

  // Does not log, because the logger calls it.
  Moment read() {
    const std::lock_guard lock(mutex_);
    return clock_.read(read_system());
  }

  Moment now() {
    std::unique_lock lock(mutex_);
    const Moment moment = clock_.read(read_system());
    set_utc_probably_behind(moment.probably_behind);
    const NodeClock::State state = *clock_.state();
    const std::optional<NodeClock::State> before = std::exchange(published_, state);
    if (before == state) return moment;
    replace_utc_clock(state.offset == Duration() ? nullptr : +[] { return get().read().utc; });
    save(state);
    lock.unlock();
    if (before) {
      const Duration moved =
          Duration(state.boot_time - before->boot_time) + state.offset - before->offset;
      telemetry::info("clock_set", {{"source", name_of(state.source)},
                                    {"moved_ms", moved / std::chrono::milliseconds(1)}});
    }
    return moment;
  }

  void tell(const GatewayTime& told) {
    const std::lock_guard lock(mutex_);
    clock_.tell(read_system(), told);
  }

  // Returns whether the node has a clock of its own.
  bool follow(const std::string& data_dir) {
    const std::lock_guard lock(mutex_);
    if (path_.empty()) load(data_dir + "/clock");
    if (!clock_.state()) return false;
    set_utc_probably_behind(NodeClock(clock_).read(read_system()).probably_behind);
    return clock_.state()->offset != Duration();
  }

  void open(const std::string& data_dir) {
    const std::lock_guard lock(mutex_);
    if (path_.empty()) first_of_boot_ = !load(path_ = data_dir + "/clock");
  }

  Boot start(bool gateway, UtcMicros logged) {
    const std::lock_guard lock(mutex_);
    if (std::exchange(first_of_boot_, false)) clock_.go_on_after(read_system(), logged);
    if (gateway) clock_.serve_as_gateway();
    clock_.read(read_system());
    return {kernel_id_,
            kernel_id_ + " " + std::to_string(clock_.state()->first_boot_time / 1'000'000),
            hardware_ && !lacked_hardware_};
  }

 private:
  // Returns whether the file has a state of this boot.
  bool load(const std::string& path) {
    const Result<std::string> id = read_small_file("/proc/sys/kernel/random/boot_id");
    if (id.ok()) kernel_id_ = id->substr(0, id->find('\n'));
    const Result<std::string> text = read_small_file(path);
    const auto saved = state_from(text.ok() ? *text : "", kernel_id_);
    lacked_hardware_ = text.ok() && text->ends_with(kNoHardware);
    if (saved) clock_ = NodeClock(saved);
    published_.reset();
    return saved.has_value();
  }

  SystemClock read_system() {
    // Ask about NTP before reading the clock. Otherwise NTP might confirm a time from before its
    // step.
    if (const Duration uptime = system_uptime(); uptime >= ask_at_) {
      ntp_ = is_synchronised_by_ntp();
      ask_at_ = uptime + std::chrono::seconds(1);
    }
    SystemClock system{.ntp = ntp_, .hardware = hardware_};
    // A thread that pauses between the clocks would see a step.
    do {
      system.uptime = system_uptime();
      system.mono = steady_now();
      system.utc = system_utc();
    } while (system_uptime() - system.uptime > NodeClock::kStepMin / 4);
    return system;
  }

  // The state ends with the boot, so it need not survive a power cut. If it is lost anyway, the
  // next process only has to learn the time again.
  void save(const NodeClock::State& state) const {
    const bool ntp_from_the_start =
        state.source == ClockSource::ntp && state.boot_time == state.first_boot_time;
    if (!path_.empty() && !ntp_from_the_start)
      (void)overwrite_small_file(path_, text_of(kernel_id_, state, hardware_));
  }

  std::mutex mutex_;
  NodeClock clock_;
  std::optional<NodeClock::State> published_;  // as utc_now() and the file have it
  std::string path_, kernel_id_;
  bool first_of_boot_ = false;  // no node has started in this boot
  const bool hardware_ = hardware_clock_agrees();
  // NTP also sets a hardware clock that has no battery. So the verdict of the last boot that began
  // without NTP counts, too.
  bool lacked_hardware_ = false;
  bool ntp_ = false;
  Duration ask_at_{};  // the uptime at which `ntp_` expires
};

}  // namespace

Moment now() {
  return ProcessClock::get().now();
}

void tell(const GatewayTime& told) {
  ProcessClock::get().tell(told);
}

void open(const std::string& data_dir) {
  ProcessClock::get().open(data_dir);
}

Boot start(bool gateway, UtcMicros logged) {
  return ProcessClock::get().start(gateway, logged);
}

void follow(const std::string& data_dir) {
  if (ProcessClock::get().follow(data_dir)) now();
}

}  // namespace dunlin::node::process_clock
