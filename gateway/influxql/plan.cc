#include "gateway/influxql/plan.h"

#include <algorithm>

#include "common/formats/text.h"

namespace dunlin::influxql {

namespace {

// Only conditions may write the time in any case, because a field may be called "Time".
bool is_time_column(const Expr& expr) {
  return is_time(expr) && expr.text == "time";
}

constexpr std::size_t kColumnsMax = 2000;
constexpr std::int64_t kNanosPerSecond = 1'000'000'000;

constexpr std::pair<std::string_view, Reduce> kReducers[] = {
    {"count", Reduce::count},       {"mean", Reduce::mean},
    {"sum", Reduce::sum},           {"spread", Reduce::spread},
    {"stddev", Reduce::stddev},     {"median", Reduce::median},
    {"mode", Reduce::mode},         {"integral", Reduce::integral},
    {"distinct", Reduce::distinct}, {"first", Reduce::first},
    {"last", Reduce::last},         {"min", Reduce::min},
    {"max", Reduce::max},           {"percentile", Reduce::percentile},
    {"top", Reduce::top},           {"bottom", Reduce::bottom}};

constexpr std::pair<std::string_view, Step> kSteps[] = {
    {"derivative", {Step::Kind::derivative}},
    {"non_negative_derivative", {Step::Kind::derivative, true}},
    {"difference", {Step::Kind::difference}},
    {"non_negative_difference", {Step::Kind::difference, true}},
    {"elapsed", {Step::Kind::elapsed}},
    {"moving_average", {Step::Kind::moving_average}},
    {"cumulative_sum", {Step::Kind::cumulative_sum}}};

template <typename Item, std::size_t kSize>
const Item* function_named(const std::pair<std::string_view, Item> (&all)[kSize],
                           std::string_view name) {
  const auto found = std::ranges::find(all, name, &std::pair<std::string_view, Item>::first);
  return found == std::end(all) ? nullptr : &found->second;
}

bool is_wild(const Expr& expr) {
  return expr.kind == Expr::Kind::wildcard || expr.kind == Expr::Kind::pattern;
}

bool has_wild(const Expr& expr) {
  return expr.contains(Expr::Kind::wildcard) || expr.contains(Expr::Kind::pattern);
}

bool is_ranking(Reduce reduce) {
  return reduce == Reduce::top || reduce == Reduce::bottom;
}

// Returns the name of a column without an alias, such as "a_b" for a + b.
std::string name_of(const Expr& expr) {
  if (expr.kind == Expr::Kind::name || expr.kind == Expr::Kind::call) return expr.text;
  std::string joined;
  for (const Expr& arg : expr.args) {
    const std::string part = name_of(arg);
    joined += (joined.empty() || part.empty() ? "" : "_") + part;
  }
  return joined;
}

std::size_t weight_of(const Expr& expr) {
  std::size_t bytes = sizeof expr + expr.text.size();
  for (const Expr& arg : expr.args) bytes += weight_of(arg);
  return bytes;
}

Result<void> count_arguments(const Expr& call, std::size_t least, std::size_t most) {
  if (call.args.size() >= least && call.args.size() <= most) return {};
  return invalid("invalid number of arguments for " + call.text + ", expected " +
                 (least == most              ? ""
                  : call.args.size() < least ? "at least "
                                             : "at most ") +
                 std::to_string(call.args.size() < least ? least : most) + ", got " +
                 std::to_string(call.args.size()));
}

// Returns the type of a column of a plan, and whether it shows a tag.
SubqueryKey key_of(const Expr& expr, const Plan& plan) {
  if (expr.kind == Expr::Kind::track) {
    const Call& call = plan.calls[expr.slot];
    return {.type = call.result_type(key_of(call.input, plan).type)};
  }
  SubqueryKey key{.type = expr.value.kind};
  if (expr.kind != Expr::Kind::name) {
    for (const Expr& arg : expr.args) key.type = std::max(key.type, key_of(arg, plan).type);
    if (gives_real(expr)) key.type = Type::real;
    return key;
  }
  if (expr.cast > Cast::tag) return {.type = type_of(expr.cast)};
  const auto input = std::ranges::find(plan.inputs, expr.text, &SubqueryKey::name);
  if (input != plan.inputs.end()) return *input;
  bool is_tag = false;
  for (const Measurement& measurement : plan.measurements) {
    Expr bound = expr;
    Slots slots;
    measurement.bind(bound, slots);
    is_tag = is_tag || (bound.kind == Expr::Kind::tag && !bound.text.empty());
    if (bound.kind == Expr::Kind::field)
      key.type = std::max(key.type, *measurement.types_of(slots.fields.columns[0]).rbegin());
  }
  if (is_tag && key.type == Type::null) return {.type = Type::text, .is_tag = true};
  return key;
}

bool is_interval(const Expr& dimension) {
  return dimension.kind == Expr::Kind::call && dimension.text == "time";
}

class Planner {
 public:
  // `outer` is null unless the statement is a subquery.
  Planner(Statement statement, const Planner* outer, Session& session)
      : outer_(outer), session_(session) {
    statement_ = std::move(statement);
  }

  Result<Plan> make() {
    DUNLIN_ASSIGN(plan_.where, split_condition(statement_, session_.request.now));
    range_ = plan_.where.range;
    for (const Expr& dimension : statement_.dimensions) {
      if (is_interval(dimension)) DUNLIN_TRY(read_interval(dimension));
    }
    if (outer_ != nullptr) DUNLIN_TRY(inherit());
    if (plan_.interval > 0) set_buckets();
    DUNLIN_TRY(statement_.subqueries.empty() ? find_measurements() : plan_subqueries());
    for (const Expr& dimension : statement_.dimensions) DUNLIN_TRY(add_dimension(dimension));
    plan_.group_by.assign(group_by_.begin(), group_by_.end());
    plan_.names = {"time"};
    for (const Column& column : statement_.columns) DUNLIN_TRY(expand(column));
    if (std::ranges::all_of(statement_.columns, is_time_column, &Column::expr))
      return invalid("at least 1 non-time field must be queried");
    name_columns();
    for (Column& column : columns_) {
      DUNLIN_TRY(session_.check_time());
      DUNLIN_TRY(find_calls(column.expr));
      const bool has_names = column.expr.contains(Expr::Kind::name);
      if (!has_names && !column.expr.contains(Expr::Kind::track))
        return invalid("field must contain at least one variable");
      plan_.reads_beside = plan_.reads_beside || has_names;
      plan_.columns.push_back(std::move(column.expr));
    }
    plan_.reads_beside = plan_.reads_beside && !plan_.calls.empty();
    if (!plan_.columns.empty()) DUNLIN_TRY(check_combination());
    if (outer_ != nullptr && !plan_.calls.empty() && statement_.fill == Fill::null)
      statement_.fill = Fill::none;
    if (!plan_.subqueries.empty()) finish_outer_statement();
    return std::move(plan_);
  }

 private:
  // ---- subqueries ----

  Result<void> inherit() {
    if (statement_.has_order && statement_.descending != outer_->statement_.descending)
      return invalid("subqueries must be ordered in the same direction as the query itself");
    statement_.descending = outer_->statement_.descending;
    range_ = range_.within(outer_->range_);
    if (has_own_interval_) return {};
    plan_.interval = outer_->plan_.interval;
    offset_ = outer_->offset_;
    return {};
  }

  Result<void> plan_subqueries() {
    std::vector<Statement> all = std::exchange(statement_.subqueries, {});
    if (!statement_.sources.empty()) {  // SELECT * FROM sources GROUP BY *
      Statement& implicit = all.emplace_back();
      implicit.sources = statement_.sources;
      implicit.dimensions.push_back({.kind = Expr::Kind::wildcard});
      implicit.columns.push_back({implicit.dimensions[0]});
    }
    for (Statement& each : all) {
      DUNLIN_ASSIGN(Plan inner, Planner(std::move(each), this, session_).make());
      for (std::size_t i = 0; i < inner.columns.size(); ++i) {
        DUNLIN_TRY(session_.check_time());
        add_input(inner.names[i + 1], key_of(inner.columns[i], inner));
      }
      tags_.insert(inner.group_by.begin(), inner.group_by.end());
      plan_.series_names.insert(inner.series_names.begin(), inner.series_names.end());
      plan_.subqueries.push_back(std::move(inner));
      if (std::max(plan_.inputs.size(), tags_.size()) > kColumnsMax)
        return {Errc::too_large, "the subqueries have over 2000 columns or tags"};
    }
    plan_.subqueries.back().is_implicit = !statement_.sources.empty();
    for (const SubqueryKey& key : plan_.inputs) {
      if (!key.is_tag) fields_[key.name] = key.type;
      if (key.is_tag) tag_columns_.push_back(key.name);
    }
    for (const std::string& name : tags_) add_input(name, {.type = Type::text, .is_tag = true});
    return {};
  }

  // Of several keys with one name, the widest field wins, and then a tag.
  void add_input(const std::string& name, SubqueryKey key) {
    const auto rank = [](const SubqueryKey& each) {
      return std::pair(each.is_tag ? Type::null : each.type, each.is_tag);
    };
    key.name = name;
    const auto known = std::ranges::find(plan_.inputs, name, &SubqueryKey::name);
    if (known == plan_.inputs.end()) return plan_.inputs.push_back(std::move(key));
    if (rank(*known) < rank(key)) *known = std::move(key);
  }

  void finish_outer_statement() {
    // The subqueries also group by the tags of top() and bottom().
    for (const Call& call : plan_.calls) {
      for (const Expr& name : call.among)
        add_input(name.text, {.type = Type::text, .is_tag = true});
    }
  }

  // ---- wildcards ----

  Result<void> find_measurements() {
    DUNLIN_ASSIGN(plan_.measurements, Measurement::find(statement_, session_));
    const bool of_fields = std::ranges::any_of(statement_.columns, has_wild, &Column::expr);
    const bool of_tags = std::ranges::any_of(statement_.columns, is_wild, &Column::expr) ||
                         std::ranges::any_of(statement_.dimensions, is_wild);
    for (const Measurement& measurement : plan_.measurements) {
      plan_.series_names.insert(measurement.name());
      if (of_fields) {
        DUNLIN_ASSIGN(const auto fields, measurement.field_keys());
        for (const auto& [name, type] : fields) fields_[name] = std::max(fields_[name], type);
      }
      if (!of_tags) continue;
      DUNLIN_ASSIGN(std::set<std::string> tags, measurement.tag_keys());
      tags_.merge(tags);
    }
    return {};
  }

  bool fits(const Expr& wild, const std::string& name, Cast kind) const {
    if (wild.kind == Expr::Kind::pattern) return wild.pattern->matches(name, session_.expired);
    return wild.cast == Cast::none || wild.cast == kind;
  }

  Result<void> add_column(Column column) {
    bytes_ += weight_of(column.expr) + column.alias.size();
    if (columns_.size() == kColumnsMax || bytes_ > kHeldBytesMax / 4)
      return {Errc::too_large, "the statement has more than 2000 columns, or very long ones"};
    // top(x, tag, 3) also shows the tag.
    const Expr& call = column.expr;
    std::vector<Expr> among;
    if (call.kind == Expr::Kind::call && (call.text == "top" || call.text == "bottom") &&
        call.args.size() > 2)
      among.assign(call.args.begin() + 1, call.args.end() - 1);
    columns_.push_back(std::move(column));
    for (Expr& name : among) DUNLIN_TRY(add_column({std::move(name)}));
    return {};
  }

  Result<void> expand(const Column& column) {
    if (is_time_column(column.expr)) {
      if (!column.alias.empty()) plan_.names[0] = column.alias;
      return {};
    }
    if (!has_wild(column.expr)) return add_column(column);
    if (!is_wild(column.expr)) return expand_call(column);
    std::multiset<std::pair<std::string, Cast>> keys;
    for (const std::string& name : tag_columns_) keys.emplace(name, Cast::tag);
    for (const auto& [name, type] : fields_) keys.emplace(name, Cast::field);
    for (const std::string& name : tags_) {
      if (!groups_by_wild_ && !group_by_.contains(name)) keys.emplace(name, Cast::tag);
    }
    for (const auto& [name, cast] : keys) {
      if (name != "time" && fits(column.expr, name, cast))
        DUNLIN_TRY(add_column({{.kind = Expr::Kind::name, .cast = cast, .text = name}}));
    }
    return {};
  }

  // Expands a call such as mean(*) for each field whose type the innermost function takes.
  Result<void> expand_call(const Column& column) {
    Expr copy = column.expr;
    Expr *call = nullptr, *input = &copy;
    while (input->kind == Expr::Kind::call && !input->args.empty())
      input = &(call = input)->args[0];
    if (!is_wild(*input) || input->cast == Cast::tag)
      return invalid("a wildcard for fields may stand only alone or in a function, as in mean(*)");
    const Expr wild = *input;
    Call inner;
    if (const Reduce* const reduce = function_named(kReducers, call->text)) inner.reduce = *reduce;
    if (const Step* const step = function_named(kSteps, call->text)) inner.steps = {*step};
    for (const auto& [name, type] : fields_) {
      if (type == Type::null || !inner.takes(type) || !fits(wild, name, Cast::field)) continue;
      *input = {.kind = Expr::Kind::name, .cast = Cast::field, .text = name};
      DUNLIN_TRY(
          add_column({copy, (column.alias.empty() ? copy.text : column.alias) + "_" + name}));
    }
    return {};
  }

  // Aliases stay as they are. Other names that are taken get a number.
  void name_columns() {
    std::map<std::string, int> taken;
    for (const Column& column : columns_) {
      if (!column.alias.empty()) taken[column.alias] = 1;
    }
    for (const Column& column : columns_) {
      std::string name = column.alias;
      if (name.empty()) {
        const std::string plain = name_of(column.expr);
        for (name = plain; taken.contains(name);)
          name = plain + "_" + std::to_string(taken[plain]++);
        taken[name] = 1;
      }
      plan_.names.push_back(std::move(name));
    }
  }

  // ---- GROUP BY ----

  Result<void> add_dimension(const Expr& dimension) {
    if (is_time_column(dimension))
      return invalid("time() is a function and expects at least one argument");
    if (dimension.kind == Expr::Kind::name) {
      group_by_.insert(dimension.text);
    } else if (is_wild(dimension)) {
      groups_by_wild_ = true;
      for (const std::string& name : tags_) {
        if (fits(dimension, name, Cast::tag)) group_by_.insert(name);
      }
    } else if (!is_interval(dimension)) {
      return invalid("only time and tag dimensions allowed");
    }
    if (group_by_.size() > kColumnsMax) return {Errc::too_large, "GROUP BY has over 2000 tags"};
    return {};
  }

  Result<void> read_interval(const Expr& call) {
    DUNLIN_TRY(count_arguments(call, 1, 2));
    if (plan_.interval != 0) return invalid("multiple time dimensions not allowed");
    if (call.args[0].kind != Expr::Kind::duration || call.args[0].value.integer < 0)
      return invalid("time dimension must have duration argument");
    plan_.interval = call.args[0].value.integer;
    if (plan_.interval == 0) return {};
    has_own_interval_ = true;
    DUNLIN_ASSIGN(offset_, call.args.size() > 1
                               ? time_of(call.args[1], statement_, session_.request.now)
                               : 0);
    if (plan_.interval % 1000 != 0 || offset_ % 1000 != 0)
      return invalid("the interval and the offset of time() must be whole microseconds");
    return {};
  }

  void set_buckets() {
    if (range_.max == TimeRange::kOpenMax) range_.max = session_.request.now;
    query::SeriesRequest& buckets = plan_.buckets;
    buckets.bucket = plan_.interval / 1000;
    buckets.offset = offset_ % plan_.interval / 1000;
    if (!statement_.zone) return;
    if (buckets.bucket > series::kHourMicros) {
      buckets.zone = statement_.zone;
      return;
    }
    // Short buckets keep their length when the clocks change.
    const std::int64_t time = range_.min == TimeRange::kOpenMin ? range_.max : range_.min;
    const std::int64_t east = statement_.zone->offset_at(time / kNanosPerSecond) * 1'000'000;
    buckets.offset = (buckets.offset - east) % buckets.bucket;
  }

  // ---- calls ----

  // Replaces each outermost call that is no function of numbers with a track.
  Result<void> find_calls(Expr& expr) {
    if (is_wild(expr)) return invalid("a wildcard must be the first argument of a function");
    if (expr.kind == Expr::Kind::operation && expr.op >= Op::equal)
      return invalid("a comparison, AND and OR belong into WHERE");
    if (is_time_column(expr) || expr.kind == Expr::Kind::duration)
      return invalid("InfluxQL cannot calculate with times; SQL at POST /v1/sql can");
    if (expr.kind == Expr::Kind::call) DUNLIN_TRY(resolve_math(expr));
    if (expr.kind != Expr::Kind::call) {
      for (Expr& arg : expr.args) DUNLIN_TRY(find_calls(arg));
      return {};
    }
    Call call;
    DUNLIN_TRY(read_call(expr, call));
    const auto same = std::ranges::find_if(plan_.calls, [&call](const Call& other) {
      return other.input.text == call.input.text && other.input.cast == call.input.cast &&
             other.reduce == call.reduce && other.amount == call.amount &&
             other.steps == call.steps && !is_ranking(call.reduce);
    });
    expr = {.kind = Expr::Kind::track,
            .slot = static_cast<std::size_t>(same - plan_.calls.begin())};
    if (same == plan_.calls.end()) plan_.calls.push_back(std::move(call));
    if (plan_.calls.size() > kColumnsMax) return {Errc::too_large, "there are over 2000 calls"};
    return {};
  }

  Result<void> read_call(const Expr& expr, Call& out) {
    if (const Reduce* const reduce = function_named(kReducers, expr.text)) {
      out.reduce = *reduce;
      return read_reducer(expr, out);
    }
    const Step* const known = function_named(kSteps, expr.text);
    if (known == nullptr) {
      return {Errc::unsupported, "undefined function " + formats::excerpt(expr.text) +
                                     "; Dunlin lacks sample(), holt_winters() and the technical "
                                     "analyses, and has SQL with window functions at POST /v1/sql"};
    }
    Step step = *known;
    if (step.kind == Step::Kind::moving_average) {
      DUNLIN_TRY(count_arguments(expr, 2, 2));
      DUNLIN_ASSIGN(step.amount, count_in(expr, 2));
    } else if (step.kind == Step::Kind::derivative || step.kind == Step::Kind::elapsed) {
      const std::int64_t per_bucket = plan_.interval > 0 ? plan_.interval : kNanosPerSecond;
      DUNLIN_ASSIGN(step.amount, unit_in(expr, step.kind == Step::Kind::elapsed ? 1 : per_bucket));
    } else {
      DUNLIN_TRY(count_arguments(expr, 1, 1));
    }
    if (expr.args[0].kind == Expr::Kind::call) {
      if (plan_.interval == 0)
        return invalid(expr.text + " aggregate requires a GROUP BY interval");
      DUNLIN_TRY(read_call(expr.args[0], out));
    } else {
      if (has_own_interval_)
        return invalid("aggregate function required inside the call to " + expr.text);
      DUNLIN_ASSIGN(out.input, name_in(expr, 0));
    }
    out.steps.push_back(step);
    const std::int64_t window = step.kind == Step::Kind::moving_average ? step.amount : 1;
    plan_.extra_buckets =
        std::max<std::int64_t>({plan_.extra_buckets, window, std::ssize(out.steps)});
    return {};
  }

  static Result<void> read_reducer(const Expr& expr, Call& out) {
    if (out.reduce == Reduce::integral) {
      DUNLIN_ASSIGN(const std::int64_t unit, unit_in(expr, kNanosPerSecond));
      out.amount = static_cast<double>(unit);
    } else if (out.reduce == Reduce::percentile) {
      DUNLIN_TRY(count_arguments(expr, 2, 2));
      if (expr.args[1].kind != Expr::Kind::literal || !expr.args[1].value.is_number())
        return invalid("expected float argument in percentile()");
      out.amount = expr.args[1].value.number();
    } else if (is_ranking(out.reduce)) {
      DUNLIN_TRY(count_arguments(expr, 2, 32));
      DUNLIN_ASSIGN(const std::int64_t count, count_in(expr, 1));
      out.amount = static_cast<double>(count);
      for (std::size_t i = 1; i + 1 < expr.args.size(); ++i) {
        DUNLIN_ASSIGN(out.among.emplace_back(), name_in(expr, i));
      }
    } else {
      DUNLIN_TRY(count_arguments(expr, 1, 1));
    }
    const Expr& inner = expr.args[0];
    if (out.reduce == Reduce::count && inner.kind == Expr::Kind::call && inner.text == "distinct") {
      out.reduce = Reduce::count_distinct;
      return read_reducer(inner, out);
    }
    DUNLIN_ASSIGN(out.input, name_in(expr, 0));
    return {};
  }

  static Result<Expr> name_in(const Expr& call, std::size_t argument) {
    Expr name = call.args[argument];
    if (name.kind != Expr::Kind::name)
      return invalid("expected field argument in " + call.text + "()");
    if (argument == 0 && name.cast == Cast::none) name.cast = Cast::field;
    return name;
  }

  static Result<std::int64_t> count_in(const Expr& call, std::int64_t least) {
    const Expr& last = call.args.back();
    if (last.kind == Expr::Kind::literal && last.value.kind == Type::integer &&
        last.value.integer >= least && last.value.integer <= 1'000'000)
      return last.value.integer;
    return invalid("the last argument of " + call.text + "() must be an integer from " +
                   std::to_string(least) + " to 1000000");
  }

  static Result<std::int64_t> unit_in(const Expr& call, std::int64_t otherwise) {
    DUNLIN_TRY(count_arguments(call, 1, 2));
    if (call.args.size() == 1) return otherwise;
    if (call.args[1].kind == Expr::Kind::duration && call.args[1].value.integer > 0)
      return call.args[1].value.integer;
    return invalid("second argument to " + call.text + " must be a positive duration");
  }

  Result<void> check_combination() const {
    const std::vector<Call>& calls = plan_.calls;
    if (calls.empty() && has_own_interval_)
      return invalid("GROUP BY requires at least one aggregate function");
    if (calls.empty() && (statement_.fill == Fill::none || statement_.fill == Fill::linear))
      return invalid("fill(none) and fill(linear) must be used with a function");
    for (const Call& call : calls) {
      if (calls.size() > 1 && call.steps.empty() &&
          (is_ranking(call.reduce) || call.reduce == Reduce::distinct))
        return invalid("top(), bottom() and distinct() cannot be combined with other functions");
    }
    if (!plan_.reads_beside) return {};
    if (!std::ranges::all_of(calls, &Call::selects))
      return invalid("mixing aggregate and non-aggregate queries is not supported");
    if (calls.size() > 1)
      return invalid("mixing multiple selector functions with tags or fields is not supported");
    return {};
  }

  const Planner* const outer_;
  Session& session_;
  Plan plan_;
  Statement& statement_ = plan_.statement;
  TimeRange range_;  // within those of the outer statements
  bool has_own_interval_ = false;
  std::int64_t offset_ = 0;               // of the buckets
  std::vector<std::string> tag_columns_;  // the tags that subqueries select
  std::map<std::string, Type> fields_;
  std::set<std::string> tags_, group_by_;
  bool groups_by_wild_ = false;
  std::vector<Column> columns_;
  std::size_t bytes_ = 0;
};

}  // namespace

bool Call::takes(Type type) const {
  using enum Reduce;
  if (type >= Type::integer || type == Type::null) return true;
  if (reduce == none) return !steps.empty() && steps[0].kind == Step::Kind::elapsed;
  if (reduce == count || reduce == count_distinct) return true;
  if (!steps.empty() && steps[0].kind != Step::Kind::elapsed) return false;
  return reduce == first || reduce == last || reduce == distinct || reduce == mode ||
         (type == Type::boolean && (reduce == min || reduce == max));
}

Type Call::reduced_type(Type of_input) const {
  using enum Reduce;
  if (reduce == count || reduce == count_distinct) return Type::integer;
  if (reduce == mean || reduce == stddev || reduce == median || reduce == integral)
    return Type::real;
  return of_input;
}

Type Call::result_type(Type of_input) const {
  Type type = reduced_type(of_input);
  for (const Step& step : steps) {
    if (step.kind == Step::Kind::elapsed) type = Type::integer;
    if (step.kind == Step::Kind::derivative || step.kind == Step::Kind::moving_average)
      type = Type::real;
  }
  return type;
}

bool Plan::keeps_times() const {
  return calls.size() == 1 && calls[0].selects() && interval == 0;
}

Result<Plan> make_plan(const Statement& statement, Session& session) {
  return Planner(statement, nullptr, session).make();
}

}  // namespace dunlin::influxql
