#pragma once

#include "agent/module.h"
#include "common/base/request_budget.h"
#include "common/base/telemetry/log_modules.h"
#include "common/base/wall_clock.h"
#include "common/http/sensor_port.h"

namespace dunlin::agent {

// dunlin-agent.so exports one object of this type, as `dunlin_module`.
struct Module {
  // These two must stay first, because the agent reads them from the modules of other versions.
  const char* version;
  const char* revision;

  // The module has its own copies of the logger, the budgets and the clock. The agent calls these
  // functions first, so that the copies follow its own state.
  telemetry::ConfigureModule configure_log;
  decltype(&RequestBudget::use) use_budgets;
  decltype(&replace_utc_clock) use_clock;

  decltype(&load_http_api) start_http_api;
  decltype(&load_sensor_port) open_sensor_port;
  decltype(&load_tables) start_tables;
};

}  // namespace dunlin::agent
