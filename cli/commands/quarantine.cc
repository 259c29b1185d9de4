#include <algorithm>
#include <cstdio>
#include <memory>
#include <nlohmann/json.hpp>

#include "cli/commands/node_command.h"
#include "common/base/data_files.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/print_sql.h"
#include "common/query/output/format_table.h"
#include "common/storage/logs/quarantine.h"
#include "common/storage/logs/schema.h"

namespace dunlin::cli {

namespace {

using storage::Connection;
using storage::Quarantine;

struct QuarantineOptions {
  std::string data_dir;
  std::vector<std::int64_t> ids;
  bool all = false;
  bool json = false;
};

// Opens a node's database, which a running agent or gateway may be using at the same time.
Result<Connection> open(const QuarantineOptions& args) {
  const std::string path = log_file_in(args.data_dir);
  DUNLIN_ASSIGN(Connection db, Connection::open(path, SQLITE_OPEN_READWRITE));
  sqlite3_busy_timeout(db.raw(), 10'000);
  DUNLIN_TRY(storage::check_schema(db, path));
  return db;
}

// Lists the segments that the node refused, and the entries that it set aside because a log had two
// conflicting histories.
Result<int> list(const QuarantineOptions& args) {
  DUNLIN_ASSIGN(Connection db, open(args));
  DUNLIN_ASSIGN(const std::vector<Quarantine::Item> items, Quarantine(db).list());
  nlohmann::json out = nlohmann::json::array();
  if (!args.json)
    std::printf("%-6s %-20s %-32s %-14s %5s %7s  %s\n", "id", "last", "peer", "reason", "times",
                "bytes", "detail");
  for (const Quarantine::Item& item : items) {
    if (args.json) {
      out.push_back({{"id", item.id},
                     {"peer", item.peer.to_string()},
                     {"reason", item.reason},
                     {"detail", item.detail},
                     {"at_us", item.at},
                     {"times", item.times},
                     {"bytes", item.bytes},
                     {"released", item.released}});
      continue;
    }
    const std::string id = item.id == 0 ? "-" : std::to_string(item.id);
    std::printf("%-6s %-20s %-32s %-14s %5llu %7llu  %s%s\n", id.c_str(),
                item.at == 0 ? "-" : utc_second_text(item.at).c_str(),
                item.peer.to_string().c_str(), query::printable(item.reason).c_str(),
                static_cast<unsigned long long>(item.times),
                static_cast<unsigned long long>(item.bytes), query::printable(item.detail).c_str(),
                item.released ? " (released)" : "");
  }
  if (args.json)
    daemon::print_line(out.dump(2, ' ', false, nlohmann::json::error_handler_t::replace));
  return kOk;
}

Result<int> change(const QuarantineOptions& args, Result<bool> (Quarantine::*what)(std::int64_t),
                   const char* done) {
  DUNLIN_ASSIGN(Connection db, open(args));
  Quarantine quarantine(db);
  std::vector<std::int64_t> ids = args.ids;
  if (args.all) {
    DUNLIN_ASSIGN(const std::vector<Quarantine::Item> items, quarantine.list());
    for (const Quarantine::Item& item : items) {
      if (item.id != 0) ids.push_back(item.id);
    }
  } else if (ids.empty()) {
    return {Errc::invalid_argument, "name the segments by their ids, or use --all"};
  }
  for (const std::int64_t id : ids) {
    DUNLIN_ASSIGN(const bool changed, (quarantine.*what)(id));
    if (!changed)
      return {Errc::not_found, "the quarantine has no segment with the id " + std::to_string(id)};
  }
  std::printf("%zu %s\n", ids.size(), done);
  return kOk;
}

Result<int> release(const QuarantineOptions& args) {
  return change(args, &Quarantine::release, "released; the gateway will check them again");
}
Result<int> discard(const QuarantineOptions& args) {
  return change(args, &Quarantine::discard, "deleted");
}

}  // namespace

void add_quarantine_commands(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<QuarantineOptions>();
  CLI::App* group =
      noun(app, "node")
          .add_subcommand("quarantine", "Manage segments that the gateway on this machine refused")
          ->require_subcommand(1);
  const auto add = [&](const char* name, const char* what,
                       Result<int> (*run)(const QuarantineOptions&)) {
    const auto on_node = [args, run](const NodeArguments& arguments) {
      args->data_dir = arguments.node.data_dir;
      return run(*args);
    };
    return NodeCommand(*group, chosen, name, what, on_node, Needs::files).app;
  };
  add("list", "List the segments with their senders and reasons", list)
      ->add_flag("--json", args->json, "Print JSON");
  for (CLI::App* command :
       {add("release",
            "Let the gateway check segments again; invalid ones return to the quarantine", release),
        add("discard", "Delete segments", discard)}) {
    command->add_option("id", args->ids, "Ids from `dunlin node quarantine list`");
    command->add_flag("--all", args->all, "All segments");
  }
}

}  // namespace dunlin::cli
