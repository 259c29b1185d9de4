// The symbols that every module of the agent exports; modules.cc uses them.
#include "common/base/request_budget.h"
#include "common/base/telemetry/log.h"
#include "common/base/version.h"
#include "common/base/wall_clock.h"

extern "C" __attribute__((visibility("default")))
const char* const dunlin_build[] = {dunlin::kVersion, dunlin::kRevision};

extern "C" __attribute__((visibility("default"))) void dunlin_configure_log(
    dunlin::telemetry::Level level, dunlin::telemetry::Format format) {
  dunlin::telemetry::set_level(level);
  dunlin::telemetry::set_format(format);
}

extern "C" __attribute__((visibility("default"))) void dunlin_use_budgets(
    dunlin::RequestBudget::Shared* of_program) {
  dunlin::RequestBudget::use(of_program);
}

extern "C" __attribute__((visibility("default"))) void dunlin_use_clock(
    dunlin::UtcMicros (*of_program)()) {
  dunlin::replace_utc_clock(of_program);
}
