// The exported symbols of dunlin-agent-tables.so; modules.cc uses them.
#include "common/base/version.h"
#include "common/daemon/node_config.h"
#include "common/table/service/table_service.h"

extern "C" __attribute__((visibility("default")))
const char* const dunlin_build[] = {dunlin::kVersion, dunlin::kRevision};

extern "C" __attribute__((visibility("default"))) void dunlin_start_tables(
    dunlin::node::ChangeLog& log, const dunlin::daemon::NodeConfig& config,
    dunlin::Result<std::unique_ptr<dunlin::SharedTables>>& result) {
  dunlin::log::set_level(config.log_level);
  dunlin::log::set_format(config.log_format);
  result = std::unique_ptr<dunlin::SharedTables>(
      dunlin::table::TableService::start(log, config.database.data_dir));
}
