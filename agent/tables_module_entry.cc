// The entry point of dunlin-agent-tables.so; modules.cc calls it.
#include "common/daemon/node_config.h"
#include "common/tables/service/table_service.h"

extern "C" __attribute__((visibility("default"))) void dunlin_start_tables(
    dunlin::node::ChangeLog& log, const dunlin::daemon::NodeConfig& config,
    dunlin::Result<std::unique_ptr<dunlin::SharedTables>>& result) {
  result = std::unique_ptr<dunlin::SharedTables>(
      dunlin::tables::TableService::start(log, config.database.data_dir));
}
