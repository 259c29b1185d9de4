#include <filesystem>

#include "common/node/node.h"
#include "common/table/service/table_service.h"
#include "dunlin/database.h"

namespace dunlin {

Result<std::unique_ptr<SharedTables>> SharedTables::open(Database& database) {
  if (!database.node().keeps_tables())
    return {Errc::invalid_argument, "an agent keeps tables only with DatabaseOptions::tables"};
  std::unique_ptr<SharedTables> tables = table::TableService::start(
      database.node(), std::filesystem::path(database.path()).parent_path());
  // Use an empty write to wait until tables.db exists, so that queries can open it. If rebuilding
  // the file takes too long, return anyway and let it finish in the background.
  const Result<Written> ready = tables->write("");
  if (ready.ok() || ready.error().code == Errc::timeout || ready.error().code == Errc::backpressure)
    return tables;
  return ready.error();
}

}  // namespace dunlin
