#include "gateway/formulas/condition.h"

#include <cmath>

#include "common/base/text/units.h"
#include "common/base/time/wall_clock.h"
#include "common/query/aggregate_scan.h"
#include "common/query/views.h"
#include "gateway/formulas/formula_units.h"
#include "gateway/formulas/tracks.h"

namespace dunlin::formulas {

namespace {

using Kind = Formula::Operand::Kind;
using series::ChosenFields;

const std::chrono::milliseconds kTimeMax = query::QueryLimits().time_max;

// The series of an operand, and what they are now.
struct Present {
  Members members = {};
  std::vector<double> values = {};     // kNoValue for a stale one
  std::vector<double> unchanged = {};  // the result of that test, if the operand has it
};

Result<std::int64_t> window_of(const Formula::Operand& operand) {
  const Result<Duration> length = parse_duration(operand.length, std::chrono::days(366));
  if (length.ok() && *length >= std::chrono::seconds(1)) return length->count();
  return refusal("a rule looks back for a fixed time from 1s to 366d, such as 1h or 30d");
}

// Returns the view that has STREAM.FIELD, with only that field.
Result<std::optional<query::View>> view_with(query::Reader& reader, const std::string& name) {
  for (std::size_t dot = 0; (dot = name.find('.', dot + 1)) != name.npos;) {
    DUNLIN_ASSIGN(std::optional<query::View> view, query::find_view(reader, name.substr(0, dot)));
    if (!view || std::ranges::count(view->fields, name.substr(dot + 1)) == 0) continue;
    view->fields = {name.substr(dot + 1)};
    return view;
  }
  return std::optional<query::View>();
}

// Only a view with few recent rows is read far.
Result<Present> present_of_view(query::Reader& reader, const Formula::Operand& operand,
                                const query::View& view) {
  if (operand.kind != Kind::value)
    return refusal("\"increase\", \"sum\" and \"unchanged\" need a stream, and " + view.name +
                   " is a view");
  for (const rules::Condition::TagTest& test : operand.selector) {
    if (test.key != "device" && std::ranges::count(view.tags, test.key) == 0)
      return refusal(view.name + " has no tag " + test.key);
  }
  struct Newest {
    Member member;
    double value = 0;
    UsualPause pause = {};
  };
  std::map<std::string, Newest> all;
  const UtcMicros now = utc_now();
  bool has_pause = false;
  const auto take = [&](const query::ViewRow& row) {
    const Member member{row.node, row.device, row.tags, nullptr, row.time};
    const std::optional<double> number = series::Datum::of(row.fields[0]).as_number();
    if (!number || !selects(operand, member, reader.catalog())) return true;
    Newest& known = all.try_emplace(member.key(), Newest{member}).first->second;
    if (row.time > known.member.newest) known.pause.add(row.time - known.member.newest);
    has_pause = has_pause || row.time > known.member.newest;
    known.member.newest = row.time;
    known.value = *number;
    return true;
  };
  for (const std::int64_t days : {2, 20, 400}) {
    all.clear();
    const series::Selector recent{.time_min = now - days * series::kDayMicros, .time_max = now};
    DUNLIN_TRY(query::read_view(reader, view, recent, true, take));
    if (has_pause) break;
  }
  Present present;
  for (const auto& [key, each] : all) {
    present.members.push_back(each.member);
    const bool is_stale = now - each.member.newest > each.pause.age_max(operand.may_rest);
    present.values.push_back(is_stale ? kNoValue : each.value);
  }
  return present;
}

class PresentReader {
 public:
  // With `at`, that time stands for the present.
  PresentReader(Snapshot& context, std::optional<UtcMicros> at)
      : context_(context), now_(at.value_or(utc_now())), is_past_(at.has_value()) {}

  Result<Present> read(const Formula::Operand& operand, const ChosenFields& field) {
    DUNLIN_TRY(check_operand(operand, field));
    DUNLIN_ASSIGN(Present present,
                  is_past_ ? past_values(operand, field) : newest_values(operand, field));
    if (operand.kind == Kind::value) return present;
    DUNLIN_ASSIGN(const std::int64_t window, window_of(operand));
    DUNLIN_ASSIGN(const bool amounts, are_amounts(context_, operand, field, present.members));
    present.unchanged.assign(present.members.size(), kNoValue);
    for (std::size_t i = 0; i < present.members.size(); ++i) {
      if (std::isnan(present.values[i])) continue;
      // The window ends with the newest reading, so neither silence nor delay changes the result.
      const UtcMicros end = present.members[i].newest;
      const auto over = [&](const char* aggregate, TimeSpan times) {
        return aggregate_of(field, request_for(present.members, {i}, times), aggregate);
      };
      if (operand.kind == Kind::unchanged) {
        DUNLIN_ASSIGN(present.unchanged[i],
                      is_unchanged(field, present, i, {end - window + 1, end}));
      } else if (operand.kind == Kind::sum || amounts) {
        DUNLIN_ASSIGN(present.values[i], over("sum", {end - window + 1, end}));
      } else {
        DUNLIN_ASSIGN(present.values[i], over("increase", {end - window, end - 1}));
      }
    }
    return present;
  }

 private:
  Result<Present> newest_values(const Formula::Operand& operand, const ChosenFields& field) {
    Present present;
    DUNLIN_ASSIGN(present.members, members_of(context_, operand, field, &present.values));
    if (const Value* const value = Value::of(context_, field)) {
      DUNLIN_TRY(set_computed(*value, present));
      return present;
    }
    std::set<std::size_t> old;
    UsualPause shortest;
    shortest.add(1);
    for (std::size_t i = 0; i < present.members.size(); ++i) {
      if (now_ - present.members[i].newest > shortest.age_max(operand.may_rest)) old.insert(i);
    }
    if (old.empty()) return present;
    const series::ReadSet asked = context_.read_set;
    DUNLIN_ASSIGN(Tracks tracks,
                  TrackReader(context_).read(field, request_for(present.members, old, {now_, now_}),
                                             {.before = UsualPause::kPauses + 1}));
    context_.read_set = asked;
    for (const std::size_t i : old) {
      const UsualPause usual = tracks[i].end_old_values(0, false);
      if (now_ - present.members[i].newest > usual.age_max(operand.may_rest))
        present.values[i] = kNoValue;
    }
    return present;
  }

  Result<Present> past_values(const Formula::Operand& operand, const ChosenFields& field) {
    if (Value::of(context_, field) != nullptr)
      return {Errc::unsupported, operand.name + " is a computed value"};
    DUNLIN_ASSIGN(const Members members, members_of(context_, operand, field));
    Present present;
    if (members.empty()) return present;
    std::set<std::size_t> all;
    for (std::size_t i = 0; i < members.size(); ++i) all.insert(i);
    DUNLIN_ASSIGN(Tracks tracks,
                  TrackReader(context_).read(field, request_for(members, all, {now_, now_}),
                                             {.before = UsualPause::kPauses + 1}));
    for (auto& [i, track] : tracks) {
      std::erase_if(track.samples, [&](const Track::Sample& each) { return each.time > now_; });
      if (track.samples.empty()) continue;
      const Track::Sample last = track.samples.back();
      const bool is_stale =
          now_ - last.time > track.end_old_values(0, false).age_max(operand.may_rest);
      present.members.emplace_back(members[i]).newest = last.time;
      present.values.push_back(is_stale ? kNoValue : last.value);
    }
    return present;
  }

  // A computed value is what latest() gives, and is stale if one of its fields is.
  Result<void> set_computed(const Value& value, Present& present) {
    std::set<std::size_t> all;
    for (std::size_t i = 0; i < present.members.size(); ++i) all.insert(i);
    present.values.assign(all.size(), kNoValue);
    if (all.empty()) return {};
    const query::SeriesRequest request = request_for(present.members, all, kAllTimes);
    DUNLIN_ASSIGN(const auto cursor, value.open(context_, request, Value::Use::latest));
    std::map<std::string, std::size_t> places;
    while (true) {
      DUNLIN_ASSIGN(const series::Batch* const batch, cursor->next());
      if (batch == nullptr) break;
      const std::size_t i = member_in(cursor->series(batch->series).label);
      present.values[i] = batch->fields[0][0].number();
      present.members[i].newest =
          std::min(present.members[i].newest, std::max(now_, batch->times[0]));
      places[present.members[i].key()] = i;
    }
    DUNLIN_ASSIGN(const Plan* const plan, value.plan(context_));
    for (std::size_t n = 0; n < value.fields.size(); ++n) {
      if (value.formula.operands[n].may_rest) continue;
      DUNLIN_ASSIGN(const Present inner, newest_values(value.formula.operands[n], value.fields[n]));
      std::set<std::string> fresh;
      for (std::size_t i = 0; i < inner.members.size(); ++i) {
        if (!std::isnan(inner.values[i])) fresh.insert(inner.members[i].key());
      }
      for (const Pair& pair : plan->pairs) {
        const auto place = places.find(pair.key());
        if (place != places.end() && !fresh.contains(plan->members[n][pair.members[n]].key()))
          present.values[place->second] = kNoValue;
      }
    }
    return {};
  }

  Result<double> aggregate_of(const ChosenFields& field, query::SeriesRequest request,
                              const char* aggregate) {
    DUNLIN_ASSIGN(request.aggregates.emplace_back(), query::parse_aggregate(aggregate));
    query::AggregateScan scan(context_, std::move(request), field);
    DUNLIN_ASSIGN(const query::GroupBuckets* const group, scan.next());
    if (group == nullptr || group->buckets.empty()) return kNoValue;
    return series::Datum::of(scan.value(0, 0)).as_number().value_or(kNoValue);
  }

  // A series that has begun within the window is undecided, unless it has changed.
  Result<double> is_unchanged(const ChosenFields& field, const Present& present, std::size_t i,
                              TimeSpan window) {
    for (const char* const aggregate : {"min", "max"}) {
      DUNLIN_ASSIGN(const double extreme,
                    aggregate_of(field, request_for(present.members, {i}, window), aggregate));
      if (extreme != present.values[i]) return 0.0;
    }
    const TimeSpan before{window.first - 1, window.first - 1};
    DUNLIN_ASSIGN(Tracks tracks,
                  TrackReader(context_).read(field, request_for(present.members, {i}, before),
                                             {.before = 1}));
    std::vector<Track::Sample>& samples = tracks[i].samples;
    std::erase_if(samples, [&](const Track::Sample& each) { return each.time > before.last; });
    return samples.empty() ? kNoValue : samples.back().value == present.values[i] ? 1.0 : 0.0;
  }

  Snapshot& context_;
  const UtcMicros now_;
  const bool is_past_;
};

// The day's energy times the present price is not the day's cost.
Result<void> check_windows(const Formula& formula) {
  for (const Formula::Operand& total : formula.operands) {
    if (total.kind != Kind::increase && total.kind != Kind::sum) continue;
    DUNLIN_ASSIGN(const std::int64_t window, window_of(total));
    for (const Formula::Operand& each : formula.operands) {
      if (each.kind == Kind::value && each.side == total.side && window > series::kHourMicros)
        return refusal(each.name + " may change within " + total.length +
                       "; save the product as a computed value, and test its sum()");
    }
  }
  return {};
}

Result<std::vector<Present>> read_operands(query::Reader& reader, const Formula& formula,
                                           std::optional<UtcMicros> at = {}) {
  std::vector<Present> all(formula.operands.size());
  std::vector<std::size_t> of_views;
  std::set<std::string> streams;
  DUNLIN_TRY(reader.scan(kTimeMax, [&](Snapshot& context) -> Result<void> {
    for (std::size_t i = 0; i < all.size(); ++i) {
      DUNLIN_ASSIGN(const auto field, find_field(context, formula.operands[i].name));
      if (!field) {
        of_views.push_back(i);
        continue;
      }
      streams.insert(field->stream->name);
      DUNLIN_ASSIGN(all[i], PresentReader(context, at).read(formula.operands[i], *field));
      for (Member& each : all[i].members) each.log = nullptr;
    }
    return {};
  }));
  for (const std::size_t i : of_views) {
    const std::string& name = formula.operands[i].name;
    DUNLIN_ASSIGN(const std::optional<query::View> view, view_with(reader, name));
    if (!view)
      DUNLIN_TRY(reader.scan(kTimeMax, [&](Snapshot& context) -> Result<void> {
        return unknown_field(context, name);
      }));
    if (at) return {Errc::unsupported, name + " belongs to a view"};
    streams.insert(view->name);
    DUNLIN_ASSIGN(all[i], present_of_view(reader, formula.operands[i], *view));
  }
  // A device that lacks one of the streams would have no series.
  if (formula.has(Formula::Op::any) && streams.size() > 1)
    return refusal("\"or\" needs the fields of one stream; add a rule for each side");
  return all;
}

}  // namespace

Result<Origin> origin_of(query::Reader& reader, const std::string& name) {
  Origin origin = Origin::nothing;
  DUNLIN_TRY(reader.scan(kTimeMax, [&](Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const auto field, find_field(context, name));
    if (field) origin = Value::of(context, *field) ? Origin::value : Origin::stream;
    return {};
  }));
  if (origin != Origin::nothing) return origin;
  DUNLIN_ASSIGN(const auto view, view_with(reader, name));
  return view ? Origin::view : origin;
}

Result<Formula> parse_with(query::Reader& reader, const std::string& text) {
  series::Corrections corrections;
  DUNLIN_TRY(reader.scan(kTimeMax, [&](Snapshot& context) {
    corrections = context.catalog->corrections();
    return Result<void>();
  }));
  const auto exists = [&reader](const std::string& name) {
    return origin_of(reader, name).value_or(Origin::value) != Origin::nothing;
  };
  return Formula::parse(text, exists, corrections);
}

Result<std::string> checked_condition(query::Reader& reader, std::string text,
                                      const Formula& formula) {
  DUNLIN_TRY(
      reader.scan(kTimeMax, [&](Snapshot& context) { return check_for_saving(context, formula); }));
  DUNLIN_TRY(check_windows(formula));
  DUNLIN_ASSIGN(const std::vector<Present> operands, read_operands(reader, formula));
  std::vector<Members> members;
  for (std::size_t i = 0; i < operands.size(); ++i) {
    const std::string& name = formula.operands[i].name;
    if (members.emplace_back(operands[i].members).empty() &&
        origin_of(reader, name).value_or(Origin::nothing) != Origin::view)
      return refusal("no series of " + name + " has values and fits its selector");
  }
  DUNLIN_ASSIGN(std::vector<Pair> pairs, pair_up(formula, members));
  DUNLIN_TRY(settle_units(formula, members, pairs));
  const std::vector<std::size_t> lone = lone_operands(formula, members);
  for (auto each = lone.rbegin(); each != lone.rend(); ++each) {
    const Member& only = members[*each][0];
    const bool is_word = !only.device.empty() && std::ranges::all_of(only.device, [](char c) {
      return std::isalnum(c & 0x7f) != 0 || c == '_' || c == '-' || c == '.';
    });
    const std::string test = "device=" + (is_word ? only.device : only.node);
    const Formula::Operand& operand = formula.operands[*each];
    const std::size_t end = operand.begin + operand.text.size();
    operand.text.ends_with('}') ? text.insert(end - 1, ", " + test)
                                : text.insert(end, "{" + test + "}");
  }
  return text;
}

Result<query::Table> test_condition(query::Reader& reader, const Formula& formula,
                                    std::optional<UtcMicros> at) {
  DUNLIN_TRY(check_windows(formula));
  DUNLIN_ASSIGN(const std::vector<Present> operands, read_operands(reader, formula, at));
  std::vector<Members> members;
  for (const Present& each : operands) members.push_back(each.members);
  DUNLIN_ASSIGN(std::vector<Pair> pairs, pair_up(formula, members));
  if (const Result<void> fit = settle_units(formula, members, pairs); pairs.empty())
    DUNLIN_TRY(fit);
  query::Table table{{"no_data", "device", "node", "tags"}, {}};
  // An alert has room for 80 bytes of values.
  const std::size_t name_max = formula.sides.size() == 1 ? 56 : 26;
  for (std::size_t i = 0; const Formula::Side& side : formula.sides) {
    const std::string other = ++i == 1 ? "value" : "value_" + std::to_string(i);
    table.columns.push_back(side.text.size() <= name_max ? side.text : other);
  }
  std::vector<double> values(formula.nodes.size());
  for (const Pair& pair : pairs) {
    for (std::size_t i = 0; i < operands.size(); ++i) {
      const Formula::Operand& operand = formula.operands[i];
      values[operand.node] =
          pair.members[i] == Pair::kAbsent ? kNoValue : operands[i].values[pair.members[i]];
      if (operand.kind == Kind::unchanged)
        values[operand.node + 1] = operands[i].unchanged[pair.members[i]];
    }
    const double is_met = formula.compute(values);
    if (is_met == 0) continue;
    SqlValues& row = table.rows.emplace_back(SqlValues{
        is_met == 1 ? SqlValue() : "stale", pair.device, pair.node, tags_json(pair.tags)});
    for (const Formula::Side& side : formula.sides)
      row.push_back(std::isnan(values[side.node]) ? SqlValue() : values[side.node]);
  }
  std::ranges::stable_sort(table.rows, {}, [](const SqlValues& row) { return row[0].index(); });
  const bool has_values =
      table.rows.size() < pairs.size() || (!pairs.empty() && table.rows[0][0].index() == 0);
  if (!has_values)
    table.rows.emplace_back(table.columns.size())[0] = pairs.empty() ? "no series" : "all stale";
  return table;
}

}  // namespace dunlin::formulas
