#include "agent/stream_types.h"

#include <algorithm>
#include <cstdio>

#include "common/daemon/program.h"
#include "common/formats/field_spec.h"

namespace dunlin::agent {

namespace {

Result<void> declare(const DatabaseOptions& options, const std::vector<std::string>& arguments) {
  if (arguments.size() != 3) {
    return {Errc::invalid_argument, "name STREAM FIELD TYPE, such as air t decimal(1):Cel"};
  }
  DUNLIN_ASSIGN(const FieldSpec spec, parse_field_spec(arguments[1] + ":" + arguments[2]));
  const auto type = [&] {
    return daemon::describe_field(options.data_dir, arguments[0], arguments[1]);
  };
  DUNLIN_ASSIGN(const std::string before, type());
  DUNLIN_ASSIGN(const std::unique_ptr<Database> database, open_offline(options));
  // Change the field's type by appending an empty batch with the new schema.
  DUNLIN_TRY(database->append({arguments[0], {spec.field}}, Rows(1)));
  DUNLIN_TRY(database->flush(std::chrono::seconds(10)));
  database->close();
  DUNLIN_ASSIGN(const std::string after, type());
  if (after != before || after.starts_with(arguments[2])) return {};
  return {Errc::invalid_argument, arguments[1] + " stays " + before + ": " + arguments[2] +
                                      " would narrow the type or replace the unit"};
}

}  // namespace

Result<std::unique_ptr<Database>> open_offline(DatabaseOptions options) {
  options.broker_url.clear();
  Result<std::unique_ptr<Database>> database = Database::open(std::move(options));
  if (database.ok() || database.error().code != Errc::exists) return database;
  return Error{Errc::exists, "the agent is running and uses the database; stop it first"};
}

int stream_types(const daemon::NodeConfig& config, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) {
    if (const Result<void> declared = declare(config.database, arguments); !declared.ok()) {
      std::fprintf(stderr, "%s\n", declared.error().context.c_str());
      return 1;
    }
  }
  const Result<std::string> streams = daemon::describe_streams(config.database.data_dir);
  if (!streams.ok()) {
    std::fprintf(stderr, "%s\n", streams.error().context.c_str());
    return 1;
  }
  std::fputs(streams->c_str(), stdout);
  return 0;
}

}  // namespace dunlin::agent
