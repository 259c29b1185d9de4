// The part of rewrite_times() for comparisons and joins.
#include "common/base/text/text.h"
#include "common/base/time/time_parser.h"
#include "common/query/types/calendar.h"
#include "common/query/types/time_pass.h"
#include "common/query/types/zones.h"
#include "common/series/functions/time_call.h"

namespace dunlin::query {

namespace {

// Returns why a field of numbers never equals a word, or null.
const char* why_nothing_matches(const Operand& field, const Operand& word) {
  if (field.holds != Holds::number_field || !word.is_word()) return nullptr;
  if (field.words.empty())
    return "Aggregates and corrections skip words among numbers, so nothing matches";
  if (!is_missing(*word.text())) return nullptr;
  return "A word that means no value is NULL among numbers, except with the argument 'stored', as "
         "in air('stored'). So no reading matches";
}

// Returns the names by which a source may be joined.
std::set<std::string> joining_names(const Node& source, const StatementTrees& trees) {
  std::set<std::string> names;
  for (const Node* const each : source.children(Role::shared)) names.emplace(each->name);
  if (!source.natural) return names;
  names.emplace("time");
  for (const Kind kind : {Kind::name, Kind::column}) {
    for (const Node* const each : trees.find_all(kind)) names.emplace(each->name);
  }
  return names;
}

// Returns the time of a constant that begins with a whole date.
std::optional<UtcMicros> spelt_time(const Operand& of) {
  const std::string* const text = of.text();
  if (of.holds != Holds::date || text == nullptr || text->size() < 10 || (*text)[7] != '-')
    return std::nullopt;
  return TimeParser().parse(*text);
}

}  // namespace

Result<void> TimePass::visit_in(Node& node) {
  if (Node* const table = node.child(Role::table)) {
    const Operand left = types_.of(*node.first);
    if (!left.is_time()) return {};
    table->wrap("(" + std::string(kTimesOpen) + "SELECT * FROM ", times_close(left.zone()) + ")");
    return {};
  }
  std::vector<Node*> rows;
  for (Node* each = node.first; each != nullptr; each = each->next) rows.push_back(each);
  return compare_rows(rows, Comparison::equality);
}

// USING and NATURAL JOIN have no place for a conversion.
Result<void> TimePass::visit_join(const Node& source) {
  for (const std::string& name : joining_names(source, trees_)) {
    if (source.first->kind != Kind::joined && !types_.column_of(source, name)) continue;
    const std::vector<Operand> both = types_.joined_columns(source, name);
    if (both.size() < 2) continue;
    DUNLIN_TRY(check_zones(source, both[0], both[1]));
    if (name == "time" && std::ranges::any_of(both, &Operand::is_time) &&
        std::ranges::any_of(both, &Operand::is_text))
      return refusal("one of the joined times is a text, so write ON a.time = b.time");
    if (!are_spelt_differently(both[0], both[1])) continue;
    std::string why = "USING and NATURAL do not match a date with a time, so write ON a.";
    DUNLIN_TRY(refuse_or_warn(source, why.append(name).append(" = b.").append(name)));
  }
  return {};
}

bool TimePass::is_recursive(const Node& query) const {
  if (query.parent == nullptr || query.parent->kind != Kind::common) return false;
  return std::ranges::any_of(sql::find_all(*query.parent, Kind::table), [&](const Node* table) {
    return trees_.definition_of(*table) == query.parent;
  });
}

// UNION, EXCEPT and INTERSECT compare their rows as they are, and UNION ALL hands them on. A
// conversion of a result would also change what its alias means in the rest of its SELECT.
Result<void> TimePass::visit_compound(const Node& query) {
  const std::vector<Node*> written = query.children(Role::part);
  const bool compares = std::ranges::any_of(
      written, [](const Node* each) { return each->join > sql::Join::union_all; });
  // IN converts all rows of its query, and visit_recursion() has a better advice.
  const bool is_list = query.parent != nullptr && query.parent->kind == Kind::in;
  if (written.size() < 2 || (!compares && (is_list || is_recursive(query)))) return {};
  const std::vector<Node*>& parts = types_.parts_of(query);
  std::size_t width = 0;
  for (const Node* const part : parts) width = std::max(width, types_.results_of(*part).size());
  for (std::size_t i = 0; i < width; ++i) {
    Operand known;
    for (const Node* const part : parts) {
      const Operand result = result_of_part(*part, i);
      if (are_spelt_differently(known, result) &&
          (compares || known.is_time() != result.is_time())) {
        std::string why = compares ? "UNION, EXCEPT and INTERSECT do not match a date with a time"
                                   : "UNION ALL may mix the texts of dates with times";
        why.append(", so cast column ").append(std::to_string(i + 1));
        return refuse_or_warn(query, why + " of each SELECT with ::timestamptz or ::date");
      }
      if (result.is_time() || !result.layout.empty() ||
          (!known.is_time() && known.layout.empty() &&
           (result.holds == Holds::any || result.is_date())))
        known = result;
    }
  }
  return {};
}

// Also looks through the `*` of a SELECT that has nothing but one subquery.
Operand TimePass::result_of_part(const Node& part, std::size_t place) {
  const std::vector<Types::Item>& items = types_.results_of(part);
  if (place < items.size() && !items[place].after_star) return types_.of(*items[place].value);
  if (items.size() != 1 || !items[0].after_star || types_.sources_of(part).size() != 1) return {};
  const Node& table = *types_.sources_of(part).front()->first;
  const Node* const holder = table.kind == Kind::subquery ? &table : trees_.definition_of(table);
  const Node* const query = holder == nullptr  ? nullptr
                            : holder == &table ? table.first
                                               : holder->child(Role::query);
  return query == nullptr ? Operand() : types_.result_of(*query, place);
}

// The time of air('all') is that of the first reading. Only plain bounds select the readings.
Result<void> TimePass::visit_first_time(const Node& column) {
  if (column.name != "time" || !types_.of(column).is_first_time) return {};
  const Node* clause = &column;
  while (clause->role != Role::filter && clause->parent != nullptr &&
         clause->parent->is_expression())
    clause = clause->parent;
  if (clause->role != Role::where && clause->role != Role::filter && clause->role != Role::having)
    return {};
  const Node& test = *column.parent;
  const bool is_bound = is_ordering(test) || test.is(Kind::binary, "=") ||
                        (test.kind == Kind::between && !test.negated && column.role == Role::left);
  if (is_bound && &whole_conjunction(test) == clause && clause->role != Role::having) return {};
  return refuse_or_warn(column,
                        "with 'all', time is that of the first reading, so this condition selects "
                        "no readings; write time >= '2026-03-01' AND time < '2026-03-04'");
}

// Handles operands of which SQLite compares the first with each other one. Rows such as
// (time, seq) compare by member. The last operand may be the `query` of IN.
Result<void> TimePass::compare_rows(const std::vector<Node*>& rows, Comparison how) {
  std::vector<std::vector<Node*>> members;
  std::size_t width = 1;
  for (Node* const row : rows) {
    members.push_back(row->kind == Kind::row ? row->children(Role::item) : std::vector{row});
    width = std::max(width, members.back().size());
  }
  for (std::size_t i = 0; i < width; ++i) {
    std::vector<Side> sides;
    for (std::size_t n = 0; n < rows.size(); ++n) {
      Node* const query = rows[n]->kind == Kind::subquery && width > 1 ? rows[n]->first : rows[n];
      if (query->kind == Kind::query) {
        sides.push_back({types_.result_of(*query, i), query, i, width});
      } else if (members[n].size() == width) {
        sides.push_back(side(*members[n][i]));
      }
    }
    if (sides.size() < 2 || (sides.size() == 2 && sides[1].holds == Holds::null)) continue;
    auto time = std::ranges::find_if(
        sides, [](const Side& each) { return each.is_time() && !each.zone().empty(); });
    if (time == sides.end()) time = std::ranges::find_if(sides, &Operand::is_time);
    DUNLIN_TRY(time != sides.end() ? compare_with_time(sides, *time, how)
                                   : compare_without_time(sides, how == Comparison::order));
    if (time == sides.end() && how != Comparison::extreme) compare_as_dates(sides);
  }
  return {};
}

// ---- with a time ----

Result<void> TimePass::compare_with_time(const std::vector<Side>& sides, const Side& time,
                                         Comparison how) {
  // A day or a month without a zone takes that of the local time or date that it meets.
  std::string zone = time.zone();
  for (const Side& each : sides) {
    if (zone.empty() && each.is_text() && each.zone() != "UTC") zone = each.zone();
  }
  for (const Side& each : sides) {
    if (time.may_be_difference && each.is_interval() && !each.in_query()) {
      wrap(*each.node, "as_duration(");
      continue;
    }
    DUNLIN_TRY(convert(each, time));
    Node& term = each.width == 1 ? first_term(*each.node) : *each.node;
    met_zones_[&term] = zone;
    const bool follows =
        !zone.empty() && zone != kVaryingZone && each.zone().empty() && give_zone(term, zone);
    if (!follows && how == Comparison::equality) DUNLIN_TRY(check_zones(*each.node, time, each));
  }
  return {};
}

// Gives a zone to a date_trunc() or time_bucket() without one. Returns whether it is such a call.
bool TimePass::give_zone(Node& call, const std::string& zone) {
  if (call.kind != Kind::call || !is_among(call.name, {"time_bucket", "date_trunc"})) return false;
  const std::vector<Node*> arguments = call.children(Role::argument);
  if (arguments.size() != 2) return false;
  if (zoned_.insert(&call).second)
    wrap_arguments(*arguments[1], *arguments[1], "", zone_argument(zone));
  return true;
}

// The days of two zones never begin together, so a join of them would silently be empty.
Result<void> TimePass::check_zones(const Node& at, const Operand& a, const Operand& b) const {
  if (!a.is_long_bucket || !b.is_long_bucket || a.zone() == kVaryingZone ||
      b.zone() == kVaryingZone || !zones_differ(a.zone(), b.zone()))
    return {};
  const auto name = [](const Operand& of) { return of.zone().empty() ? "UTC" : of.zone(); };
  return refuse_or_warn(at, "buckets in " + name(a) + " never begin with those in " + name(b) +
                                "; give both one zone, as in air('1d', '" + name(a) +
                                "') or air('1d', '" + name(b) +
                                "'), or write date(a.time) = date(b.time)");
}

// ---- without a time ----

Result<void> TimePass::compare_without_time(const std::vector<Side>& sides, bool orders) {
  const Side& first = sides.front();
  for (const Side& each : std::span(sides).subspan(1)) {
    DUNLIN_TRY(check_pair(first, each, orders));
    DUNLIN_TRY(check_pair(each, first, orders));
  }
  // Once the first date has become a time, all that it meets must follow.
  if (!first.may_be_date() || first.in_query() || !converted_.contains(first.node)) return {};
  for (const Side& each : sides) {
    if (!converted_.contains(each.node)) DUNLIN_TRY(convert(each, Operand::time_in(first.zone())));
  }
  return {};
}

// A column such as one of the type TIMESTAMP may spell its times otherwise than a constant does.
void TimePass::compare_as_dates(const std::vector<Side>& sides) {
  const Side* column = nullptr;
  std::optional<UtcMicros> time;
  for (const Side& each : sides) {
    if (each.in_query() || each.is_number() || converted_.contains(each.node)) return;
    if (each.holds == Holds::any) column = &each;
    if (!time) time = spelt_time(each);
  }
  if (column == nullptr || !time || !expects_stored_dates_) return;
  for (const Side& each : sides) wrap(*each.node, "date_key(");
  Node& test = *column->node->parent;
  if (column->node->kind != Kind::column || !test.is(Kind::binary, "=")) return;
  // The days around the constant let SQLite use an index. '~' sorts after any time of day.
  const std::string last = series::date_text_at(*time + kUtcDay);
  if (last.size() != 10) return;
  wrap(test, "(" + spelled(*column) + " BETWEEN '" + series::date_text_at(*time - kUtcDay) +
                 "' AND '" + last + "~' AND ");
}

// Each pair comes here in both orders.
Result<void> TimePass::check_pair(const Side& left, const Side& right, bool orders) {
  const std::vector<Side> dates = right.is_length() ? subtracted_dates(left) : std::vector<Side>();
  for (const Side& each : dates) DUNLIN_TRY(convert(each, {}));
  if (right.is_interval() && !right.in_query() && (left.type.unit == "us" || !dates.empty())) {
    wrap(*right.node, "as_duration(");
    return {};
  }
  if (left.holds == Holds::digits && right.is_number() && !left.in_query())
    wrap(*left.node, "CAST(", " AS NUMERIC)");
  if (left.type.name == "bool" && right.is_text() && (!right.text() || right.is_word()))
    return refuse_or_warn(*left.node, spelled(left) + " is a boolean and " + spelled(right) +
                                          " is a text; write true or false without quotes");
  if (left.type.unit == "us" && right.number() && *right.number() > 1 && *right.number() < 1e5)
    DUNLIN_TRY(suspect(
        "A length is a number of microseconds, so write hours(1) or minutes(0.5) in place of",
        right));
  if (!left.layout.empty() && !left.in_query() && !right.in_query())
    DUNLIN_TRY(check_layouts(left, right, orders));
  if (converted_.contains(left.node) || !dates.empty()) return {};
  if (left.holds == Holds::text_field && orders && right.number()) return needs_number(left);
  if (const char* const why = why_nothing_matches(left, right)) return suspect(why, right);
  DUNLIN_TRY(check_numbers(left, right, orders));

  // Only the rows tell whether other columns bring a number and a date together. The check costs
  // the index, so equal values and joins of two dates go without it.
  if (!orders || left.in_query() || left.text() != nullptr) return {};
  if (left.holds == Holds::any && right.holds >= Holds::date && !has_column(*right.node))
    wrap(*left.node, "as_date(");
  if ((left.holds == Holds::any || left.holds == Holds::text) && right.holds == Holds::number &&
      right.node->kind == Kind::column)
    wrap(*left.node, "as_number(");
  return {};
}

Result<void> TimePass::check_numbers(const Side& left, const Side& right, bool orders) const {
  // time_text() has a T where other texts have a blank.
  const bool other_layout = right.text() ? right.text()->contains(' ')
                                         : right.node->is(Kind::call, "datetime") ||
                                               right.node->is(Kind::column, "current_timestamp");
  if ((left.holds == Holds::scaled && right.is_text()) ||
      (left.holds == Holds::time_text && (other_layout || right.is_number())))
    return refusal(spelled(left) + " is not a time, so compare time itself with " + spelled(right));
  if (left.may_be_difference && right.is_interval())
    return refusal("cast the columns that " + spelled(left) + " subtracts with ::timestamp");
  if ((left.is_number() || left.holds == Holds::any) && right.is_interval() && orders)
    return refusal("compare " + spelled(left) +
                   " with a number in its unit, and not with an interval");
  if (left.is_number() && right.holds >= Holds::date) {
    return refusal("the number " + spelled(left) + " is compared with a date; write time_of(" +
                   spelled(right) + ") for microseconds, or unixepoch() for seconds");
  }
  return {};
}

// SQLite compares dates as texts, which is right only if they are spelt alike.
Result<void> TimePass::check_layouts(const Side& date, const Side& other, bool orders) {
  constexpr std::string_view kDay = "0000-00-00", kClock = "00:00:00";
  std::string layout = other.text() ? *other.text() : other.layout;
  std::ranges::replace_if(layout, [](char c) { return c >= '0' && c <= '9'; }, '0');
  if (layout == date.layout || converted_.contains(other.node)) return {};
  const bool is_column =
      other.holds == Holds::any || (other.holds == Holds::text && orders && !other.text());
  if (date.layout.starts_with(kDay) && (layout.starts_with(kDay) || is_column)) {
    const Operand time = Operand::time_in(date.zone().empty() ? other.zone() : date.zone());
    if (!converted_.contains(date.node)) DUNLIN_TRY(convert(date, time));
    if (other.holds == Holds::any) wrap(*other.node, "as_date(");
    return convert(other, time);
  }
  if (date.layout == kClock && layout == kClock.substr(0, 5) && other.text()) {
    wrap(*other.node, "(", " || ':00')");
    return {};
  }
  const std::size_t shared = std::min(layout.size(), date.layout.size());
  const std::string& longer = layout.size() > shared ? layout : date.layout;
  const bool begins_alike =
      layout.compare(0, shared, date.layout, 0, shared) == 0 && longer[shared] != '0';
  // A text without digits equals no date.
  if (orders ? layout.empty() || (begins_alike && layout.size() == shared) : !layout.contains('0'))
    return {};
  if (orders && begins_alike && !other.layout.empty()) return {};  // the call for `other` decides
  return refuse_or_warn(
      *date.node, spelled(date) + " gives texts like " + date.layout + ", and " + spelled(other) +
                      " is spelt differently; spell it alike, or compare time itself");
}

}  // namespace dunlin::query
