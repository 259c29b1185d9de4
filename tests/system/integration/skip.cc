// A library to preload, with which a test lets time pass at once for all its programs.
//
// TEST_SKIPPED names a file of eight bytes: the seconds that are added to each clock. Unlike with
// libfaketime, timers expire, too: a wait for a condition or a file looks at the clock often.
//
// Many loops rest for a multiple of the time that their work took. So a program sees a skip only
// when all threads that have left a timed wait are waiting again, or else after two seconds.
#include <dlfcn.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdint>
#include <cstdlib>
#include <ctime>
#include <utility>

namespace {

constexpr int kWaitMillisMax = 100;
constexpr std::int64_t kNanosInSecond = 1'000'000'000;

template <typename Function>
Function* next(const char* name) {
  return reinterpret_cast<Function*>(::dlsym(RTLD_NEXT, name));
}

std::int64_t wanted_seconds() {
  static const auto* const seconds = [] {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): the first look at a clock precedes all threads
    const char* const path = std::getenv("TEST_SKIPPED");
    const int file = path != nullptr ? ::open(path, O_RDONLY) : -1;
    void* const memory = ::mmap(nullptr, sizeof(std::int64_t), PROT_READ, MAP_SHARED, file, 0);
    if (memory == MAP_FAILED) std::abort();
    ::close(file);
    return static_cast<const volatile std::int64_t*>(memory);
  }();
  return *seconds;
}

timespec real_now(clockid_t clock) {
  static const auto real = next<int(clockid_t, timespec*)>("clock_gettime");
  timespec now{};
  real(clock, &now);
  return now;
}

struct alignas(8) State {
  std::int32_t skipped, busy_threads;
};
std::atomic<State> state;
std::atomic<time_t> up_to_date_at;

std::int64_t skipped() {
  const auto wanted = static_cast<std::int32_t>(wanted_seconds());
  const time_t now = real_now(CLOCK_MONOTONIC).tv_sec;
  State seen = state;
  while (seen.skipped < wanted) {
    if (seen.busy_threads > 0 && now <= up_to_date_at + 2) return seen.skipped;
    if (state.compare_exchange_weak(seen, {wanted, seen.busy_threads})) seen.skipped = wanted;
  }
  up_to_date_at = now;
  return seen.skipped;
}

thread_local class Busy {
 public:
  ~Busy() { set(false); }
  void set(bool busy) {
    const int change = int{busy} - int{std::exchange(busy_, busy)};
    State seen = state;
    while (!state.compare_exchange_weak(seen, {seen.skipped, seen.busy_threads + change})) {
    }
  }

 private:
  bool busy_ = false;
} this_thread;

int real_wait(pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock,
              const timespec& end) {
  static const auto real = next<int(pthread_cond_t*, pthread_mutex_t*, clockid_t, const timespec*)>(
      "pthread_cond_clockwait");
  return real(condition, mutex, clock, &end);
}

}  // namespace

extern "C" int clock_gettime(clockid_t clock, timespec* time) {
  *time = real_now(clock);
  if (clock >= 0 && clock != CLOCK_PROCESS_CPUTIME_ID && clock != CLOCK_THREAD_CPUTIME_ID)
    time->tv_sec += skipped();
  return 0;
}

extern "C" int gettimeofday(timeval* time, void*) {
  const timespec now = real_now(CLOCK_REALTIME);
  *time = {now.tv_sec + skipped(), now.tv_nsec / 1000};
  return 0;
}

extern "C" time_t time(time_t* result) {
  const time_t now = real_now(CLOCK_REALTIME).tv_sec + skipped();
  if (result != nullptr) *result = now;
  return now;
}

extern "C" int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex,
                                      clockid_t clock, const timespec* end) {
  this_thread.set(false);
  const timespec now = real_now(clock);
  const std::int64_t seconds =
      std::clamp<std::int64_t>(end->tv_sec - skipped() - now.tv_sec, -1, 2);
  const std::int64_t left = seconds * kNanosInSecond + end->tv_nsec - now.tv_nsec;
  const std::int64_t wait = std::clamp<std::int64_t>(left, 0, kWaitMillisMax * 1'000'000L);
  const timespec until{now.tv_sec + (now.tv_nsec + wait) / kNanosInSecond,
                       (now.tv_nsec + wait) % kNanosInSecond};
  const int result = real_wait(condition, mutex, clock, until);
  skipped();
  this_thread.set(true);
  return result == ETIMEDOUT && wait < left ? 0 : result;
}

extern "C" int pthread_cond_timedwait(pthread_cond_t* condition, pthread_mutex_t* mutex,
                                      const timespec* end) {
  return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, end);
}

extern "C" int pthread_cond_wait(pthread_cond_t* condition, pthread_mutex_t* mutex) {
  this_thread.set(false);
  real_wait(condition, mutex, CLOCK_MONOTONIC, {real_now(CLOCK_MONOTONIC).tv_sec + 3600, 0});
  return 0;
}

extern "C" int poll(pollfd* files, nfds_t count, int millis) {
  static const auto real = next<int(pollfd*, nfds_t, int)>("poll");
  this_thread.set(false);
  const std::int64_t before = skipped();
  for (; millis > kWaitMillisMax; millis -= kWaitMillisMax) {
    if (const int ready = real(files, count, kWaitMillisMax)) return ready;
    if ((skipped() - before) * 1000 >= millis) return 0;
  }
  return real(files, count, millis);
}
