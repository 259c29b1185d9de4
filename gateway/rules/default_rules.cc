#include "gateway/rules/default_rules.h"

#include "common/api/request_body.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/fleet/fleet_tables.h"
#include "common/rules/detector.h"
#include "common/rules/stored_samples.h"
#include "common/series/snapshot.h"
#include "gateway/renames/corrected_rules.h"

namespace dunlin::gateway {

namespace {

constexpr Duration kLookEvery = std::chrono::seconds(2);
// A device chooses the names of its streams, so it must not get any number of rules of a kind.
constexpr std::size_t kDefaultRulesMax = 20;
// The search for a detector also passes the series of its stream that lack the field.
constexpr std::size_t kSeriesMax = 10'000;

// A kind of rule that names its stream, because the field may mean something else in other streams.
struct StreamRule {
  std::string_view name;    // without `preset`, the name of the stream follows
  std::string_view preset;  // the only stream that gets the rule, as it was first called
  std::string_view field;
  std::string_view test = "== true";

  std::string condition(const std::string& stream) const {
    return stream + "." + std::string(field) + " " + std::string(test);
  }
  std::string present(std::string_view stream, const series::Corrections& corrections) const {
    return present_name({std::string(stream), std::string(field)}, corrections).stream;
  }
};
// A field gets the first kind that suits it.
constexpr StreamRule kStreamRules[] = {{"gas-leak", "zigbee2mqtt", "gas"},
                                       {"carbon-monoxide", "zigbee2mqtt", "carbon_monoxide"},
                                       {"esphome-gas-leak", "esphome", "gas_alarm"},
                                       {"esphome-carbon-monoxide", "esphome", "co_alarm"},
                                       {"shelly-gas-leak", "shelly", "gas_alarm"},
                                       {"carbon-monoxide-", "", "carbon_monoxide"},
                                       {"flood-", "", "flood"},
                                       {"low-battery-", "", "battery", "< 10 until > 20"}};

// Returns null for the name of any other rule.
const StreamRule* stream_rule_named(std::string_view name) {
  for (const StreamRule& kind : kStreamRules) {
    if (kind.preset.empty() ? name.starts_with(kind.name) : name == kind.name) return &kind;
  }
  return nullptr;
}

// Returns whether a stream has the field, and it means what the rule takes it for.
bool has_field_for(const StreamRule& kind, const series::Catalog::Stream& stream) {
  bool found = false;
  for (const series::Catalog::Shape* const shape : stream.shapes) {
    const auto field = std::ranges::find(shape->fields, kind.field, &Field::name);
    if (field == shape->fields.end()) continue;
    if (kind.field == "battery") {
      if (!field->unit.empty() && field->unit != "%") return false;
      found = found || field->unit == "%";
    } else if (kind.field == "flood") {
      // A Shelly Flood reports both to a URL. Alone, the name may stand for a lamp or a pump.
      found = found || std::ranges::count(shape->fields, "batV", &Field::name) > 0;
    } else {
      found = found || field->type == FieldType::boolean;
    }
  }
  return found;
}

// Returns whether a stored condition is that of a due rule, or includes it.
bool serves_for(const std::string& stored, const std::pair<const std::string, std::string>& due,
                const series::Corrections& corrections) {
  const StreamRule* const kind = stream_rule_named(due.first);
  if (kind == nullptr || stored == due.second) return stored == due.second;
  const std::string end = kind->condition("");
  if (!stored.ends_with(end)) return false;
  const std::string stream = stored.substr(0, stored.size() - end.size());
  return stream == "*" || kind->condition(kind->present(stream, corrections)) == due.second;
}

// Returns the conditions by the names of their rules.
std::map<std::string, std::string> rules_for(const series::Catalog& catalog) {
  constexpr std::pair<std::string_view, const char*> kAlarms[] = {
      {"smoke", "smoke"}, {"water_leak", "water-leak"}, {"battery_low", "low-battery"}};
  std::map<std::string, std::string> found;
  for (const auto& [name, stream] : catalog.streams()) {
    if (is_internal_stream(name)) continue;
    for (const series::Catalog::Shape* const shape : stream.shapes) {
      for (const Field& field : shape->fields) {
        const bool may_be_flag = field.type == FieldType::boolean ||
                                 (field.type != FieldType::tag && field.unit.empty());
        for (const auto& [alarm, rule] : kAlarms) {
          if (may_be_flag && rules::detector_field(field.name) == alarm)
            found[rule] = "*." + std::string(alarm) + " == true";
        }
      }
    }
    std::set<std::string_view> taken;
    for (const StreamRule& kind : kStreamRules) {
      if (!has_field_for(kind, stream) ||
          (!kind.preset.empty() && kind.present(kind.preset, catalog.corrections()) != name))
        continue;
      const std::string rule = std::string(kind.name) + (kind.preset.empty() ? name : "");
      if (taken.insert(kind.field).second && api::is_name_in_plan(rule))
        found[rule] = kind.condition(name);
    }
  }
  return found;
}

}  // namespace

DefaultRules::DefaultRules(Context& context) : context_(context) {
  context.on_readings([this](auto&&...) {
    const std::lock_guard lock(mutex_);
    if (!std::exchange(has_news_, true)) wake_.notify_all();
  });
  thread_ = std::jthread(std::bind_front(&DefaultRules::run, this));
}

void DefaultRules::run(const std::stop_token& stop) {
  Result<storage::Connection> log =
      storage::Connection::open(context_.log_path(), SQLITE_OPEN_READONLY);
  std::int64_t definitions = 0;  // as long as their number stays, no field is new
  std::int64_t waited_at = 0;    // their number when a rule last had to wait for readings
  Instant retry_at{}, defined_at{};
  Duration pause = kLookEvery;
  std::unique_lock lock(mutex_);
  while (log.ok() && !wake_.wait_for(lock, stop, pause, [&] { return stop.stop_requested(); }) &&
         wake_.wait(lock, stop, [this] { return has_news_; })) {
    has_news_ = false;
    lock.unlock();
    const Instant began = steady_now();
    const Result<std::int64_t> count = log->query_integer("SELECT count(*) FROM streams");
    sqlite3_db_release_memory(log->raw());  // the next commit makes the cache stale anyway
    const Result<bool> waits = !count.ok()                               ? count.error()
                               : *count == definitions                   ? Result(false)
                               : *count == waited_at && began < retry_at ? Result(true)
                                                                         : add_due();
    const Duration took = steady_now() - began;
    // A definition is often stored just before its first reading, so the wait begins short.
    if (count.ok() && *count != definitions && *count != waited_at) retry_at = defined_at = began;
    if (waits.ok()) (*waits ? waited_at : definitions) = *count;
    // A new field may be an alarm, so only the wait for readings is slow.
    pause = kLookEvery + std::min<Duration>(10 * took, std::chrono::minutes(1));
    const bool is_early = began < retry_at;
    if (!is_early)
      retry_at =
          began + std::min<Duration>({200 * took, began - defined_at, std::chrono::minutes(1)});
    lock.lock();
    // A detector may never send a second reading, so an error must not wait for one.
    has_news_ = has_news_ || !waits.ok() || (*waits && is_early);
  }
}

Result<bool> DefaultRules::add_due() {
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(context_.log_path()));
  std::map<std::string, std::string> due;
  series::Corrections corrections;
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, [&](series::Snapshot& snapshot) {
    due = rules_for(*snapshot.catalog);
    corrections = snapshot.catalog->corrections();
    return Result<void>();
  }));
  if (due.empty()) return false;
  const node::NodeReport report = context_.node().gaps_report();
  if (table_wait_.lasts(report) || context_.tables()->is_catching_up())
    return {Errc::backpressure, "the tables may lack a deletion"};
  const UtcMicros now = utc_now();
  DUNLIN_ASSIGN(const fleet::Plan plan, fleet::read_plan(context_.config().database.data_dir, now));
  std::map<const StreamRule*, std::size_t> counts;
  for (auto [row, end] = plan.settings.equal_range(fleet::kDefaultRulesScope); row != end; ++row) {
    const std::string& name = row->second.key;
    due.erase(name);
    const StreamRule* const kind = stream_rule_named(name);
    ++counts[kind];
    if (kind == nullptr) continue;
    // A rule follows the rename of its stream.
    const std::string first = kind->condition(kind->preset.empty() ? name.substr(kind->name.size())
                                                                   : std::string(kind->preset));
    std::erase_if(due, [&](const auto& rule) { return serves_for(first, rule, corrections); });
  }
  for (const fleet::Plan::ScopedRule& each : plan.rules) {
    // The owner's own rule serves as well.
    std::erase_if(due, [&](const auto& rule) {
      return each.rule.name == rule.first ||
             (each.scope == "fleet" && serves_for(each.rule.condition, rule, corrections));
    });
  }
  bool waits = false;
  for (const auto& [name, text] : due) {
    // A stream whose name fits no condition must not keep the other rules away.
    const Result<rules::Condition> parsed = rules::Condition::parse(text);
    std::size_t& count = counts[stream_rule_named(name)];
    if (!parsed.ok() || count >= kDefaultRulesMax) continue;
    const rules::Condition& condition = *parsed;
    // A rule for an imported history would match no series.
    DUNLIN_ASSIGN(const rules::LastValues recent,
                  rules::read_last_values(reader, {.condition = condition,
                                                   .from = now - rules::kRecent.count(),
                                                   .to = now + kUtcDay,
                                                   .series_max = kSeriesMax}));
    // A concentration of smoke is no alarm.
    const bool has_sensor = std::ranges::any_of(
        recent.series, [&](const auto& each) { return !condition.measures(each.second.values); });
    waits = waits || !has_sensor;
    if (!has_sensor) continue;
    const fleet::PlanWriter writer{*context_.tables(), "dunlin", now};
    DUNLIN_TRY(writer.put_default_rule({{name, text, ""}, "fleet", fleet::kDefaultChannels}));
    telemetry::info("default_rule_added", {{"rule", name}, {"condition", text}});
    ++count;
  }
  return waits;
}

}  // namespace dunlin::gateway
