// Builds dunlin-agent.so. module.cc loads it.
#include "agent/module_entry.h"

#include "agent/http/endpoints.h"
#include "common/base/version.h"
#include "common/tables/service/table_service.h"

namespace dunlin::agent {

namespace {

void configure_log(telemetry::Level level, telemetry::Format format) {
  telemetry::set_level(level);
  telemetry::set_format(format);
}

Result<std::unique_ptr<SharedTables>> start_tables(node::ChangeLog& log,
                                                   const daemon::NodeConfig& config) {
  return std::unique_ptr<SharedTables>(tables::TableService::start(log, config.database.data_dir));
}

}  // namespace

extern "C" __attribute__((visibility("default")))
const Module dunlin_module{.version = kVersion,
                           .revision = kRevision,
                           .configure_log = configure_log,
                           .use_budgets = RequestBudget::use,
                           .use_clock = replace_utc_clock,
                           .start_http_api = start_http_api,
                           .open_sensor_port = http::open_sensor_port,
                           .start_tables = start_tables};

}  // namespace dunlin::agent
