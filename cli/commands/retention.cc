// The command retention (docs/guides/operate.md, "Choose how long readings stay").
#include <cstdio>

#include "cli/commands/scope.h"
#include "common/base/text/text.h"
#include "common/daemon/print_sql.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

struct RetentionOptions {
  std::string database, raw, hourly = "forever";
  bool strict = false, yes = false;
};

Result<int> list_retention(const NodeArguments& args) {
  DUNLIN_ASSIGN(const SqlResult rules, ask_gateway(args, "/v1/retention"));
  if (rules.rows.empty() && args.format == "text") {
    std::puts("There are no rules, so no reading expires by age.");
    return kOk;
  }
  DUNLIN_TRY(daemon::print_result(rules, args.format));
  return kOk;
}

Result<std::int64_t> sum_of_column(const SqlResult& table, std::string_view name) {
  DUNLIN_ASSIGN(const NamedColumn column, column_of(table, name));
  std::int64_t sum = 0;
  for (const SqlValues& row : table.rows) {
    DUNLIN_ASSIGN(const std::int64_t number, column.integer(row));
    sum += number;
  }
  return sum;
}

Result<void> print_retention_preview(const nlohmann::json& preview, const std::string& format) {
  if (format == "json") {
    daemon::print_line(preview.dump());
    return {};
  }
  DUNLIN_ASSIGN(const SqlResult table, rows_in(preview));
  DUNLIN_ASSIGN(const std::int64_t readings, sum_of_column(table, "old_readings"));
  DUNLIN_ASSIGN(const std::int64_t bytes, sum_of_column(table, "old_bytes"));
  DUNLIN_ASSIGN(const std::int64_t freed, sum_of_column(table, "freed_bytes"));
  if (!table.rows.empty()) DUNLIN_TRY(daemon::print_result(table, format));
  if (bytes > 0 || readings > 0) {
    daemon::print_line("Older than the rules allow: about " + count_of(readings, "raw reading") +
                       ", whose expiry frees about " +
                       count_of(std::max<std::int64_t>(freed, 0), "byte") +
                       ".\nThey expire once the gateway has also held them that long. Nobody can "
                       "undo that.");
  } else if (!table.rows.empty()) {
    daemon::print_line("The rules free no room now.");
  }
  if (preview.at("warning").is_string())
    daemon::print_line("Warning: " + query::printable(preview.at("warning")));
  return {};
}

Result<int> change_retention(const NodeArguments& args, const RetentionOptions& options,
                             bool removes) {
  const char* const path = removes ? "/v1/retention/remove" : "/v1/retention";
  nlohmann::json body{{"streams", args.stream},
                      {"database", options.database},
                      {"dry_run", args.dry_run || !options.yes}};
  if (!removes)
    body.update({{"raw", options.raw}, {"hourly", options.hourly}, {"strict", options.strict}});
  DUNLIN_ASSIGN(const nlohmann::json preview, call_gateway(args, "POST", path, body));
  DUNLIN_TRY(print_retention_preview(preview, args.format));
  if (args.dry_run) return kOk;
  if (!options.yes) {
    DUNLIN_ASSIGN(const bool agreed, confirms("Change the retention on all gateways?"));
    if (!agreed) return {Errc::closed, "nothing was changed"};
    body["dry_run"] = false;
    DUNLIN_TRY(call_gateway(args, "POST", path, body));
  }
  if (args.format != "json") std::puts(removes ? "The rule is removed." : "The rule is set.");
  return kOk;
}

}  // namespace

void add_retention_commands(CLI::App& app, Command& chosen) {
  CLI::App& group = noun(app, "retention");
  NodeCommand(group, chosen, "list", "List the rules of the fleet, and those of this gateway",
              list_retention)
      .with_format();
  const auto options = std::make_shared<RetentionOptions>();
  const auto add = [&](const char* name, const char* help, bool removes) {
    NodeCommand command(group, chosen, name, help, [options, removes](const NodeArguments& args) {
      return change_retention(args, *options, removes);
    });
    command.with("stream", &NodeArguments::stream, "Name of a stream, or a pattern such as 'volt*'")
        .with_json();
    // An empty value would select everything, and mostly comes from an unset variable.
    command.app
        ->add_option("--database", options->database,
                     "Select only the points of this database or policy, such as home/year")
        ->check([](const std::string& text) {
          return std::string(text.empty() ? "the value is empty" : "");
        });
    command.app->add_flag("--dry-run", command.arguments->dry_run,
                          "Show the effect, and change nothing");
    command.app->add_flag("--yes", options->yes, "Do not ask for confirmation");
    return command.app;
  };
  CLI::App* const set = add(
      "set", "Set how long some streams stay. The command shows the effect and asks first", false);
  set->add_option("--raw", options->raw, "Keep raw readings this long, such as 90d, or forever")
      ->option_text("LENGTH")
      ->required();
  set->add_option("--hourly", options->hourly, "Keep hourly rollups this long (default: forever)")
      ->option_text("LENGTH");
  set->add_flag("--strict", options->strict,
                "Delete old raw readings even where their rollups take more room");
  add("remove", "Remove a rule. The command shows which rules then apply, and asks first", true);
}

}  // namespace dunlin::cli
