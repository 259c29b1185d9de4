#include <filesystem>

#include "common/base/telemetry/log.h"
#include "common/node/assessed_reader.h"
#include "common/node/node.h"
#include "common/tables/service/local_server.h"
#include "dunlin/database.h"

namespace dunlin {

Result<std::unique_ptr<SharedTables>> SharedTables::open(Database& database) {
  node::Node& node = node::Node::of(database);
  if (!node.keeps_tables())
    return {Errc::invalid_argument, "an agent keeps tables only with DatabaseOptions::tables"};
  const std::string data_dir = std::filesystem::path(database.path()).parent_path();
  std::unique_ptr<tables::TableService> service = tables::TableService::start(node, data_dir);
  const auto missing =
      std::make_shared<node::MissingReadingsWatch>(node, database.path(), node.role());
  const auto reader = std::make_shared<node::AssessedReader>(
      data_dir, [missing, data_dir] { return node::local_lateness(*missing, data_dir); });
  service->set_query(std::bind_front(&node::AssessedReader::query, reader));
  const Result<void> served = tables::serve_locally(*service, data_dir, missing);
  if (!served.ok()) telemetry::warn("no_command_socket", {{"error", served.error().message()}});
  std::unique_ptr<SharedTables> tables = std::move(service);
  // Use an empty write to wait until tables.db exists, so that queries can open it. If rebuilding
  // the file takes too long, return anyway and let it finish in the background.
  const Result<Written> ready = tables->write("");
  if (ready.ok() || ready.error().code == Errc::timeout || ready.error().code == Errc::backpressure)
    return tables;
  return ready.error();
}

}  // namespace dunlin
