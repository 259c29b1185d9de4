// Charges the allocations of C++ and SQLite to the running request (base/request_budget.h). Only
// the daemons link this file, because a library must leave its host's allocator alone.
#include <sqlite3.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <fstream>
#include <new>

#include "common/base/check.h"
#include "common/base/request_budget.h"

namespace dunlin::storage {

namespace {

// Returns the machine's memory, or the lowest limit of this process's control groups.
std::uint64_t machine_memory() {
  std::uint64_t bytes = static_cast<std::uint64_t>(::sysconf(_SC_PHYS_PAGES)) *
                        static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
  std::ifstream groups("/proc/self/cgroup");
  for (std::string line; std::getline(groups, line);) {
    const bool unified = line.starts_with("0::/");
    if (!unified && line.find(":memory:/") == line.npos) continue;
    for (std::string group = line.substr(line.find('/'));; group.erase(group.rfind('/'))) {
      std::ifstream file(unified ? "/sys/fs/cgroup" + group + "/memory.max"
                                 : "/sys/fs/cgroup/memory" + group + "/memory.limit_in_bytes");
      if (std::uint64_t limit = 0; file >> limit) bytes = std::min(bytes, limit);
      if (group.empty()) break;
    }
  }
  return bytes;
}

// SQLite asks for the size of its blocks, so each begins with that size.
void* allocate_for_sqlite(int size) {
  const std::size_t bytes = sizeof(std::int64_t) + static_cast<std::size_t>(size);
  if (!RequestBudget::allows_sql(bytes)) return nullptr;
  auto* const block = static_cast<std::int64_t*>(RequestBudget::allocate(bytes));
  if (block == nullptr) return nullptr;
  *block = size;
  return block + 1;
}

int size_for_sqlite(void* block) {
  return static_cast<int>(static_cast<std::int64_t*>(block)[-1]);
}

void release_for_sqlite(void* block) {
  RequestBudget::released_sql(sizeof(std::int64_t) +
                              static_cast<std::size_t>(size_for_sqlite(block)));
  RequestBudget::release(static_cast<std::int64_t*>(block) - 1);
}

void* resize_for_sqlite(void* block, int size) {
  void* const resized = allocate_for_sqlite(size);
  if (resized == nullptr) return nullptr;
  std::memcpy(resized, block, static_cast<std::size_t>(std::min(size, size_for_sqlite(block))));
  release_for_sqlite(block);
  return resized;
}

// SQLite takes an allocator only before its first use.
[[gnu::constructor]] void meter_heap() {
  sqlite3_mem_methods methods{allocate_for_sqlite,
                              release_for_sqlite,
                              resize_for_sqlite,
                              size_for_sqlite,
                              [](int size) { return (size + 7) & ~7; },
                              [](void*) { return SQLITE_OK; },
                              [](void*) {},
                              nullptr};
  DUNLIN_CHECK(sqlite3_config(SQLITE_CONFIG_MALLOC, &methods) == SQLITE_OK);
  RequestBudget::set_machine_memory(machine_memory());
  // The budgets come on top of the node's own share, so requests cannot take that from its writes.
  constexpr std::int64_t kOwnBytesMax = 256 << 20;
  sqlite3_hard_heap_limit64(kOwnBytesMax + RequestBudget::memory_of_all());
}

}  // namespace

}  // namespace dunlin::storage

// The sanitizers bring their own operators. The other forms of the standard library call these.
#ifndef DUNLIN_SANITIZED
void* operator new(std::size_t bytes) {
  void* const block = dunlin::RequestBudget::allocate(bytes);
  if (block == nullptr) throw std::bad_alloc();
  return block;
}

void operator delete(void* block) noexcept {
  dunlin::RequestBudget::release(block);
}

void operator delete(void* block, std::size_t) noexcept {
  dunlin::RequestBudget::release(block);
}
#endif
