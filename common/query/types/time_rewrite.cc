// The walk of rewrite_times(), and the conversions and messages that its parts share.
#include "common/base/text/text.h"
#include "common/query/types/time_pass.h"
#include "common/query/types/zones.h"
#include "common/series/time_functions.h"

namespace dunlin::query {

Result<bool> rewrite_times(Types& types, series::ReadSet* read_set, bool is_saved,
                           const std::string& user_zone) {
  TimePass pass(types, read_set, is_saved);
  DUNLIN_ASSIGN(const bool has_times, pass.run());
  if (read_set != nullptr && !user_zone.empty()) pass.warn_of_other_zones(user_zone);
  return has_times;
}

Result<bool> rewrite_times_of_fill(Types& types, series::ReadSet& read_set) {
  TimePass pass(types, &read_set, false);
  pass.expect_no_stored_dates();
  return pass.run();
}

Result<bool> TimePass::run() {
  DUNLIN_TRY(trees_.visit([this](Node& node) { return visit(node); }));
  if (types_.too_deep()) return refusal("the statement is nested too deeply");
  return has_times_ || may_depend_on_parameters();
}

// A caller may keep the converted statement for other values, as it would not suit
// date_part(?1, a - b).
bool TimePass::may_depend_on_parameters() const {
  if (trees_.statement().parameters() == 0 || !trees_.root().is_changed()) return false;
  bool depends = false;
  sql::walk(trees_.root(), [&](const Node& node) {
    depends = depends || (node.change != nullptr && !suit_all_values_.contains(&node));
    return !depends;
  });
  return depends;
}

Result<void> TimePass::visit(Node& node) {
  // Asking for each type in the order of the text also keeps the recursion of Types flat.
  if (node.is_expression() && node.kind >= Kind::column && types_.of(node).is_time())
    has_times_ = true;
  switch (node.kind) {
    case Kind::column:
      return visit_first_time(node);
    case Kind::unary:
      if (node.name == "-") convert_factor(*node.first);
      return {};
    case Kind::binary:
      if (is_arithmetic(node)) return visit_arithmetic(node);
      if (!is_ordering(node) && !is_equality(node)) return {};
      return compare_rows({node.first, node.first->next},
                          is_ordering(node) ? Comparison::order : Comparison::equality);
    case Kind::like:
      if (types_.of(*node.first).holds != Holds::time) return {};
      return refusal("time is a number of microseconds, so match date(time) or time_text(time)");
    case Kind::between:
      return compare_rows({node.first, node.child(Role::low), node.child(Role::high)},
                          Comparison::order);
    case Kind::in:
      return visit_in(node);
    case Kind::choice: {
      if (node.first->role != Role::operand) return {};
      std::vector<Node*> rows = node.children(Role::when);
      rows.insert(rows.begin(), node.first);
      return compare_rows(rows, Comparison::equality);
    }
    case Kind::call:
      return visit_call(node);
    case Kind::cast:
      return visit_cast(node);
    case Kind::source:
      return visit_join(node);
    case Kind::select:
    case Kind::values:
      if (node.next != nullptr && node.next->role == Role::part) return {};
      return visit_compound(*node.parent);
    case Kind::table:
      visit_buckets(node);
      return visit_recursion(node);
    default:
      return {};
  }
}

// The later rows of a recursive table would compare as numbers, and its first one as a text.
Result<void> TimePass::visit_recursion(const Node& table) {
  const Node* const common = trees_.definition_of(table);
  if (common == nullptr || common != table.enclosing(Kind::common)) return {};
  const Node& query = *common->child(Role::query);
  const std::size_t width = types_.results_of(*types_.parts_of(query).front()).size();
  for (std::size_t i = 0; i < width; ++i) {
    if (types_.result_of(query, i).holds != Holds::time_or_text) continue;
    return refuse_or_warn(
        table,
        "a column of " + std::string(common->name) +
            " begins with a text and goes on with times; begin it with time_of('2026-03-01')");
  }
  return {};
}

// ---- conversions ----

// Makes a time of an operand that meets `time`.
Result<void> TimePass::convert(const Side& other, const Operand& time) {
  converted_.insert(other.node);
  if (other.holds == Holds::seconds) {
    return refusal("time is a number of microseconds, and " + spelled(other) +
                   " is not; write '2026-03-01 08:30' or now() - days(7)");
  }
  if (other.number() && series::is_time_in_other_unit(*other.number()) &&
      time.type.name == "time") {
    return suspect(
        "time is a number of microseconds, so the query means 1970 or the far future with", other);
  }
  if (other.is_number() || other.holds == Holds::null) return {};
  const std::string zone = other.is_text() && !other.zone().empty() ? other.zone() : time.zone();
  if (zone == kVaryingZone && other.is_text()) return needs_zone(other, "time_of()");

  if (other.in_query()) {
    if (other.width > 1 && other.is_text())
      return refusal("a time meets a text of " + spelled(other) + "; select time_of() of it there");
    if (other.width == 1) wrap(*other.node, kTimesOpen, times_close(zone));
    if (other.width > 1 && other.may_be_date()) convert_member(other, zone);
  } else if (other.spells("now")) {
    replace(other, "now()");
  } else {
    if (zone.empty() && is_wall_clock(other) && (other.text() || !has_column(*other.node)))
      in_utc_.try_emplace(other.node, nullptr);
    // Corrections store the result, so a literal time keeps the documented time_of().
    wrap(*other.node, other.is_word() ? "time_of(" : "as_time(", zone_argument(zone) + ")");
  }
  return {};
}

std::string TimePass::times_close(const std::string& zone) {
  return ") SELECT as_time(x" + zone_argument(zone) + ") FROM dunlin_times";
}

// Converts one of several results of a query.
void TimePass::convert_member(const Side& member, const std::string& zone) {
  std::string names, values;
  for (std::size_t i = 0; i < member.width; ++i) {
    const std::string comma = i == 0 ? "" : ", ", name = "x" + std::to_string(i);
    names.append(comma).append(name);
    values.append(comma).append(i == member.place ? "as_time(" + name + zone_argument(zone) + ")"
                                                  : name);
  }
  const std::string table = "dunlin_times" + std::to_string(member.place);
  wrap(*member.node, "WITH " + table + "(" + names + ") AS (",
       ") SELECT " + values + " FROM " + table);
}

// Wraps a node once, however many members of a list it meets.
void TimePass::wrap(Node& node, const std::string& open, const std::string& close) {
  if (wraps_.emplace(&node, open).second) node.wrap(open, close);
}

// Keeps the old operand, which may be a parameter.
void TimePass::replace(const Side& old, const std::string& sql) {
  wrap(*old.node, "ifnull(" + sql + ", ");
}

// Puts two texts around some arguments of a call, outside of their parentheses and conversions.
void TimePass::wrap_arguments(Node& first, const Node& last, const std::string& open,
                              const std::string& close) {
  Node& call = *first.parent;
  std::vector<sql::Piece> pieces{std::string(call.name) + "("};
  for (const Node* const each : call.children(Role::argument)) {
    if (each != call.first) pieces.emplace_back(", ");
    if (each == &first) pieces.emplace_back(open);
    pieces.emplace_back(each);
    if (each == &last) pieces.emplace_back(close);
  }
  pieces.emplace_back(")");
  call.respell(std::move(pieces));
}

std::string TimePass::zone_argument(const std::string& zone) {
  return zone.empty() ? "" : ", '" + zone + "'";  // no name of a zone has a quote
}

// Returns whether a text names a day or a time of day, and leaves the zone open.
bool TimePass::is_wall_clock(const Operand& of) {
  const std::string* const text = of.text();
  if (text == nullptr) return of.holds == Holds::date && of.zone().empty();
  const bool has_offset =
      text->find_first_of("Zz+") != text->npos || text->find('-', 10) != text->npos;
  return of.is_date() && !has_offset;
}

bool TimePass::has_column(Node& node) {
  bool found = false;
  sql::walk(node, [&found](const Node& each) {
    if (each.kind == Kind::table) found = true;
    if (each.kind == Kind::column && !each.name.starts_with("current_")) found = true;
    return !found;
  });
  return found;
}

// Returns the term with which an operand begins, also within a subquery.
Node& TimePass::first_term(Node& node) {
  Node* term = &node;
  while (is_arithmetic(*term) || term->kind == Kind::collate || term->kind == Kind::subquery ||
         term->kind == Kind::query || term->kind == Kind::select || term->kind == Kind::result)
    term = term->first;
  return *term;
}

// ---- messages ----

std::string TimePass::spelled(const Side& of) const {
  const std::string text = trees_.written(*of.node);
  return of.in_query() ? "(" + text + ")" : text;
}

Error TimePass::needs_zone(const Side& of, const std::string& remedy) const {
  return refusal("the zone for " + spelled(of) + " may differ by row; give it to " + remedy);
}

// SQLite would sum a word as 0, and sort '9' above 100.
Error TimePass::needs_number(const Side& field) const {
  return refusal("the field " + spelled(field) + " has only texts; write CAST(" + spelled(field) +
                 " AS REAL), in which a word is 0, or give the field a numeric type");
}

// Warns a query of a likely mistake, and refuses a correction. `example` ends the sentence.
Result<void> TimePass::suspect(const std::string& sentence, const Side& example) const {
  if (read_set_ == nullptr) return refusal(sentence + " " + spelled(example));
  read_set_->warn(Warning::Code::incomplete, sentence, spelled(example));
  return {};
}

// Refuses what SQLite would answer wrongly. Nobody can mend saved SQL at once, so that only warns.
Result<void> TimePass::refuse_or_warn(const Node& at, const std::string& why) const {
  if (read_set_ == nullptr || (!is_saved_ && trees_.view_of(at).empty())) return refusal(why);
  read_set_->warn(Warning::Code::approximate, kDoubtfulSql, why);
  return {};
}

void TimePass::note_utc_call(const Node& call) {
  in_utc_[&call] = call.children(Role::argument).back();
}

// Returns a node of `in_utc_` with a zone.
std::string TimePass::local_form(const Node& node, const std::string& zone) const {
  if (node.is(Kind::column, "current_date")) return "date('now'" + zone_argument(zone) + ")";
  if (node.kind == Kind::cast && in_utc_.at(&node) != nullptr)
    return std::string(node.name_of(Role::type).substr(0, 4)) + "(" + trees_.written(*node.first) +
           zone_argument(zone) + ")";
  std::string text(trees_.tree_of(node).written(node));
  const Node* const argument = in_utc_.at(&node);
  if (argument == nullptr) return "time_of(" + text + zone_argument(zone) + ")";
  return text.insert(argument->outer.end - node.span.begin, zone_argument(zone));
}

void TimePass::warn_of_other_zones(const std::string& zone) const {
  if (has_localtime_ && zones_differ(zone, "local"))
    read_set_->warn(Warning::Code::approximate,
                    "'localtime' means the zone of the server. For your own, name it as in",
                    "datetime(time" + zone_argument(zone) + ")");
  if (in_utc_.empty() || !zones_differ(zone, "")) return;
  (void)trees_.visit([&](const Node& node) -> Result<void> {
    if (!in_utc_.contains(&node) || zoned_.contains(&node)) return {};
    if (names_zones_ && in_utc_.at(&node) == nullptr) return {};
    const std::string view(trees_.view_of(node));
    read_set_->warn(Warning::Code::approximate,
                    "This SQL has days or times in UTC. For local ones, write",
                    local_form(node, zone) + (view.empty() ? "" : " in the view " + view));
    return {};
  });
}

}  // namespace dunlin::query
