// The part of rewrite_times() for functions and casts.
#include <sqlite3.h>

#include "common/query/types/calendar.h"
#include "common/query/types/exact_numbers.h"
#include "common/query/types/time_pass.h"
#include "common/query/types/zones.h"

namespace dunlin::query {

Result<void> TimePass::visit_call(Node& call) {
  if (is_among(call.name, {"date", "datetime", "time", "strftime", "julianday", "unixepoch"}))
    return visit_date_function(call);
  const std::vector<Node*> arguments = call.children(Role::argument);
  if (arguments.empty()) return {};
  if (is_among(call.name, {"min", "max"})) return compare_rows(arguments, Comparison::extreme);
  DUNLIN_TRY(visit_calendar_call(call, arguments.size()));
  const Side first = side(*arguments[0]);
  // to_integer() rounds halves to the even neighbour, as PostgreSQL does only with floats.
  if (call.name == "to_integer" && is_exact_fraction(types_, *first.node))
    wrap(*first.node, "round(");
  if (call.name == "nullif" && first.is_time())
    return compare_rows(arguments, Comparison::equality);
  if (call.name == "value_at" && arguments.size() > 2)
    return convert(side(*arguments[2]), Operand::time_in(""));
  if (call.name == "time_of" && arguments.size() == 1 && first.text() && is_wall_clock(first))
    note_utc_call(call);
  if ((is_among(call.name, {"time_bucket", "date_trunc"}) && arguments.size() > 1) ||
      (call.name == "time_text" && arguments.size() == 1))
    return inherit_zone(call, arguments);
  return check_argument(call, first);
}

// Refuses a text where a function needs a number, and a time where it needs a text.
Result<void> TimePass::check_argument(const Node& call, const Side& first) const {
  const bool adds = is_among(call.name, {"avg", "mean", "sum", "total"});
  if (adds && first.holds == Holds::text_field) return needs_number(first);
  if (call.name == "quantile_disc" && first.is_text())
    return refusal(spelled(first) + " is a text, and percentiles take numbers or times");
  if ((adds || is_among(call.name, {"median", "percentile", "round", "abs"})) && first.is_date())
    return refuse_or_warn(
        call, spelled(first) + " is a text; give " + std::string(call.name) + "() the time itself");
  if (is_among(call.name, {"substr", "substring"}) && first.type.name == "time" &&
      first.holds == Holds::time)
    return refuse_or_warn(
        call, "time is a number of microseconds, so write date(time) or strftime('%Y-%m', time)");
  return {};
}

// Gives time_bucket(), date_trunc() or time_text() the zone of its time, unless it names one.
Result<void> TimePass::inherit_zone(Node& call, const std::vector<Node*>& arguments) {
  const bool buckets = arguments.size() > 1;
  const Side time = side(*arguments[buckets ? 1 : 0]);
  if (!time.is_time()) return {};
  if (buckets && !zone_among(types_.of(std::span(arguments).subspan(2))).empty()) return {};
  if (time.type.zone.empty()) {
    const Operand width = types_.of(*arguments[0]);
    if (buckets && (!width.text() || exceeds_hour(*width.text()))) note_utc_call(call);
  } else if (time.type.zone != kVaryingZone) {
    wrap_arguments(*arguments.back(), *arguments.back(), "", zone_argument(time.type.zone));
  } else if (buckets) {
    return needs_zone(time, std::string(call.name) + "()");
  }
  return {};
}

// The buckets of a view do not take the zone of a request.
void TimePass::visit_buckets(const Node& table) {
  if (table.child(Role::argument) == nullptr || table.parent->kind != Kind::source ||
      trees_.view_of(table).empty())
    return;
  const std::optional<Operand> time = types_.column_of(*table.parent, "time");
  if (time && time->is_long_bucket && time->zone().empty()) note_utc_call(table);
}

Result<void> TimePass::visit_cast(Node& cast) {
  const Side inner = side(*cast.first);
  const std::string_view words = cast.name_of(Role::type);
  if (calendar_cast(inner, words)) return convert_calendar_cast(cast);
  const std::string type(words.substr(0, words.find(' ')));
  const bool is_time = inner.is_time() && !inner.may_be_length;
  const bool to_number = is_among(
      type, {"int", "integer", "bigint", "real", "double", "float", "numeric", "decimal", "blob"});
  if (is_time ? to_number : !inner.is_date() || is_text_type(type)) return {};
  return refuse_or_warn(cast, "SQLite does not know that " + spelled(inner) +
                                  " is a time, so this CAST would give another value; write " +
                                  (is_time ? spelled(inner) : "time_of(" + spelled(inner) + ")"));
}

// ---- the date functions of SQLite ----

Result<void> TimePass::visit_date_function(Node& node) {
  const DateCall call = read_date_call(types_, node);
  if (call.format != nullptr) {
    const Side format = side(*call.format);
    if (format.is_time() || (format.is_date() && !format.text()))
      return refuse_or_warn(node,
                            "strftime() begins with the format, as in strftime('%Y-%m-%d', time)");
    if (!call.arguments.empty()) DUNLIN_TRY(visit_format(format));
  }
  if (call.arguments.empty()) return {};
  has_times_ = true;
  has_localtime_ = has_localtime_ || call.converts;
  if (call.late_zone)
    return refusal(
        "write the zone directly after the time, as in date(time, 'Europe/Berlin', '-1 day')");
  if (call.names_zone && call.converts)
    return refusal("a date function takes a zone, or 'localtime' or 'utc', but not both");

  const Operand value = types_.of(*call.arguments[0]);
  // The present with its time of day is the same instant in all zones.
  const bool is_today = value.spells("now") && types_.of(node).type.zone == kAnyZone;
  if ((value.is_time() || is_today) && call.zone.empty() && !call.counts && !call.converts)
    in_utc_[&node] = call.arguments[0];
  if (!value.is_time() && !call.names_zone) return {};
  return give_text_of_time(node, call);
}

// SQLite answers NULL for a part of a format that its version lacks.
Result<void> TimePass::visit_format(const Side& format) {
  const std::string text = format.text() ? *format.text() : "";
  const std::string known = std::string("%dfFHjJmMsSTwWY") +
                            (sqlite3_libversion_number() >= 3'046'000 ? "eGgIklpPRuUV" : "");
  std::string plain;
  bool changed = false;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const std::string part = text[at] == '%' ? text.substr(at++, 2) : text.substr(at, 1);
    if (part.size() == 2 && !known.contains(part[1]))
      return refusal("strftime() lacks " + part +
                     "; it has %Y %m %d %H %M %S %f %F %T %j %w %W %s %J");
    changed = changed || part == "%F" || part == "%T";
    plain += part == "%F" ? "%Y-%m-%d" : part == "%T" ? "%H:%M:%S" : part == "'" ? "''" : part;
  }
  if (changed) replace(format, "'" + plain + "'");
  return {};
}

// Gives a date function the text of its time, as the clocks of its zone show it.
Result<void> TimePass::give_text_of_time(const Node& node, const DateCall& call) {
  const Side time = side(*call.arguments[0]);
  if (time.holds != Holds::time) DUNLIN_TRY(convert(time, time));
  if (call.arguments.size() > 1) {
    const Side next = side(*call.arguments[1]);
    if (next.spells("unixepoch") || next.spells("auto")) replace(next, "'+0 days'");
    if (call.counts && !call.zone.empty())
      return refusal("seconds and Julian days have no zone; give them a result of date_trunc()");
  }
  if (call.counts || call.zone.empty() || call.converts) {
    wrap(*time.node, "time_text(");
  } else if (call.names_zone) {
    wrap_arguments(*time.node, *call.arguments[1], "substr(time_text(", "), 1, 23)");
  } else if (call.zone == kVaryingZone) {
    return needs_zone(time, std::string(node.name) + "()");
  } else {
    wrap(*time.node, "substr(time_text(", zone_argument(call.zone) + "), 1, 23)");
  }
  return {};
}

}  // namespace dunlin::query
