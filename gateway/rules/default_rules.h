#pragma once

#include <condition_variable>
#include <thread>

#include "gateway/feature.h"
#include "gateway/manage/controller.h"

namespace dunlin::gateway {

// Adds an ordinary rule for smoke, gas, a water leak or a low battery when such a field first has a
// recent value (docs/reference/rules.md, "Default rules"). It has one thread.
class DefaultRules {
 public:
  // `context` must outlive this object.
  explicit DefaultRules(Context& context);

 private:
  void run(const std::stop_token& stop);
  // Returns whether a field has yet to get its rule.
  Result<bool> add_due();

  Context& context_;
  TableWait table_wait_{true};
  std::mutex mutex_;
  std::condition_variable_any wake_;
  bool has_news_ = true;  // readings have arrived; guarded by mutex_
  std::jthread thread_;
};

}  // namespace dunlin::gateway
