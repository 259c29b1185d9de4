// The allocator calls much of this file, so that part neither allocates nor locks.
#include "common/base/request_budget.h"

#include <linux/magic.h>
#include <malloc.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <time.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <mutex>
#include <span>
#include <utility>

namespace dunlin {

namespace {

constexpr std::ptrdiff_t kClientBytesMax = 128 << 20, kNodeBytesMax = 1 << 30;
// A thread updates its account in steps of this size, and a smaller request is never refused.
constexpr std::ptrdiff_t kSettledBytes = 256 << 10;
constexpr std::uint32_t kAccounts = 1024;  // more than all servers have connections
constexpr std::uint32_t kBudgetIds = 1U << 30;

// What one request holds. Accounts are static, because a block may outlive its request.
struct BudgetAccount {
  std::atomic<std::uint32_t> id;  // 0 if the account is free; else its index modulo kAccounts
  std::atomic<bool> upload, was_large;
  std::atomic<std::size_t> client;  // a hash
  std::atomic<std::ptrdiff_t> memory, file_steps;
};

thread_local RequestBudget::Scope* budget_scope = nullptr;

// A charged block ends with the id of its budget, mixed with its address. So other blocks need no
// header. A chance match could only make an account too low.
struct [[gnu::packed, gnu::may_alias]] BlockMark {
  std::uint64_t value;
};
std::uint64_t mask_of_block(const void* block) {
  return std::uint64_t{reinterpret_cast<std::uintptr_t>(block)} * 0x9e3779b97f4a7c15;
}
BlockMark* mark_of_block(void* block, std::size_t size) {
  return reinterpret_cast<BlockMark*>(static_cast<char*>(block) + size - sizeof(BlockMark));
}

// The state that all requests of the process share.
struct Budgets {
  std::atomic<std::uint32_t> open, opened, accounts_used;
  std::atomic<std::ptrdiff_t> node_bytes;
  std::mutex disk_mutex;
  dev_t kept_device = 0;
  std::uint64_t kept_bytes = 0;
  std::array<BudgetAccount, kAccounts> accounts;

  BudgetAccount& account(std::uint32_t id) { return accounts[id % kAccounts]; }
  std::span<BudgetAccount> used() { return {accounts.data(), accounts_used.load()}; }
};
constinit Budgets budgets{};

std::shared_ptr<RequestBudget> running_or_new_budget() {
  std::shared_ptr<RequestBudget> budget = RequestBudget::running();
  if (budget != nullptr) return budget;
  return std::make_shared<RequestBudget>(
      RequestBudget::Options{.time_max = std::chrono::nanoseconds::max()});
}

}  // namespace

std::chrono::nanoseconds thread_processor_time() {
  timespec used{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
  return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

void RequestBudget::set_machine_memory(std::uint64_t bytes) {
  budgets.node_bytes =
      static_cast<std::ptrdiff_t>(std::min<std::uint64_t>(bytes / 8 * 3, kNodeBytesMax));
}

std::int64_t RequestBudget::memory_of_all() {
  return std::int64_t{budgets.node_bytes} * 3 / 2;
}

RequestBudget::RequestBudget(Options options) : options_(std::move(options)) {
  const std::uint32_t round = 1 + budgets.opened++ % (kBudgetIds / kAccounts - 1);
  for (std::uint32_t index = 0; index < kAccounts; ++index) {
    BudgetAccount& account = budgets.accounts[index];
    std::uint32_t seen = account.id;
    if (seen != 0 || !account.id.compare_exchange_strong(seen, round * kAccounts + index)) continue;
    id_ = account.id;
    account.memory = account.file_steps = 0;
    account.upload = options_.upload;
    account.client = std::hash<std::string>()(options_.client);
    while (seen <= index && !budgets.accounts_used.compare_exchange_weak(seen, index + 1)) {
    }
    budgets.open += 1;
    return;
  }
  failure_ = Failure::shared_memory;
}

RequestBudget::~RequestBudget() {
  if (id_ == 0) return;
  BudgetAccount& account = budgets.account(id_);
  account.memory = account.file_steps = 0;
  account.id = 0;
  budgets.open -= 1;
}

RequestBudget::Failure RequestBudget::memory_failure() const {
  const BudgetAccount& own = budgets.account(id_);
  if (own.memory < kSettledBytes) return Failure::none;
  std::int64_t of_client = 0, of_all = 0;
  for (const BudgetAccount& each : budgets.used()) {
    if (each.upload != options_.upload) continue;
    of_all += each.memory;
    if (each.client == own.client) of_client += each.memory;
  }
  const std::ptrdiff_t known = budgets.node_bytes, divisor = options_.upload ? 2 : 1;
  const std::ptrdiff_t all_max = (known > 0 ? known : kNodeBytesMax) / divisor;
  const std::ptrdiff_t share =
      options_.trusted ? all_max : std::min(kClientBytesMax / divisor, all_max / 4 * 3);
  if (own.memory > share) return Failure::memory;
  if (of_client > share) return Failure::shared_memory;
  // Several greedy clients together must stop neither a modest one nor the node itself.
  if (options_.client.empty()) return Failure::none;
  return of_all > all_max && of_client > all_max / 16 ? Failure::shared_memory : Failure::none;
}

void RequestBudget::fail(Failure why) {
  Failure none = Failure::none;
  failure_.compare_exchange_strong(none, why);
}

Error RequestBudget::over_share(const std::string& thing) const {
  if (options_.on_excess && has_share()) options_.on_excess(options_.client, thing);
  return {Errc::backpressure, "this client has used up its share of " + thing + "; try again",
          kOverShare};
}

Result<void> RequestBudget::state() {
  const auto excess = [this](const std::string& thing, Errc code) {
    if (!reported_.exchange(true)) (void)over_share("the " + thing + " for requests");
    if (code != Errc::backpressure)
      return Error{code, "the request needs too much " + thing + "; split it into smaller ones"};
    return Error{code, "this client's requests need too much memory together; try again",
                 kOverShare};
  };
  switch (failure_.load()) {
    case Failure::none:
      break;
    case Failure::memory:
      return excess("memory", Errc::too_large);
    case Failure::shared_memory:
      return excess("memory", Errc::backpressure);
    case Failure::disk:
      return excess("temporary disk space", Errc::storage_full);
    case Failure::time:
      return excess("processor time", Errc::timeout);
    case Failure::revoked:
      return {Errc::revoked, "the client's token or certificate was revoked"};
  }
  return {};
}

RequestBudget::Scope::Scope(std::shared_ptr<RequestBudget> budget)
    : budget_(std::move(budget)),
      outer_(std::exchange(budget_scope, budget_ != nullptr ? this : nullptr)) {
  settle();
}

RequestBudget::Scope::Scope() : Scope(running_or_new_budget()) {
  foreign_sql_ = true;
}

RequestBudget::Scope::~Scope() {
  settle();
  budget_scope = outer_;
  // Each thread has its own heap, and would keep as much as its largest request has needed.
  if (budget_ != nullptr && (outer_ == nullptr || outer_->budget_ != budget_) &&
      budgets.account(budget_->id_).was_large.exchange(false))
    ::malloc_trim(0);
}

void RequestBudget::Scope::add(std::ptrdiff_t bytes) {
  unsettled_ += bytes;
  if (unsettled_ >= kSettledBytes || unsettled_ <= -kSettledBytes) settle();
}

void RequestBudget::Scope::settle() {
  if (budget_ == nullptr || budget_->id_ == 0) return;
  constexpr std::ptrdiff_t kLargeBytes = 16 << 20;
  BudgetAccount& account = budgets.account(budget_->id_);
  if ((account.memory += unsettled_) > kLargeBytes && unsettled_ >= kSettledBytes)
    account.was_large = true;
  unsettled_ = 0;
  over_ = budget_->memory_failure() != Failure::none;
}

std::shared_ptr<RequestBudget> RequestBudget::running() {
  const Scope* const scope = budget_scope;
  return scope != nullptr ? scope->budget_ : nullptr;
}

bool RequestBudget::exhausted() {
  constexpr unsigned kChecksPerClock = 1024;  // reading the clock is a system call
  Scope* const scope = budget_scope;
  if (scope == nullptr) return false;
  RequestBudget& budget = *scope->budget_;
  if (std::exchange(scope->over_, false)) budget.fail(budget.memory_failure());
  if (++scope->checks_ % kChecksPerClock == 0 && !budget.options_.trusted) {
    const std::chrono::nanoseconds now = thread_processor_time();
    if (!scope->time_began_) scope->time_began_ = now;
    if (now - *scope->time_began_ > budget.options_.time_max) budget.fail(Failure::time);
  }
  return budget.failure_ != Failure::none;
}

Result<void> RequestBudget::check() {
  return exhausted() ? outcome() : Result<void>();
}

Result<void> RequestBudget::outcome() {
  const Scope* const scope = budget_scope;
  return scope != nullptr ? scope->budget_->state() : Result<void>();
}

void RequestBudget::progress() {
  for (Scope* scope = budget_scope; scope != nullptr; scope = scope->outer_)
    scope->time_began_.reset();
}

void* RequestBudget::allocate(std::size_t bytes) {
  Scope* const scope = budget_scope;
  if (scope == nullptr || bytes > SIZE_MAX / 2) return std::malloc(bytes);
  // With `volatile`, the compiler does not take the requested size for the size of the block.
  void* volatile const block = std::malloc(bytes + sizeof(BlockMark));
  if (block == nullptr) return nullptr;
  const std::size_t size = ::malloc_usable_size(block);
  mark_of_block(block, size)->value = mask_of_block(block) ^ scope->budget_->id_;
  scope->add(static_cast<std::ptrdiff_t>(size));
  return block;
}

void RequestBudget::release(void* block) {
  const bool may_be_charged = budgets.open.load(std::memory_order_relaxed) > 0;
  const std::size_t size = may_be_charged ? ::malloc_usable_size(block) : 0;
  if (size >= sizeof(BlockMark)) {
    volatile BlockMark* const mark = mark_of_block(block, size);
    if (const std::uint64_t id = mark->value ^ mask_of_block(block); id > 0 && id < kBudgetIds) {
      mark->value = 0;
      Scope* const scope = budget_scope;
      BudgetAccount& account = budgets.account(static_cast<std::uint32_t>(id));
      if (scope != nullptr && scope->budget_->id_ == id) {
        scope->add(-static_cast<std::ptrdiff_t>(size));
      } else if (account.id == id) {
        account.memory -= static_cast<std::ptrdiff_t>(size);
      }
    }
  }
  std::free(block);
}

// A running statement usually meets a check() within the overdraft. One failure ends a statement,
// and the next overdraft lets it roll back.
bool RequestBudget::allows_sql(std::size_t bytes) {
  constexpr std::size_t kOverdraftBytes = 2 << 20;
  Scope* const scope = budget_scope;
  if (scope == nullptr || !scope->foreign_sql_) return true;
  if (scope->sql_room_) {
    *scope->sql_room_ -= static_cast<std::ptrdiff_t>(bytes);
    if (*scope->sql_room_ < 0) scope->budget_->fail(Failure::memory);
  }
  if (!exhausted()) return true;
  scope->overdrawn_ += bytes;
  if (scope->overdrawn_ <= kOverdraftBytes) return true;
  scope->overdrawn_ = 0;
  return false;
}

void RequestBudget::released_sql(std::size_t bytes) {
  Scope* const scope = budget_scope;
  if (scope != nullptr && scope->sql_room_) *scope->sql_room_ += static_cast<std::ptrdiff_t>(bytes);
}

void RequestBudget::keep_free(const std::string& path, std::uint64_t bytes) {
  struct stat status{};
  if (::stat(path.c_str(), &status) != 0) return;
  const std::lock_guard lock(budgets.disk_mutex);
  budgets.kept_device = status.st_dev;
  budgets.kept_bytes = bytes;
}

bool RequestBudget::disk_has(const std::string& path, std::uint64_t bytes) {
  struct statfs disk{};
  struct stat status{};
  if (::statfs(path.c_str(), &disk) != 0 || disk.f_blocks == 0 ||
      ::stat(path.c_str(), &status) != 0)
    return true;
  const std::lock_guard lock(budgets.disk_mutex);
  const std::uint64_t kept = status.st_dev == budgets.kept_device ? budgets.kept_bytes : 0;
  return bytes + kept <= disk.f_bavail * static_cast<std::uint64_t>(disk.f_bsize);
}

// A client may hold as much as it leaves to the others, which is half of the room.
bool RequestBudget::File::grow(std::int64_t size, const std::string& folder) {
  Scope* const scope = budget_scope;
  const std::uint32_t id = scope != nullptr ? scope->budget_->id_ : 0;
  if (id != id_) close();
  const auto more = static_cast<std::ptrdiff_t>(size / kStepBytes) - steps_;
  steps_ += more;
  id_ = id;
  if (id == 0) return true;
  BudgetAccount& own = budgets.account(id);
  own.file_steps += more;
  struct statfs disk{};
  in_memory_ = ::statfs(folder.c_str(), &disk) == 0 && disk.f_type == TMPFS_MAGIC;
  if (in_memory_) scope->add(more * std::ptrdiff_t{kStepBytes});
  std::int64_t held = 0;
  for (const BudgetAccount& each : budgets.used()) {
    if (each.client == own.client) held += each.file_steps * kStepBytes;
  }
  if (!disk_has(folder, static_cast<std::uint64_t>(held))) scope->budget_->fail(Failure::disk);
  return !exhausted();
}

void RequestBudget::File::close() {
  if (BudgetAccount& account = budgets.account(id_); id_ != 0 && account.id == id_) {
    account.file_steps -= steps_;
    if (in_memory_) account.memory -= steps_ * std::ptrdiff_t{kStepBytes};
  }
  *this = {};
}

}  // namespace dunlin
