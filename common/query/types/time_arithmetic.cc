// The part of rewrite_times() for sums, products and quotients.
#include <cmath>
#include <ranges>

#include "common/query/types/time_pass.h"

namespace dunlin::query {

namespace {

// Returns the sums of `a + b - c`, beginning with the innermost one.
std::vector<Node*> chain_of_sums(Node& last) {
  std::vector<Node*> sums{&last};
  while (is_sum(*sums.back()->first) && !has_parentheses(*sums.back()->first))
    sums.push_back(sums.back()->first);
  std::ranges::reverse(sums);
  return sums;
}

// SQLite divides two lengths without the fraction. That suits the number of a bucket, but no result
// that is summed, rounded or divided by, and no pause between two rows.
bool wants_fraction(Node& quotient) {
  Node* whole = &quotient;
  while (!has_parentheses(*whole) && whole->parent != nullptr && is_arithmetic(*whole->parent))
    whole = whole->parent;
  for (const Node* const call : sql::find_all(*whole, Kind::call)) {
    if (is_among(call->name, {"lead", "lag"})) return true;
  }
  for (const Node* each = whole; each->parent != nullptr && each->parent->is_expression();
       each = each->parent) {
    const Node& user = *each->parent;
    if (user.is(Kind::binary, "/") && each->role == Role::right) return true;
    if (user.kind == Kind::cast || user.is(Kind::call, "floor")) return false;
    if (each->role == Role::argument &&
        is_among(user.name, {"sum", "total", "avg", "mean", "round"}))
      return true;
  }
  return false;
}

}  // namespace

Result<void> TimePass::visit_arithmetic(Node& node) {
  if (!is_among(node.name, {"+", "-", "*", "/", "%"})) return {};
  const bool goes_on = node.role == Role::left && is_sum(*node.parent) && !has_parentheses(node);
  if (is_sum(node) && !goes_on) DUNLIN_TRY(visit_sums(node));

  const Side left = side(*node.first), right = side(*node.first->next);
  for (const Side* const term : {&left, &right}) {
    if (is_among(node.name, {"*", "/"})) convert_factor(*term->node);
    // A product that meets a time may scale a text of digits, as in strftime('%s000') * 1000.
    const bool is_meant =
        converted_.contains(term->node) ||
        (term == &left && node.name == "*" && !left.text() && converted_.contains(&node));
    if (expects_stored_dates_ && term->holds == Holds::any && !converted_.contains(term->node)) {
      // With a number in place of the text, a sum would take dates.
      const bool adds_text = is_sum(node) && (left.text() != nullptr || right.text() != nullptr);
      if (!adds_text) suit_all_values_.insert(term->node);
      wrap(*term->node, "no_date(");
    }
    if (!term->is_date() || is_meant) continue;
    DUNLIN_TRY(refuse_or_warn(
        node, spelled(*term) + " is a text, and SQLite would compute with its first number; cast "
                               "it with ::date, or write time_of() of it"));
  }
  if (node.name == "/" && left.type.unit == "us" && right.type.unit == "us" && wants_fraction(node))
    wrap(*right.node, "CAST(", " AS REAL)");
  if (node.name == "/" && types_.of(node).is_decimal) wrap(*right.node, "CAST(", " AS REAL)");
  // A time stays a whole number.
  if (node.name == "*" && (left.is_decimal || right.is_decimal) && types_.of(node).is_length())
    node.respell({"to_integer(", left.node, " * ", right.node, ")"});
  // SQLite's % drops the fraction.
  if (node.name == "%" && left.is_decimal && left.type.name == "double")
    node.respell({"mod(", left.node, ", ", right.node, ")"});
  return {};
}

// An interval that is multiplied or negated has a fixed length.
void TimePass::convert_factor(Node& factor) {
  if (types_.of(factor).is_interval()) wrap(factor, "as_duration(");
}

Result<void> TimePass::visit_sums(Node& last) {
  const std::vector<Node*> sums = chain_of_sums(last);
  // A text without a zone takes that of the time with which its sum is compared.
  const Operand first = types_.of(*sums.front()->first);
  const Node* const term = &first_term(*sums.front());
  const auto met = met_zones_.find(term);
  const bool has_own_zone =
      first.is_local_clock() ||
      (!zoned_.contains(term) && (first.is_number() || !first.zone().empty()));
  const std::string zone = has_own_zone || met == met_zones_.end() ? first.zone() : met->second;
  for (Node* const sum : sums) {
    DUNLIN_ASSIGN(const bool is_of_dates, convert_date_sum(*sum));
    if (is_of_dates) continue;
    DUNLIN_TRY(convert_sum(*sum, zone));
    keep_local_clock(*sum);
    DUNLIN_TRY(check_unit(*sum));
  }
  return {};
}

// Whatever has a length added to it is a time.
Result<void> TimePass::convert_sum(Node& sum, const std::string& zone) {
  const Side left = side(*sum.first), right = side(*sum.first->next);
  if (left.is_interval() && !right.is_length())
    return refusal("write the interval " + spelled(left) + " after the time");
  convert_factor(*left.node);
  for (const Side* const term : {&left, &right}) {
    if (term->holds == Holds::time_or_text && !right.is_length()) DUNLIN_TRY(convert(*term, *term));
  }
  if (right.is_length() && left.takes_length()) {
    DUNLIN_TRY(convert(left, Operand::time_in(zone)));
    if (!right.is_interval()) return {};
    if (zone == kVaryingZone)
      return refusal("the zone for " + spelled(left) + " may differ by row; add hours() or days()");
    sum.respell({"add_interval(", left.node, sum.name == "+" ? ", 1, " : ", -1, ", right.node,
                 zone_argument(zone) + ")"});
  } else if (right.is_interval()) {
    convert_factor(*right.node);
  } else if (right.is_time() && left.may_be_date()) {
    return convert(left, right);
  } else if (left.is_time() ? right.may_be_date() || right.holds == Holds::seconds
                            : left.is_length() && right.may_be_date()) {
    return convert(right, left);
  }
  return {};
}

// Notices a number of seconds or milliseconds that is added to a time.
Result<void> TimePass::check_unit(const Node& sum) {
  const Side right = side(*sum.first->next);
  if (right.number() == nullptr || !types_.of(*sum.first).is_time()) return {};
  const double micros = std::round(*right.number());
  const auto is_multiple = [micros](double of) { return std::fmod(micros, of) == 0; };
  // Readings may well be a fraction of a second apart, so beside a column only hours stand out.
  const bool seconds = !is_multiple(1e6) && (sum.first->kind != Kind::column || is_multiple(3600));
  const bool milliseconds = is_multiple(86'400e3) && !is_multiple(60e6);
  if (micros <= 1 || micros >= 1e15 || !(seconds || milliseconds)) return {};
  return suspect(
      "time is a number of microseconds, so write days(7), hours(1) or minutes(0.5) in place of",
      right);
}

// Returns both parts of `a - b` if they may be dates, and else nothing.
std::vector<TimePass::Side> TimePass::subtracted_dates(const Side& of) {
  if (!is_sum(*of.node)) return {};
  const Node& first = *chain_of_sums(*of.node).front();
  const Side left = side(*first.first), right = side(*first.first->next);
  if (first.name != "-" || !left.may_be_date() || !right.may_be_date()) return {};
  return {left, right};
}

}  // namespace dunlin::query
