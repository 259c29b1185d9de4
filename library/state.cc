// Opens and closes handles, and keeps the library out of its host's way.
#include "library/state.h"

#include <csignal>
#include <filesystem>
#include <set>

#include "common/base/telemetry/log.h"
#include "common/storage/sandbox/heap_watch.h"
#include "common/tables/service/event_thread.h"

namespace dunlin {

namespace {

// close() waits for the threads that run callbacks, so a callback must not call it.
thread_local bool in_callback = false;

// Threads inherit the mask of their creator. So those that begin during this object's life never
// take a signal that is meant for the host.
class SignalsBlocked {
 public:
  SignalsBlocked() {
    sigset_t all;
    sigfillset(&all);
    for (const int fault : {SIGSEGV, SIGBUS, SIGFPE, SIGILL}) sigdelset(&all, fault);
    pthread_sigmask(SIG_BLOCK, &all, &before_);
  }
  ~SignalsBlocked() { pthread_sigmask(SIG_SETMASK, &before_, nullptr); }

 private:
  sigset_t before_{};
};

// The open handles of this process. The object is never destroyed, because exit() uses it.
struct OpenHandles {
  std::mutex mutex;
  std::set<std::shared_ptr<Database::State>> all;
  std::atomic<pid_t> process = 0;  // the one that has opened a handle first
  std::atomic<bool> has_log_callback = false;
};
OpenHandles& open_handles() {
  static OpenHandles* const handles = new OpenHandles;
  return *handles;
}

void close_all_handles() {
  OpenHandles& handles = open_handles();
  if (handles.process != ::getpid()) return;
  std::unique_lock lock(handles.mutex);
  const auto all = handles.all;
  lock.unlock();
  for (const auto& each : all) {
    // A callback that calls exit() cannot wait for its own thread, but can still store readings.
    if (!in_callback) {
      (void)each->close();
    } else if (const auto use = Database::State::use(each); use.ok()) {
      (void)each->backend->flush();
    }
  }
}

Error forked() {
  return {Errc::closed,
          "a child of fork() cannot use Dunlin once its parent has; start a new program instead, "
          "in Python with the start method \"spawn\""};
}

}  // namespace

void set_log_callback(std::function<void(LogLevel, std::string_view)> callback, LogLevel least) {
  const pid_t process = open_handles().process;
  if (process != 0 && process != ::getpid()) return;  // the parent may have held the log's lock
  open_handles().has_log_callback = callback != nullptr;
  telemetry::set_level(callback ? static_cast<telemetry::Level>(least) : telemetry::Level::warn);
  if (!callback) return telemetry::set_callback({});
  telemetry::set_callback([callback](telemetry::Level level, std::string_view line) {
    const bool outer = std::exchange(in_callback, true);
    callback(static_cast<LogLevel>(level), line);
    in_callback = outer;
  });
}

Result<std::shared_ptr<Database::State>> Database::State::open(const Start& start) {
  OpenHandles& handles = open_handles();
  // A child has none of our threads, but the locks and the state of SQLite that they had.
  pid_t first = 0;
  if (!handles.process.compare_exchange_strong(first, ::getpid()) && first != ::getpid())
    return forked();
  const SignalsBlocked blocked;
  if (!handles.has_log_callback) telemetry::set_level(telemetry::Level::warn);
  storage::HeapWatch::enable();
  const auto state = std::make_shared<State>();
  DUNLIN_ASSIGN(state->backend, start(std::bind_front(&State::push, state.get())));
  // exit() runs its handlers in reverse order, and a node needs OpenSSL while it stops. Its start
  // has made OpenSSL register its own handler. A connected handle has not, and needs none.
  static std::once_flag after_a_node, after_a_client;
  std::call_once(state->backend->logs() != nullptr ? after_a_node : after_a_client,
                 [] { std::atexit(close_all_handles); });
  const std::lock_guard lock(handles.mutex);
  handles.all.insert(state);
  return state;
}

Result<void> Database::State::close() {
  if (owner != ::getpid()) return {};  // the list of open handles keeps the parent's objects alive
  if (in_callback) return {Errc::invalid_argument, "a callback cannot close a database"};
  {
    const std::lock_guard lock(mutex);
    closing = true;
  }
  changed.notify_all();
  (void)on_event({});
  const std::lock_guard no_calls(in_use);
  if (backend == nullptr) return {};
  for (const auto& [thread, open] : transactions)
    (void)backend->tables().transact({SharedTables::Step::Kind::roll_back, open.id});
  const Result<void> flushed = backend->flush();
  backend.reset();
  std::error_code ignored;
  if (!temporary_folder.empty()) std::filesystem::remove_all(temporary_folder, ignored);
  const std::lock_guard lock(open_handles().mutex);
  std::erase_if(open_handles().all, [this](const auto& each) { return each.get() == this; });
  return flushed;
}

Result<Database::State::Use> Database::State::use(const std::shared_ptr<State>& state) {
  if (state == nullptr) return closed();
  if (state->owner != ::getpid()) return forked();
  if (state->closing) return closed();
  Use use(state->in_use);
  if (state->backend == nullptr) return closed();
  return use;
}

Instant Database::State::deadline_after(Timeout timeout) {
  constexpr Timeout kCentury = std::chrono::hours(24 * 36500);
  return steady_now() + std::clamp(timeout, Timeout(), kCentury);
}

bool Database::State::wait(Instant deadline, Duration pause, std::optional<std::uint64_t> seen) {
  std::unique_lock lock(mutex);
  if (steady_now() >= deadline) return false;
  changed.wait_for(lock, std::min<Duration>(pause, deadline - steady_now()),
                   [&] { return closing || seen.value_or(events_seen) != events_seen; });
  return !closing;
}

void Database::State::push(const Event& event) {
  constexpr std::size_t kEventsMax = 4096;
  const std::lock_guard lock(mutex);
  if (events.size() < kEventsMax) {
    events.push_back(event);
  } else {
    events.back() = tables::events_dropped();
  }
  events_seen += 1;
  if (event.kind == Event::Kind::caught_up) caught_up = true;
  changed.notify_all();
}

std::optional<Event> Database::State::next_event(Instant deadline, const std::stop_token& stop) {
  std::unique_lock lock(mutex);
  changed.wait_for(lock, stop, deadline - steady_now(),
                   [this] { return closing || !events.empty(); });
  if (events.empty() || closing || stop.stop_requested()) return std::nullopt;
  Event event = std::move(events.front());
  events.pop_front();
  return event;
}

Result<void> Database::State::on_event(OnEvent callback) {
  if (in_callback) return {Errc::invalid_argument, "a callback cannot replace a callback"};
  const std::lock_guard lock(listener_mutex);
  listener = {};
  if (!callback || closing) return {};
  const SignalsBlocked blocked;
  listener = std::jthread([this, callback](const std::stop_token& stop) {
    in_callback = true;
    while (const std::optional<Event> event = next_event(deadline_after(Timeout::max()), stop))
      callback(*event);
  });
  return {};
}

}  // namespace dunlin
