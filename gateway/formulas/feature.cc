// The endpoints that save, list and remove computed values (docs/reference/http.md, "Computed
// values").
#include "gateway/feature.h"

#include <mutex>
#include <nlohmann/json.hpp>

#include "common/api/precondition.h"
#include "common/api/read/queries.h"
#include "common/api/request_body.h"
#include "common/expression/spelling.h"
#include "common/query/sql/samples_table.h"
#include "gateway/formulas/value.h"
#include "gateway/manage/plan_endpoints.h"

namespace dunlin::gateway {

namespace {

using formulas::refusal;
using nlohmann::json;
using query::ComputedValues;

// Returns whether a value reads the saved one with this name, also through others.
bool reads_value(const series::Snapshot& context, const formulas::Value& value,
                 const std::string& name) {
  return std::ranges::any_of(value.fields, [&](const series::ChosenFields& field) {
    const formulas::Value* const inner = formulas::Value::of(context, field);
    return inner != nullptr && (inner->stream.name == name || reads_value(context, *inner, name));
  });
}

// Returns the formula to save. Days without a zone get `zone`.
Result<std::string> checked(series::Snapshot& context, const std::string& name, std::string text,
                            const std::string& zone) {
  if (context.catalog->tables().contains("stream_" + name))
    return refusal("a stream has the name " + name);
  DUNLIN_ASSIGN(const auto bound, formulas::Value::bind(context, name, text));
  const auto& value = static_cast<const formulas::Value&>(*bound);
  if (reads_value(context, value, name)) return refusal(name + " would read itself");
  DUNLIN_TRY(formulas::check_for_saving(context, value.formula));
  DUNLIN_ASSIGN(const formulas::Plan* const plan, value.plan(context));
  for (std::size_t i = 0; i < plan->members.size(); ++i) {
    if (plan->members[i].empty())
      return refusal("no series of " + value.formula.operands[i].name +
                     " has values and fits its selector");
  }
  query::SeriesRequest periods;
  if (value.zone.empty() && !zone.empty() && periods.set_buckets(plan->period).ok() &&
      periods.bucket > series::kHourMicros)
    return checked(context, name, text + " in " + zone, "");
  return text;
}

std::mutex formula_edits;  // held from the check of a precondition to the write

Result<void> check_expected_formula(const api::Precondition& expected, SharedTables& tables,
                                    const std::string& name) {
  DUNLIN_ASSIGN(const auto present, fleet::find_setting(tables, series::kFormulaScope, name));
  return expected.check(present ? json(*present) : json(), "the computed value " + name);
}

Result<json> put_formula(const Context& context, const fleet::PlanWriter& plan,
                         const http::Request& request) {
  api::Body body(request);
  const std::string name = name_in_path(request);
  std::string text = body.get<std::string>("formula");
  text = expression::with_brief_durations(text, expression::Place::formula).value_or(text);
  const api::Precondition expected(body);
  const auto zone = body.get<std::string>("timezone", local_zone_name());
  body.require(
      name.size() <= 64 && query::has_plain_table(name) && name[0] > '9' &&
          name.find_first_not_of("abcdefghijklmnopqrstuvwxyz_0123456789") == name.npos &&
          sqlite3_keyword_check(name.data(), static_cast<int>(name.size())) == 0,
      "the name has up to 64 small letters, digits and '_', begins with no digit, and is no "
      "word of SQL");
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(context.log_path()));
  DUNLIN_ASSIGN(const query::Table taken,
                reader.query("SELECT type FROM tables.sqlite_schema WHERE name = ?1 UNION ALL"
                             " SELECT type FROM main.sqlite_schema WHERE name = ?1 UNION ALL"
                             " SELECT type FROM temp.sqlite_schema WHERE name = ?1",
                             SqlValues{name}));
  if (!taken.rows.empty())
    return refusal("a " + std::get<std::string>(taken.rows[0][0]) + " has the name " + name);
  DUNLIN_TRY(
      reader.scan(query::QueryLimits().time_max, [&](series::Snapshot& snapshot) -> Result<void> {
        DUNLIN_ASSIGN(text, checked(snapshot, name, text, zone));
        return {};
      }));
  const std::lock_guard lock(formula_edits);
  DUNLIN_TRY(check_expected_formula(expected, plan.tables, name));
  DUNLIN_TRY(plan.put_formula(name, text));
  return json{{"formula", text}};
}

Result<json> delete_formula(const fleet::PlanWriter& plan, const http::Request& request) {
  api::Body body(request);
  const std::lock_guard lock(formula_edits);
  DUNLIN_TRY(check_expected_formula(api::Precondition(body), plan.tables, name_in_path(request)));
  DUNLIN_ASSIGN(const std::string text, plan.remove_formula(name_in_path(request)));
  return json{{"formula", text}};
}

std::string list_of(const json& names) {
  return names.dump(-1, ' ', false, json::error_handler_t::replace);
}

// Returns nothing for a value that a limited reader must not know.
std::optional<SqlValues> describe(series::Snapshot& context, const std::string& name,
                                  const std::string& text) {
  const bool is_limited = context.catalog->scope().is_limited();
  Result<const query::ComputedValue*> value = ComputedValues::find(context, name);
  if (value.ok() && *value == nullptr) value = refusal("a stream of the same name hides it");
  const auto traits = value.ok() ? (*value)->traits(context) : value.error();
  if (is_limited && (!traits.ok() || traits->series == 0)) return std::nullopt;
  if (!traits.ok()) return SqlValues{name, text, {}, {}, "[]", "[]", traits.error().context};
  std::vector<std::string> tags;
  for (const series::Catalog::Column& each : (*value)->stream.columns) {
    if (each.is_tag) tags.push_back(each.name);
  }
  return SqlValues{name,
                   is_limited ? SqlValue() : text,
                   std::string(to_string(traits->kind)),
                   traits->period.empty() ? SqlValue() : traits->period,
                   list_of(tags),
                   list_of((*value)->reads),
                   {}};
}

Result<query::Table> list_formulas(query::Reader& reader,
                                   const std::optional<std::string>& unsaved) {
  query::Table table{{"name", "formula", "kind", "period", "tags", "streams", "problem"}, {}};
  DUNLIN_TRY(reader.scan(std::chrono::seconds(20), [&](series::Snapshot& context) {
    using Formulas = std::map<std::string, std::string>;
    for (const auto& [name, text] : unsaved ? Formulas{{query::kFormulaSign + *unsaved, *unsaved}}
                                            : context.computed->formulas()) {
      if (auto row = describe(context, name, text)) table.rows.push_back(*std::move(row));
    }
    return Result<void>();
  }));
  return table;
}

Result<void> start_formulas(Context& context) {
  add_plan_route(context, "PUT", "/v1/formulas/*",
                 std::bind_front(put_formula, std::cref(context)));
  add_plan_route(context, "DELETE", "/v1/formulas/*", delete_formula);
  const auto list = [&queries = api_of(context).queries()](const http::Request& request) {
    return queries.answer([unsaved = request.parameter("formula")](query::Reader& reader) {
      return list_formulas(reader, unsaved);
    });
  };
  context.route("GET", "/v1/formulas", Permission::read_own, list, {"formula"});
  return {};
}

}  // namespace

Feature formulas_feature(config::Table&) {
  return {.start = start_formulas};
}

}  // namespace dunlin::gateway
