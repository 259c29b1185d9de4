#pragma once

#include <atomic>

#include "agent/manage/device.h"
#include "common/feature/context.h"

namespace dunlin::agent {

// Reports the schema version of the device's tables once it is above 0, and when it changes.
class SchemaReports final : public Handler {
 public:
  explicit SchemaReports(Device& device) : device_(device) {}

  // Follows the tables of a new context, if it has any. Call it before work(), after each open().
  void attach(feature::Context& context);

  void desire(const fleet::DesiredMessage&) override {}
  Duration work() override;

 private:
  Device& device_;
  SharedTables* tables_ = nullptr;
  std::atomic<bool> changed_ = false;  // the version may differ from `reported_`
  std::int64_t reported_ = 0;
  Instant repeat_at_{};  // retention deletes old reports
};

}  // namespace dunlin::agent
