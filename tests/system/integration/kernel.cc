// A library to preload, which decides what the kernel says about a boot. libfaketime does the rest.
//
// TEST_KERNEL names a folder. Its file `boot_id` replaces the kernel's, and NTP keeps the clock
// while the file `ntp` exists. TEST_UPTIME_OFFSET is added to the uptime, in seconds. With
// TEST_KILL_ON_ADJTIMEX, a filter of system calls kills the process that asks about NTP. The folder
// `rtc` replaces /sys/class/rtc, and the file `clock_sources` the kernel's list of these. The file
// `pll_offset` has the microseconds that a daemon like BusyBox's ntpd has handed to the kernel.
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <unistd.h>

#include <cstdarg>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <fstream>
#include <iterator>
#include <string>
#include <string_view>

namespace {

template <typename Function>
Function* next(const char* name) {
  return reinterpret_cast<Function*>(::dlsym(RTLD_NEXT, name));
}

std::string file(const char* name) {
  return std::string(std::getenv("TEST_KERNEL")) + "/" + name;
}

[[gnu::constructor]] void install_filter() {
  if (std::getenv("TEST_KILL_ON_ADJTIMEX") == nullptr) return;
  sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
                         BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_adjtimex, 1, 0),
                         BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clock_adjtime, 0, 1),
                         BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
                         BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
  const sock_fprog program{std::size(rules), rules};
  if (::prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) != 0 ||
      ::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) != 0)
    std::abort();
}

}  // namespace

extern "C" int adjtimex(timex* state) {
  if (::syscall(SYS_adjtimex, state) < 0) return -1;
  const bool ntp = ::access(file("ntp").c_str(), F_OK) == 0;
  // Without a server, the kernel says what it does just after ntpd has started.
  state->maxerror = 50'000;
  state->esterror = ntp ? 1000 : 16;
  state->offset = 0;
  if (std::ifstream(file("pll_offset")) >> state->offset) {
    state->status = STA_PLL | STA_UNSYNC;
    state->maxerror = state->esterror = 16'000'000;
  }
  return ntp ? TIME_OK : TIME_ERROR;
}

extern "C" int clock_gettime(clockid_t clock, timespec* time) {
  static const auto real = next<int(clockid_t, timespec*)>("clock_gettime");
  const int result = real(clock, time);
  if (clock == CLOCK_BOOTTIME) time->tv_sec += std::atol(std::getenv("TEST_UPTIME_OFFSET"));
  return result;
}

extern "C" int open(const char* path, int flags, ...) {
  va_list more;
  va_start(more, flags);
  const mode_t mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(more, mode_t) : 0;
  va_end(more);
  constexpr std::string_view kClocks = "/sys/class/rtc/";
  if (std::string_view(path).starts_with(kClocks))
    return ::openat(AT_FDCWD, (file("rtc/") + (path + kClocks.size())).c_str(), flags, mode);
  if (std::string_view(path).ends_with("/clocksource0/available_clocksource"))
    return ::openat(AT_FDCWD, file("clock_sources").c_str(), flags, mode);
  const bool is_boot_id = std::strcmp(path, "/proc/sys/kernel/random/boot_id") == 0;
  return ::openat(AT_FDCWD, is_boot_id ? file("boot_id").c_str() : path, flags, mode);
}
