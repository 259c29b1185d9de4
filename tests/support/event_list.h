#pragma once

#include <algorithm>
#include <mutex>
#include <vector>

#include "common/base/shared_tables.h"
#include "tests/support/eventually.h"

namespace dunlin::test {

// Collects table events during its lifetime.
class EventList {
 public:
  explicit EventList(SharedTables& tables) : tables_(tables) {
    (void)tables.on_event([this](const Event& event) {
      const std::lock_guard lock(mutex_);
      events_.push_back(event);
    });
  }
  ~EventList() { (void)tables_.on_event({}); }

  // Waits for an event whose detail contains `detail`.
  bool gets(Event::Kind kind, const std::string& subject, const std::string& detail = {}) {
    return after_replication([&] {
      const std::lock_guard lock(mutex_);
      return std::ranges::any_of(events_, [&](const Event& e) {
        return e.kind == kind && e.subject == subject && e.detail.find(detail) != std::string::npos;
      });
    });
  }

 private:
  SharedTables& tables_;
  std::mutex mutex_;
  std::vector<Event> events_;
};

}  // namespace dunlin::test
