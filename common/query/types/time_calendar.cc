// The part of rewrite_times() for PostgreSQL's dates and times. calendar.h has their types.
#include "common/query/dialect/dialect.h"
#include "common/query/types/calendar.h"
#include "common/query/types/time_pass.h"
#include "common/series/functions/interval.h"

namespace dunlin::query {

namespace {

void append_arguments(Node& call, const std::string& name, const std::string& more) {
  std::vector<sql::Piece> pieces{name + "("};
  for (const Node* const each : call.children(Role::argument))
    pieces.insert(pieces.end(), {each == call.first ? "" : ", ", each});
  pieces.emplace_back(more + ")");
  call.respell(std::move(pieces));
}

// Returns the arguments with which to_text() prints a time.
const char* text_form_of(const Operand& time) {
  return time.is_naive ? ", 'timestamp'" : ", 'timestamptz'";
}

}  // namespace

// Returns the argument that gives a function the zone of a time, or "".
Result<std::string> TimePass::zone_argument_for(const Side& time, const Node& user) const {
  if (!time.is_time()) return std::string();
  if (time.zone() != kVaryingZone) return zone_argument(time.zone());
  return needs_zone(time, user.kind == Kind::call ? std::string(user.name) + "()" : "datetime()");
}

// Turns the number that a sum or a bucket makes of a local clock back into such a text.
void TimePass::keep_local_clock(Node& node) {
  if (!types_.of(node).is_local_clock()) return;
  if (node.kind == Kind::call) append_arguments(node, std::string(node.name), "");
  const bool is_respelled = node.change != nullptr && node.change->respelled;
  std::vector<sql::Piece> pieces =
      is_respelled ? node.change->pieces
                   : std::vector<sql::Piece>{node.first, " " + std::string(node.name) + " ",
                                             node.first->next};
  pieces.insert(pieces.begin(), "to_text(");
  pieces.emplace_back(", 'timestamp')");
  node.respell(std::move(pieces));
}

Result<void> TimePass::convert_calendar_cast(Node& cast) {
  const Side inner = side(*cast.first);
  const Node& type = *cast.child(Role::type);
  const std::string_view to = time_type_of(type.name);
  DUNLIN_ASSIGN(const std::string zone, zone_argument_for(inner, cast));
  has_times_ = true;
  if ((to == "date" || to == "time") && inner.is_time() && zone.empty())
    in_utc_[&cast] = inner.node;

  if (to.empty()) {
    const std::string size(type.first != nullptr ? type.first->name : "99");
    cast.respell(
        {"substr(to_text(", inner.node, text_form_of(inner) + zone + "), 1, " + size + ")"});
  } else if (to == "time") {
    cast.respell({"to_text(", inner.node, ", 'time'" + zone + ")"});
  } else if (to != "date") {
    cast.respell({"(", inner.node, ")"});
    if (!types_.of(cast).is_local_clock()) return convert(inner, Operand::time_in(inner.zone()));
  } else if (!inner.is_time()) {
    cast.respell({"date(", inner.node, ")"});
  } else {
    if (inner.holds != Holds::time) DUNLIN_TRY(convert(inner, inner));
    cast.respell({zone.empty() ? "date(time_text(" : "date(substr(time_text(", inner.node,
                  zone.empty() ? "))" : zone + "), 1, 23))"});
  }
  return {};
}

// Returns whether a sum is one of DateSum.
Result<bool> TimePass::convert_date_sum(Node& sum) {
  const Side left = side(*sum.first), right = side(*sum.first->next);
  const DateSum kind = date_sum_of(left, sum.name == "+", right);
  const bool is_open = expects_stored_dates_ && is_open_sum(sum, left, right);
  if (kind == DateSum::none && !is_open) return false;
  // Two dates that are compared with a length have become times.
  if (converted_.contains(left.node) && converted_.contains(right.node)) return true;
  if (kind == DateSum::length_between) {
    DUNLIN_TRY(convert(left, Operand::time_in(right.zone())));
    DUNLIN_TRY(convert(right, Operand::time_in(left.zone())));
    return true;
  }
  converted_.insert({left.node, right.node});
  if (is_open) suit_all_values_.insert(&sum);
  if (is_open && types_.of(sum).may_be_difference) {
    sum.respell({"date_difference(", left.node, ", ", right.node, ")"});
  } else if (is_open) {
    sum.respell({"date_sum(", left.node, sum.name == "+" ? ", 1, " : ", -1, ", right.node, ")"});
  } else if (kind == DateSum::days_between) {
    sum.respell({"days_between(", left.node, ", ", right.node, ")"});
  } else if (kind == DateSum::days_and_date) {
    sum.respell({"add_days(", right.node, ", ", left.node, ")"});
  } else {
    sum.respell({"add_days(", left.node, sum.name == "+" ? ", (" : ", -(", right.node, "))"});
  }
  return true;
}

// AT TIME ZONE makes a local clock of a time, and a time of a clock without a zone.
Result<void> TimePass::visit_timezone(Node& call) {
  const Side value = side(*call.first->next);
  names_zones_ = has_times_ = true;
  if (value.is_naive) {
    DUNLIN_ASSIGN(const std::string zone, zone_argument_for(value, call));
    if (!zone.empty()) wrap(*value.node, "to_text(", ", 'timestamp'" + zone + ")");
    append_arguments(call, "time_at", "");
  } else if (!value.is_time() && value.zone() != "UTC" && value.holds != Holds::null &&
             !value.number()) {
    return refusal("AT TIME ZONE needs to know whether " + spelled(value) +
                   " has a zone; write ::timestamp after a local clock, and else ::timestamptz");
  }
  return {};
}

// PostgreSQL splits the difference of two times into days and hours, but not a sum of lengths.
Result<void> TimePass::convert_part_of_length(Node& call, const Side& length) {
  const Operand field = types_.of(*call.first);
  const auto unit = series::interval_unit(field.text() != nullptr ? *field.text() : "");
  const std::int64_t micros = unit ? unit->micros : 0;
  const bool is_split = length.node->is(Kind::binary, "-") &&
                        (length.holds == Holds::scaled || length.may_be_difference);
  const char* const part = micros == series::kMicrosPerSecond      ? " % minutes(1) / 1e6)"
                           : micros == series::kMicrosPerMinute    ? " / minutes(1) % 60)"
                           : !is_split                             ? nullptr
                           : micros == series::kMicrosPerHour      ? " / hours(1) % 24)"
                           : micros == 24 * series::kMicrosPerHour ? " / days(1))"
                                                                   : nullptr;
  if (part == nullptr)
    return refusal(spelled(length) +
                   " is a length; divide its seconds, as in extract(epoch FROM x) / 3600");
  std::vector<sql::Piece> pieces{"(to_integer(", length.node, ")" + std::string(part)};
  // The statement must keep a parameter that names the field.
  if (call.first->kind != Kind::text) {
    pieces.insert(pieces.begin(), {"iif(", call.first, " IS NULL, NULL, "});
    pieces.emplace_back(")");
  }
  call.respell(std::move(pieces));
  return {};
}

// Gives date_part() or to_char() the zone of its time, unless it names one.
Result<void> TimePass::visit_reading_of_time(Node& call) {
  const bool is_part = call.name == "date_part";
  const Side time = side(is_part ? *call.first->next : *call.first);
  const Operand field = is_part ? types_.of(*call.first) : Operand();
  if (field.spells("epoch") && (time.is_time() || time.is_length() || time.holds == Holds::scaled))
    return {};
  if (time.may_be_difference) {
    if (!is_part || !time.node->is(Kind::binary, "-"))
      return refusal(spelled(time) +
                     " may be a length; cast the subtracted columns with "
                     "::timestamp, or with ::int if they have lengths");
    for (Node* const each : {time.node->first, time.node->first->next}) {
      const Side term = side(*each);
      if (term.holds != Holds::any) continue;
      wrap(*each, "as_date(");  // a number may be a time or a length, in any unit
      DUNLIN_TRY(convert(term, Operand::time_in(time.zone())));
    }
    return field.spells("epoch") ? Result<void>() : convert_part_of_length(call, time);
  }
  if (is_part && time.type.unit == "us") return convert_part_of_length(call, time);
  if (time.is_number() && !time.is_time() && time.number() == nullptr) {
    return refusal(std::string(call.name) + "() needs a time, and " + spelled(time) +
                   " is a number; write to_timestamp(x) for seconds, or printf() for its digits");
  }
  DUNLIN_ASSIGN(const std::string zone, zone_argument_for(time, call));
  if (!zone.empty()) append_arguments(call, std::string(call.name), zone);
  if (zone.empty() && time.is_time() && !field.spells("minute") && !field.spells("second"))
    note_utc_call(call);
  return {};
}

// Tells to_text() what a number stands for.
Result<void> TimePass::visit_to_text(Node& call) {
  const Side value = side(*call.first);
  if (value.type.unit == "us" || value.may_be_length ||
      (value.may_be_difference && value.is_time()))
    return refusal(spelled(value) +
                   " is a length; write extract(epoch FROM x)::text for its seconds");
  DUNLIN_ASSIGN(const std::string zone, zone_argument_for(value, call));
  if (value.is_time()) append_arguments(call, "to_text", text_form_of(value) + zone);
  if (value.type.name == "bool") append_arguments(call, "to_text", ", 'boolean'");
  return {};
}

Result<void> TimePass::visit_calendar_call(Node& call, std::size_t arguments) {
  if (call.name == "timezone" && arguments == 2) return visit_timezone(call);
  if (is_among(call.name, {"date_part", "to_char"}) && arguments == 2)
    return visit_reading_of_time(call);
  if (call.name == "to_text" && arguments == 1) return visit_to_text(call);
  if (call.name == "add_interval" && arguments == 3) {
    const Side time = side(*call.first);
    if (time.zone() == kVaryingZone) return needs_zone(time, "add_interval()");
    if (!time.zone().empty()) append_arguments(call, "add_interval", zone_argument(time.zone()));
  }
  if (is_among(call.name, {"add_interval", "date_bin", "date_trunc", "time_bucket"}))
    keep_local_clock(call);
  return {};
}

}  // namespace dunlin::query
