#include "gateway/formulas/value.h"

#include "common/base/config/nearest.h"
#include "common/base/text/text.h"
#include "common/query/field_kinds.h"
#include "common/query/sql/latest_table.h"
#include "common/series/cursor.h"
#include "gateway/formulas/formula_units.h"
#include "gateway/formulas/periods.h"
#include "gateway/formulas/points.h"
#include "gateway/renames/corrected_rules.h"

namespace dunlin::formulas {

namespace {

using series::Catalog;
using series::ChosenFields;
using Op = Formula::Op;
using Sort = Plan::Sort;

constexpr int kDepthMax = 4;

Sort sort_of(Op op, Sort a, Sort b) {
  if (std::max(a, b) <= Sort::level) return std::max(a, b);
  const bool has_level = a == Sort::level || b == Sort::level;
  const Sort joined = has_level ? Sort::ratio : std::max({a, b, Sort::amount});
  switch (op) {
    case Op::negate:
      return a;
    case Op::add:
    case Op::subtract:
      return a == Sort::flow && b == Sort::flow ? a : joined;
    case Op::multiply:
      return std::min(a, b) <= Sort::level ? std::max(a, b) : Sort::ratio;
    case Op::divide:
      return b <= Sort::level ? a : Sort::ratio;
    default:
      return op == Op::dew_point ? Sort::ratio : joined;
  }
}

bool is_linear(const Formula& formula) {
  std::vector<int> degrees;  // 2 stands for all that is not linear
  for (const Formula::Node& node : formula.nodes) {
    if (node.is_leaf()) {
      degrees.push_back(node.op == Op::input ? 1 : 0);
      continue;
    }
    const int a = degrees[node.left], b = degrees[node.right];
    const bool adds = node.op == Op::negate || node.op == Op::add || node.op == Op::subtract;
    degrees.push_back(adds                      ? std::max(a, b)
                      : node.op == Op::multiply ? std::min(a + b, 2)
                      : node.op == Op::divide   ? (b == 0 ? a : 2)
                                                : (a + b == 0 ? 0 : 2));
  }
  return degrees.back() < 2;
}

std::int64_t length_of(const std::string& period) {
  query::SeriesRequest buckets;
  return buckets.set_buckets(period).ok() ? buckets.bucket : 0;
}

Result<void> join_period(std::string& period, const std::string& other) {
  if (other.empty()) return {};
  DUNLIN_TRY(query::SeriesRequest().set_buckets(other));
  if (!period.empty() && period != other)
    return refusal("all increases and sums of a value need the same duration");
  period = other;
  return {};
}

Result<Members> members_of_value(Snapshot& context, const Formula::Operand& operand,
                                 const Value& value) {
  DUNLIN_ASSIGN(const Plan* const plan, value.plan(context));
  Formula::Operand present = operand;  // a value has the tags of its streams, and their renames
  for (const std::string& stream : value.reads)
    present.selector =
        gateway::present_name({stream, "", present.selector}, context.catalog->corrections())
            .selector;
  Members members;
  for (const Member& each : plan->pairs) {
    if (selects(present, each, *context.catalog)) members.push_back(each);
  }
  return members;
}

Result<Members> members_of_stream(Snapshot& context, const Formula::Operand& operand,
                                  const ChosenFields& field, std::vector<double>* present) {
  series::Selector selector;
  selector.label = [&](const series::SeriesName& name) -> Result<std::optional<std::string>> {
    Member member{std::string(name.node), std::string(name.device), {}};
    DUNLIN_ASSIGN(member.tags, tags_from_json(name.tags));
    if (!selects(operand, member, *context.catalog)) return {std::nullopt};
    return std::optional(member.key());
  };
  series::SeriesCursor cursor(context, selector, field,
                              {.order = series::SeriesCursor::Order::latest});
  query::PresentValues present_values(context, selector, field);
  Members members;
  while (true) {
    DUNLIN_ASSIGN(const bool more, cursor.next_group());
    if (!more) return members;
    const series::Series& series = *cursor.group().front();
    DUNLIN_ASSIGN(const std::span<const series::NearValue> newest,
                  present ? present_values.of(cursor, series) : Result(cursor.latest(series)));
    if (newest.empty() || !newest[0].exists()) continue;
    DUNLIN_ASSIGN(Tags tags, tags_from_json(series.tags));
    members.push_back(
        {series.log->node, series.log->name, std::move(tags), series.log, newest[0].time});
    if (present)
      present->push_back(series::Datum::of(newest[0].value).as_number().value_or(kNoValue));
  }
}

// Gives the series the units that people have set, and else those of their sources.
void add_units(const Snapshot& context, const ChosenFields& field, Members& members) {
  const bool is_computed = Value::of(context, field) != nullptr;
  const std::string &stream = field.stream->declared, &name = field.column(0).declared;
  std::map<std::string, std::string> by_node;
  for (Member& each : members) {
    if (!is_computed) {
      const auto [known, is_new] = by_node.try_emplace(each.node);
      if (is_new)
        known->second =
            query::declared_field(*context.catalog, *field.stream, each.node, name).unit;
      each.unit = known->second;
    }
    if (context.metadata == nullptr) continue;
    const Field declared{.name = name, .unit = each.unit};
    each.unit = context.metadata->describe(stream, each.device, each.tags, declared).unit;
  }
}

// Refuses a test of the device that names none, if the stream has its own tag `device`.
Result<void> check_device_tests(const Catalog& catalog, const Formula::Operand& operand,
                                const ChosenFields& field) {
  const auto is_namesake = [](const Catalog::Column& each) {
    return each.is_tag && each.name == "device";
  };
  if (std::ranges::none_of(field.stream->columns, is_namesake)) return {};
  for (const rules::Condition::TagTest& test : operand.selector) {
    if (test.key == "device" && catalog.logs_of_device(catalog.present_name(test.value)).empty())
      return refusal("no device has the name " + test.value + " in " + operand.text +
                     "; write device_tag for the stream's own tag, or device for the device that"
                     " has stored the reading");
  }
  return {};
}

}  // namespace

void enable() {
  query::ComputedValues::enable(Value::bind);
}

Result<std::optional<ChosenFields>> find_field(Snapshot& context, const std::string& name) {
  for (std::size_t dot = 0; (dot = name.find('.', dot + 1)) != name.npos;) {
    if (name.starts_with(query::kFormulaSign)) break;
    const Result<ChosenFields> found =
        query::choose_fields(context, name.substr(0, dot), {name.substr(dot + 1)});
    if (found.ok()) return std::optional(*found);
    if (found.error().reason != series::kNoSuchStream) return found.error();
  }
  return std::optional<ChosenFields>();
}

Error unknown_field(const Snapshot& context, const std::string& name) {
  std::vector<std::string> known;
  for (const auto& [stream, each] : context.catalog->streams()) {
    for (const Catalog::Column& column : each.columns) {
      if (column.is_field) known.push_back(stream + "." + column.name);
    }
  }
  return refusal("no stream has the field " + name + config::did_you_mean(name, known));
}

Result<void> check_operand(const Formula::Operand& operand, const ChosenFields& field) {
  const Catalog::Column& column = field.column(0);
  if (column.type == "TEXT")
    return refusal(operand.name + " has texts, and a formula needs numbers");
  for (const rules::Condition::TagTest& test : operand.selector) {
    const auto is_it = [tag = tag_of(test.key)](const Catalog::Column& each) {
      return tag.empty() || (each.is_tag && each.name == tag);
    };
    if (std::ranges::none_of(field.stream->columns, is_it))
      return refusal(field.stream->name + " has no tag " + test.key);
  }
  return {};
}

Result<void> check_for_saving(Snapshot& context, const Formula& formula) {
  for (const Formula::Operand& operand : formula.operands) {
    DUNLIN_ASSIGN(const auto field, find_field(context, operand.name));
    if (field) DUNLIN_TRY(check_device_tests(*context.catalog, operand, *field));
    if (!field || !operand.in_celsius) continue;
    DUNLIN_ASSIGN(const Members members, members_of(context, operand, *field));
    for (const Member& each : members) {
      if (each.unit == "K" || each.unit.contains('F'))
        return refusal("dew_point() needs °C, and " + operand.name + " is in " + each.unit +
                       "; convert it in the formula");
    }
  }
  return {};
}

Result<Members> members_of(Snapshot& context, const Formula::Operand& operand,
                           const ChosenFields& field, std::vector<double>* present) {
  const Value* const value = Value::of(context, field);
  const series::ReadSet asked = context.read_set;
  Result<Members> members = value != nullptr ? members_of_value(context, operand, *value)
                                             : members_of_stream(context, operand, field, present);
  if (present == nullptr) context.read_set = asked;
  if (members.ok()) add_units(context, field, *members);
  return members;
}

Result<bool> are_amounts(Snapshot& context, const Formula::Operand& operand,
                         const ChosenFields& field, const Members& members) {
  const Value* const value = Value::of(context, field);
  DUNLIN_ASSIGN(const Value::Traits traits, value ? value->traits(context) : Value::Traits());
  query::FieldKinds kinds(context, field, value ? traits.kind : FieldKind::unknown);
  const auto is_amount = [&](const Member& each) {
    return kinds.of(*each.log, tags_json(each.tags))[0] == FieldKind::amount;
  };
  const auto amounts = std::ranges::count_if(members, is_amount);
  if (amounts == 0 || amounts == std::ssize(members)) return amounts > 0;
  return refusal("only some series of " + operand.name + " are amounts; select those of one kind");
}

Result<std::unique_ptr<query::ComputedValue>> Value::bind(Snapshot& context,
                                                          const std::string& name,
                                                          const std::string& text) {
  const auto exists = [&context](const std::string& each) {
    const auto found = find_field(context, each);
    return !found.ok() || *found;
  };
  auto value = std::make_unique<Value>();
  DUNLIN_ASSIGN(value->formula, Formula::parse(text, exists, context.catalog->corrections()));
  if (value->formula.is_condition)
    return refusal("a computed value has no comparison; add a rule for that");
  value->stream.name = value->stream.declared = value->table.declared = name;
  value->table.name = "stream_" + name;
  std::string period;
  for (const Formula::Operand& operand : value->formula.operands) {
    DUNLIN_ASSIGN(const std::optional<ChosenFields> field, find_field(context, operand.name));
    // A present name may tell a limited client of another one's renames.
    if (!field)
      return unknown_field(context,
                           context.catalog->scope().is_limited() ? operand.text : operand.name);
    DUNLIN_TRY(check_operand(operand, *field));
    if (name.starts_with(query::kFormulaSign))
      DUNLIN_TRY(check_device_tests(*context.catalog, operand, *field));
    DUNLIN_TRY(join_period(period, operand.length));
    value->fields.push_back(*field);
    value->add_tags(*field->stream);
    const Value* const inner = of(context, *field);
    if (inner == nullptr) value->reads.insert(field->stream->name);
    if (inner == nullptr) continue;
    value->reads.insert(inner->reads.begin(), inner->reads.end());
    if (value->zone.empty()) value->zone = inner->zone;
    value->depth_ = std::max(value->depth_, inner->depth_ + 1);
  }
  if (value->depth_ > kDepthMax)
    return refusal("at most four computed values may build on each other");
  if (!value->formula.zone.empty()) value->zone = value->formula.zone;
  for (Catalog::Stream* const each : {&value->stream, &value->table}) {
    each->columns.push_back({.name = query::kComputedField,
                             .type = "REAL",
                             .declared = query::kComputedField,
                             .is_field = true,
                             .has_numbers = true});
  }
  return {std::move(value)};
}

void Value::add_tags(const Catalog::Stream& of) {
  for (const Catalog::Column& column : of.columns) {
    if (!column.is_tag || column.name == query::kComputedField ||
        std::ranges::count(stream.columns, column.name, &Catalog::Column::name) > 0)
      continue;
    Catalog::Column tag{
        .name = column.name, .type = "TEXT", .declared = column.name, .is_tag = true};
    stream.columns.push_back(tag);
    // SQL ignores case, and the table has further columns.
    const auto is_taken = [&](const std::string& name) {
      const std::set<std::string> fixed{"time", "epoch", "seq", "row", query::kComputedField};
      return fixed.contains(name) || std::ranges::any_of(table.columns, [&](const auto& each) {
               return lower(each.name) == name;
             });
    };
    for (tag.name = Catalog::tag_column(tag.name); is_taken(lower(tag.name));) tag.name += "_tag";
    table.columns.push_back(tag);
  }
}

Result<Plan> Value::make_plan(Snapshot& context) const {
  Plan plan{.sorts = std::vector(formula.nodes.size(), Sort::constant),
            .linear = is_linear(formula)};
  for (std::size_t i = 0; i < fields.size(); ++i) {
    const Formula::Operand& operand = formula.operands[i];
    DUNLIN_ASSIGN(plan.members.emplace_back(), members_of(context, operand, fields[i]));
    DUNLIN_ASSIGN(const bool amounts, are_amounts(context, operand, fields[i], plan.members[i]));
    if (amounts && operand.may_rest)
      return refusal(operand.name + " is an amount, which counts as 0 without ifnull()");
    plan.roles.push_back(amounts || operand.kind == Formula::Operand::Kind::sum ? Plan::Role::amount
                         : operand.kind == Formula::Operand::Kind::increase ? Plan::Role::counter
                                                                            : Plan::Role::level);
    plan.sorts[operand.node] = plan.roles[i] == Plan::Role::level ? Sort::level : Sort::flow;
    DUNLIN_TRY(join_period(plan.period, operand.length));
    if (const Value* const inner = of(context, fields[i]); inner != nullptr && amounts) {
      DUNLIN_ASSIGN(const Plan* const of_inner, inner->plan(context));
      if (operand.length.empty()) DUNLIN_TRY(join_period(plan.period, of_inner->period));
    }
  }
  for (std::size_t i = 0; i < formula.nodes.size(); ++i) {
    const Formula::Node& node = formula.nodes[i];
    if (node.is_leaf()) continue;
    const Sort a = plan.sorts[node.left], b = plan.sorts[node.right];
    plan.sorts[i] = sort_of(node.op, a, b);
    // The day's energy times the day's mean price is not the day's cost.
    if (plan.sorts[i] == Sort::amount && (a == Sort::level || b == Sort::level) &&
        length_of(plan.period) > series::kHourMicros)
      return refusal(
          "a factor may change within " + plan.period +
          "; multiply the increase itself by it, or take the increase within at most 1h");
  }
  DUNLIN_ASSIGN(plan.pairs, pair_up(formula, plan.members));
  if (const Result<void> fit = settle_units(formula, plan.members, plan.pairs); !fit.ok()) {
    if (plan.pairs.empty()) return fit.error();
    plan.misfit = fit.error().context;
  }
  return plan;
}

Result<const Plan*> Value::plan(Snapshot& context) const {
  if (!plan_) {
    DUNLIN_ASSIGN(plan_, make_plan(context));
  }
  return &*plan_;
}

Result<Value::Traits> Value::traits(Snapshot& context) const {
  DUNLIN_ASSIGN(const Plan* const made, plan(context));
  std::set<std::string> symbols;
  for (const Pair& each : made->pairs) symbols.insert(series::symbol_of_unit(each.unit));
  return Traits{made->adds_up() ? FieldKind::amount : FieldKind::measurement, made->holds(),
                made->period, made->pairs.size(), symbols.size() == 1 ? made->pairs[0].unit : ""};
}

Result<std::unique_ptr<query::ComputedCursor>> Value::open(Snapshot& context,
                                                           const query::SeriesRequest& request,
                                                           Use use) const {
  DUNLIN_ASSIGN(const Plan* const made, plan(context));
  if (!made->misfit.empty())
    context.read_set.warn(Warning::Code::incomplete, "A formula leaves out the sensors for which",
                          made->misfit);
  const Evaluation::Question question{context, *this, *made, request, use};
  std::unique_ptr<Evaluation> evaluation =
      made->period.empty() ? evaluate_points(question) : evaluate_periods(question);
  DUNLIN_TRY(evaluation->start());
  return {std::move(evaluation)};
}

}  // namespace dunlin::formulas
