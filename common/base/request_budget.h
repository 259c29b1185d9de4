#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "dunlin/result.h"

namespace dunlin {

// The reason of `backpressure` when other requests of the same client use up its share.
inline constexpr const char* kOverShare = "over_share";

// Limits the memory, temporary disk and processor time of one request (docs/reference/http.md,
// "Budgets and shares"). While a thread is in a Scope, the allocator
// (storage/sandbox/metered_heap.cc) and SQLite's temporary files charge the budget by themselves.
//
// A C++ allocation never fails, because an exception could leave shared state half changed. The
// request ends at its next check() instead. Scans, SQL, uploads and streamed answers call it
// already; so must any other loop that expands its input. Thread-safe.
class RequestBudget {
 public:
  struct Options {
    std::string client = {};  // the requests of a client share its limits; "" is the node itself
    bool upload = false;      // uploads have their own memory, which no reader can take
    bool trusted = false;     // an operator has no share and no time limit, only the node's limits
    std::chrono::nanoseconds time_max = std::chrono::seconds(60);  // between two progress() calls
    // Learns what the client has used too much of, such as "the memory for requests".
    std::function<void(const std::string& client, const std::string& thing)> on_excess = {};
    // If there are any, the client may see only the devices with one of these labels.
    std::set<std::string> labels = {};
  };
  explicit RequestBudget(Options options);
  ~RequestBudget();

  const std::string& client() const { return options_.client; }
  const std::set<std::string>& labels() const { return options_.labels; }
  bool has_share() const { return !options_.trusted && !options_.client.empty(); }
  // Reports that the client has used up its share of `thing`, and returns the error for it.
  Error over_share(const std::string& thing) const;
  // Ends the request, because its credential was revoked.
  void revoke() { failure_ = Failure::revoked; }
  // Ends the request, because its snapshot makes the WAL grow too far.
  void end_for_disk() { fail(Failure::disk); }
  bool revoked() const { return failure_ == Failure::revoked; }
  // Returns the error that has ended the request, if any: `too_large`, `storage_full`, `timeout`,
  // `revoked`, or `backpressure` if a retry may help.
  Result<void> state();

  // Charges the calling thread's work to a budget. Scopes nest.
  class Scope {
   public:
    explicit Scope(std::shared_ptr<RequestBudget> budget);  // null charges nobody
    // For foreign input: joins the running request, or else opens a budget. Here SQLite's
    // allocations fail soon after the budget has ended, because SQLite calls no check() while it
    // compiles.
    Scope();
    ~Scope();
    Scope(const Scope&) = delete;
    Scope& operator=(const Scope&) = delete;
    // Ends the request, also an operator's, once SQLite's heap has grown by `bytes` in this scope.
    void limit_sql(std::ptrdiff_t bytes) { sql_room_ = bytes; }

   private:
    friend RequestBudget;
    void add(std::ptrdiff_t bytes);
    void settle();

    const std::shared_ptr<RequestBudget> budget_;
    Scope* const outer_;
    bool foreign_sql_ = false, over_ = false;
    std::ptrdiff_t unsettled_ = 0;  // bytes that the budget's account does not show yet
    std::size_t overdrawn_ = 0;     // bytes that SQLite has got since the budget ended
    unsigned checks_ = 0;
    std::optional<std::ptrdiff_t> sql_room_;  // what is left of limit_sql()
    std::optional<std::chrono::nanoseconds> time_began_;
  };

  // These functions concern the calling thread's budget, and do nothing without one.
  static std::shared_ptr<RequestBudget> running();
  // Ends the request for good if it is over its budget now. Takes nanoseconds.
  static bool exhausted();
  static Result<void> check();    // exhausted(), with the error
  static Result<void> outcome();  // state()
  // Grants the processor time anew, after a part of the answer has left.
  static void progress();

  // malloc() and free() that charge the running request. Any thread may release a block.
  static void* allocate(std::size_t bytes);
  static void release(void* block);
  static bool allows_sql(std::size_t bytes);  // whether SQLite may allocate that much
  static void released_sql(std::size_t bytes);

  // The room of one temporary file. For one thread at a time.
  class File {
   public:
    static constexpr std::int64_t kStepBytes = 256 << 10;
    bool has_room(std::int64_t size) const { return size <= (steps_ + 1) * kStepBytes; }
    // Returns false, and ends the running request, if the file in `folder` may not get this size.
    bool grow(std::int64_t size, const std::string& folder);
    void close();

   private:
    std::uint32_t id_ = 0;
    std::ptrdiff_t steps_ = 0;
    bool in_memory_ = false;
  };
  // Keeps temporary files away from the last `bytes` of the file system of `path`.
  static void keep_free(const std::string& path, std::uint64_t bytes);
  // Returns whether the file system of `path` has `bytes` of room beside those.
  static bool disk_has(const std::string& path, std::uint64_t bytes);

  // Derives the limits from the memory of the machine or container; 0 restores the defaults.
  static void set_machine_memory(std::uint64_t bytes);
  // Returns the limit of all requests together, or 0 before set_machine_memory().
  static std::int64_t memory_of_all();

 private:
  enum class Failure { none, memory, shared_memory, disk, time, revoked };
  Failure memory_failure() const;
  void fail(Failure why);

  const Options options_;
  std::uint32_t id_ = 0;  // 0 without an account
  std::atomic<Failure> failure_ = Failure::none;
  std::atomic<bool> reported_ = false;
};

// Returns the processor time that the calling thread has used.
std::chrono::nanoseconds thread_processor_time();

}  // namespace dunlin
