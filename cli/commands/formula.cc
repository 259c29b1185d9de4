// The command formula, which saves computed values (docs/guides/computed.md).
#include <cstdio>

#include "cli/commands/scope.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

struct FormulaArguments {
  std::string name, formula, unit;
};

Result<int> add_formula(const NodeArguments& args, const FormulaArguments& given) {
  DUNLIN_ASSIGN(const nlohmann::json answer,
                call_gateway(args, "PUT", "/v1/formulas/" + client::escaped(given.name),
                             {{"formula", given.formula}}));
  if (!given.unit.empty())
    DUNLIN_TRY(call_gateway(args, "POST", "/v1/metadata",
                            {{"stream", given.name}, {"field", "value"}, {"unit", given.unit}}));
  std::printf("Saved. Read it like a stream with the field %s.value.\n", given.name.c_str());
  if (const std::string saved = answer.value("formula", ""); saved != given.formula)
    std::printf("The formula is now: %s\n", query::printable(saved).c_str());
  return kOk;
}

Result<int> remove_formula(const NodeArguments& args, const std::string& name) {
  DUNLIN_ASSIGN(const nlohmann::json answer,
                call_gateway(args, "DELETE", "/v1/formulas/" + client::escaped(name)));
  std::printf("Removed. Its formula was: %s\n",
              query::printable(answer.value("formula", "")).c_str());
  return kOk;
}

Result<int> list_formulas(const NodeArguments& args) {
  DUNLIN_ASSIGN(SqlResult table, ask_gateway(args, "/v1/formulas"));
  if (args.format == "text") {
    if (table.rows.empty()) {
      std::puts("The fleet has no computed values.");
      return kOk;
    }
    DUNLIN_ASSIGN(table, select_columns(table, {"name", "formula", "kind", "problem"}));
  }
  DUNLIN_TRY(print_devices(std::move(table), args.format));
  return kOk;
}

}  // namespace

void add_formula_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<FormulaArguments>();
  CLI::App& formula = noun(app, "formula");
  const NodeCommand add(
      formula, chosen, "add", "Save a computed value, or replace the one with this name",
      [given](const NodeArguments& args) { return add_formula(args, *given); }, Needs::gateway);
  add.app->add_option("name", given->name, "Name of the value, such as house_load")->required();
  add.app->add_option("formula", given->formula, "Such as \"grid.watts + solar.watts\"")
      ->required();
  add.app->add_option("--unit", given->unit, "Unit of the result, such as W");

  const NodeCommand remove(
      formula, chosen, "remove", "Remove a computed value. The readings stay",
      [given](const NodeArguments& args) { return remove_formula(args, given->name); },
      Needs::gateway);
  remove.app->add_option("name", given->name, "Name of the value")->required();

  NodeCommand(formula, chosen, "list", "List the computed values, and what is wrong with them",
              list_formulas, Needs::gateway)
      .with_format();
}

}  // namespace dunlin::cli
