// The endpoints that save, list and remove computed values (docs/reference/http.md, "Computed
// values").
#include "gateway/feature.h"

#include <mutex>
#include <nlohmann/json.hpp>

#include "common/api/precondition.h"
#include "common/api/read/queries.h"
#include "common/api/request_body.h"
#include "common/base/text/text.h"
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
  if (!plan->misfit.empty()) return refusal(plan->misfit);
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

// Returns whether SQL and formulas take a name without quotes.
bool is_plain_name(const std::string& name) {
  return name.size() <= 64 && query::has_plain_table(name) && name[0] > '9' &&
         name.find_first_not_of("abcdefghijklmnopqrstuvwxyz_0123456789") == name.npos &&
         sqlite3_keyword_check(name.data(), static_cast<int>(name.size())) == 0;
}

// Returns the types of the tables, views and indexes of SQL, by their names in lower case.
Result<std::map<std::string, std::string>> names_in_sql(query::Reader& reader) {
  DUNLIN_ASSIGN(const query::Table found,
                reader.query("SELECT lower(name), type FROM tables.sqlite_schema UNION ALL"
                             " SELECT lower(name), type FROM main.sqlite_schema UNION ALL"
                             " SELECT lower(name), type FROM temp.sqlite_schema"));
  std::map<std::string, std::string> types;
  for (const SqlValues& row : found.rows)
    types.emplace(std::get<std::string>(row[0]), std::get<std::string>(row[1]));
  return types;
}

// Returns a name like `wish` for a new computed value, such as my_order for "Order".
Result<query::Table> free_name(query::Reader& reader, const std::string& wish) {
  std::string base;
  for (const char c : lower(wish).substr(0, 52)) {
    if ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9')) {
      base += c;
    } else if (!base.empty() && !base.ends_with('_')) {
      base += '_';
    }
  }
  if (base.ends_with('_')) base.pop_back();
  if (base.empty()) base = "computed";
  // The name must also be plain with a number, which stream_2 is not.
  if (!is_plain_name(base) || !is_plain_name(base + "_2")) base = "my_" + base;
  DUNLIN_ASSIGN(const auto taken, names_in_sql(reader));
  std::string name = base;
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, [&](series::Snapshot& context) {
    for (int number = 2; taken.contains(name) || context.computed->formulas().contains(name) ||
                         context.catalog->tables().contains("stream_" + name);
         ++number)
      name = base + "_" + std::to_string(number);
    return Result<void>();
  }));
  return query::Table{{"name"}, {SqlValues{name}}};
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
      is_plain_name(name),
      "the name has up to 64 small letters, digits and '_', begins with no digit, and is no "
      "word of SQL");
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(context.log_path()));
  DUNLIN_ASSIGN(const auto taken, names_in_sql(reader));
  if (taken.contains(name)) return refusal("a " + taken.at(name) + " has the name " + name);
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
  if (!traits.ok()) return SqlValues{name, text, {}, {}, "[]", "[]", traits.error().context, {}};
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
                   {},
                   traits->unit.empty() ? SqlValue() : traits->unit};
}

Result<query::Table> list_formulas(query::Reader& reader,
                                   const std::optional<std::string>& unsaved) {
  query::Table table{{"name", "formula", "kind", "period", "tags", "streams", "problem", "unit"},
                     {}};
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
  const auto suggest = [&queries = api_of(context).queries()](const http::Request& request) {
    return queries.answer([wish = request.parameter("like").value_or("")](query::Reader& reader) {
      return free_name(reader, wish);
    });
  };
  context.route("GET", "/v1/free-name", Permission::read, suggest, {"like"});
  return {};
}

}  // namespace

Feature formulas_feature(config::Table&) {
  return {.start = start_formulas};
}

}  // namespace dunlin::gateway
