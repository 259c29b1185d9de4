#include "agent/manage/rules.h"

#include <cmath>

#include "common/base/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/wall_clock.h"
#include "common/core/log/points.h"
#include "common/fleet/problems.h"
#include "common/security/private_file.h"

namespace dunlin::agent {

namespace {

constexpr char kAlertStatesFile[] = "alert_states";
constexpr Duration kAlertStateSpacing = std::chrono::seconds(1);
constexpr Duration kRulesRetry = std::chrono::seconds(10);
// Rules ignore readings older than this. An imported file, for example, must not sound a siren.
constexpr Duration kReadingAgeMax = std::chrono::hours(1);
// Converting a timestamp to monotonic time reads two clocks, so the result may be off by this much.
constexpr Duration kConversionJitter = std::chrono::milliseconds(50);
// A point keeps its time if the writer's clock is at most this far ahead of ours.
constexpr Duration kWriterLeadMax = std::chrono::minutes(1);
constexpr std::size_t kSeriesBytesMax = 2 << 20;  // for each rule
// The device reports at most this many series at a time. The others follow a second later.
constexpr std::size_t kSeriesReportsMax = 200;
// A new rule reads stored values for at most this long, and of at most this many series.
constexpr std::chrono::milliseconds kStoredValuesTimeMax{2000};
constexpr std::size_t kStoredSeriesMax = 3000;
// A device needs the time to read stored values. Without it, an episode waits this long for them.
constexpr Duration kAwaitValues = std::chrono::minutes(10);

std::int64_t uptime_us() {
  return steady_now().time_since_epoch().count();
}

std::optional<manage::FieldValue> field_value(const Rows& rows, const Cell& cell,
                                              const Field& field) {
  if (cell.kind == Cell::Kind::missing) return std::nullopt;
  if (cell.kind == Cell::Kind::text) return std::string(rows.text(cell));
  if (cell.kind == Cell::Kind::boolean) return cell.boolean ? 1.0 : 0.0;
  if (cell.kind == Cell::Kind::real) return cell.real;
  const int decimals = cell.decimals + (field.type == FieldType::decimal ? field.decimals : 0);
  return static_cast<double>(cell.integer) / std::pow(10, decimals);
}

// Returns a flag for each row, which is set if a later row replaces this field of the same point.
std::vector<bool> replaced_rows(const StreamSchema& schema, const Rows& rows, std::size_t field) {
  std::vector<bool> replaced(rows.size());
  if (std::ranges::count(schema.fields, kDatabaseTag, &Field::name) == 0) return replaced;
  std::set<std::pair<UtcMicros, std::size_t>> later;  // the times, and the hashes of the series
  for (std::size_t row = rows.size(); row-- > 0;) {
    const Tags tags = tags_of(schema.fields, rows, row);
    if (rows.cell(row, field).kind == Cell::Kind::missing || tag_value(tags, kDatabaseTag).empty())
      continue;
    const std::size_t series = std::hash<std::string>()(manage::series_key(tags));
    replaced[row] = !later.emplace(rows.time(row), series).second;
  }
  return replaced;
}

// Calls `visit(key, series)` for the readings without tags, and then for each series with tags.
void for_each_series(auto& running, auto visit) {
  visit(std::string(), running.plain);
  for (auto& each : running.tagged) visit(each.first, each.second);
}

// In the file `alert_states`, a line break parts the name of a rule from the key of a series. A
// record with an empty key marks a rule that has seen tags, and holds the highest episode id.
std::string stored_name(const manage::Rule& rule, const std::string& key) {
  return key.empty() ? rule.name : rule.name + "\n" + key;
}

std::optional<Problem> crowding_problem(const std::string& rule, const std::string& crowding) {
  if (crowding.empty()) return std::nullopt;
  return Problem{Problem::Severity::warning, "rule_problem",
                 "The rule " + rule + " has a problem: " + foreign_text(crowding, 300),
                 "Store that tag as a field, or let the rule select fewer series."};
}

}  // namespace

Rules::Rules(Device& device) : device_(device), outputs_(device.config().outputs) {
  device_.sampler().on_readings(std::bind_front(&Rules::take, this));
}

// A sensor that reports only changes sends no further reading that could start the duration again.
// The file gets these durations only now, because a noisy sensor would otherwise wear out the disk.
Rules::~Rules() {
  const std::lock_guard lock(mutex_);
  if (stored_.empty()) return;
  Bytes bytes = encode();
  CborWriter w(bytes);
  for (const Running& running : running_) {
    if (!running.evaluated || running.condition.is_missing()) continue;
    for_each_series(running, [&](const std::string& key, const Series& series) {
      if (!series.watch.due()) return;
      const std::string name = stored_name(running.rule, key);
      w.array(3);
      w.bytes(as_bytes(name));
      w.integer(uptime_us() - series.lag.count() - *series.watch.since());
      w.bytes(as_bytes(running.condition.values_text(series.values)));
    });
  }
  if (bytes != stored_) store(std::move(bytes));
}

std::int64_t Rules::new_id() const {
  return std::max({revision_, utc_now(), last_id_ + 1});
}

Rules::Running Rules::start(const manage::Rule& rule, const StoredRule* before) {
  const Result<manage::Condition> parsed = manage::Condition::parse(rule.condition);
  const manage::Condition condition = parsed.ok() ? *parsed : manage::Condition();
  const std::int64_t now = uptime_us();
  Running running{rule, condition, {{manage::Watch(condition, now)}}, {condition, kSeriesBytesMax}};
  manage::AlertState& whole = running.plain.alert_state;
  whole.condition = rule.condition;
  // Start with a new episode id. If the device has forgotten an episode, the higher id tells the
  // gateways that the episode is over.
  whole.episode.id = new_id();
  if (!parsed.ok()) {
    whole.state = "broken";
    running.trouble = parsed.error().context;
    return running;
  }
  // The gateways raise the alerts for missing readings. So the device evaluates a `missing` rule
  // only if the rule switches one of its outputs.
  running.evaluated = !condition.is_missing() || outputs_.has(rule.output);
  running.read_stored = running.evaluated;
  running.started = now;
  if (!running.evaluated || before == nullptr ||
      before->plain.alert_state.condition != rule.condition ||
      before->plain.alert_state.state == "broken")
    return running;
  // The file has no values, and a condition of several fields needs those that report no more.
  const bool had_readings = before->had_tags || before->plain.alert_state.state != "waiting";
  running.read_stored = !had_readings || condition.subjects.size() > 1;
  resume(running, running.plain, before->plain);
  running.had_tags = before->had_tags;
  for (const auto& [key, stored] : before->tagged) {
    Series* const series = running.tagged.hear(key, true, now);
    if (series == nullptr) continue;
    series->established = condition.is_missing();
    resume(running, *series, stored);
    series->unreported = series->alert_state.episode.count > 0;
  }
  return running;
}

void Rules::resume(const Running& running, Series& series, const Stored& stored) {
  const std::int64_t now = uptime_us();
  series.alert_state = stored.alert_state;
  series.newest_point =
      std::max(stored.alert_state.episode.began, stored.alert_state.episode.ended) -
      kConversionJitter.count();
  series.watch = manage::Watch(running.condition, now, stored.alert_state.state == "firing");
  if (!stored.pending || series.watch.firing()) return;
  series.alert_state.state = "ok";
  if (running.condition.subjects.size() == 1)
    series.values = {manage::TimedValue{-kLatestUtc, stored.value}};
  if (series.watch.take(now - stored.pending->count(), true, now))
    note_change(running, series, now);
}

void Rules::desire(const manage::DesiredMessage& desired) {
  const std::lock_guard lock(mutex_);
  std::map<std::string, StoredRule> before;
  if (!std::exchange(desired_, true)) {
    Result<std::map<std::string, StoredRule>> stored = read();
    if (stored.ok()) {
      before = *std::move(stored);
    } else if (stored.error().code != Errc::not_found) {
      log::error("stored_alert_states_ignored", {{"error", stored.error().message()}});
    }
  }
  revision_ = std::max(revision_, desired.revision);
  for (const Running& each : running_) {
    StoredRule& kept = before[each.rule.name];
    kept = {{each.plain.alert_state}, each.had_tags};
    for (const auto& [key, series] : each.tagged) {
      if (series.established || series.alert_state.episode.count > 0)
        kept.tagged[key] = {series.alert_state};
    }
  }
  std::vector<Running> next;
  for (const manage::Rule& rule : desired.state.rules) {
    const auto same = std::ranges::find(running_, rule, &Running::rule);
    const auto known = before.extract(rule.name);
    next.push_back(same != running_.end() ? *same : start(rule, known ? &known.mapped() : nullptr));
    std::erase(removed_, rule.name);
  }
  for (const auto& [name, stored] : before) removed_.push_back(name);
  running_ = std::move(next);
}

void Rules::read_stored_values(UtcMicros utc) {
  // Only this thread adds or removes rules, and changes `read_stored`.
  for (Running& running : running_) {
    if (!running.read_stored) continue;
    // The rule has not seen the readings that wait in the buffer. Without them, it still works.
    (void)device_.database().flush(kStoredValuesTimeMax);
    const auto read = [&](Duration span) -> Result<manage::StoredState> {
      DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(device_.database().path()));
      return manage::read_stored_state(reader,
                                       {.condition = running.condition,
                                        .from = utc - (span + running.condition.hold).count(),
                                        .to = utc,
                                        .nodes = {device_.database().node_id()},
                                        .time_max = kStoredValuesTimeMax,
                                        .series_max = kStoredSeriesMax});
    };
    Result<manage::StoredState> stored = read(manage::kStoredValuesLast);
    if (!stored.ok() || stored->cut) {
      log::warn("rule_series_not_read",
                {{"rule", running.rule.name},
                 {"error", stored.ok() ? "there are too many series" : stored.error().message()}});
      if (!stored.ok()) stored = read(std::chrono::minutes(10));
    }
    const std::lock_guard lock(mutex_);
    running.read_stored = false;
    if (!stored.ok()) continue;
    for (const auto& [id, series] : stored->series) {
      // The stream has gained tags since, so no reading would end an episode without tags.
      if (series.tags.empty() && (running.had_tags || stored->series.size() > 1)) continue;
      take_stored(running, series, utc);
    }
  }
}

void Rules::take_stored(Running& running, const manage::StoredSeries& stored, UtcMicros utc) {
  const std::int64_t now = uptime_us(), to_uptime = now - utc;
  const manage::Condition& condition = running.condition;
  if (!stored.tags.empty() && !running.had_tags) note_first_tags(running, now);
  const bool met = stored.watch.since().has_value();
  Series* const series = stored.tags.empty()
                             ? &running.plain
                             : running.tagged.hear(manage::series_key(stored.tags), met, now);
  if (series == nullptr) return;
  manage::FieldValues values = stored.values;
  for (auto& value : values) {
    if (value) value->time += to_uptime - kConversionJitter.count();
  }
  manage::merge_values(series->values, values);
  if (series->alert_state.state != "waiting") {
    // The rule may have tested a new reading without the values of the other fields.
    manage::Watch& watch = series->watch;
    if (condition.subjects.size() > 1 && watch.newest() &&
        watch.revise(*watch.newest(), watch.is_met(condition.verdict(series->values, stored.tags))))
      note_change(running, *series, now);
    return;
  }
  series->alert_state.state = "ok";
  series->established = series->established || stored.readings >= manage::kEstablishedReadings;
  // The device may have been off since the last reading, so a silence counts from now.
  if (!met || condition.is_missing()) return;
  series->newest_point = *stored.watch.newest();
  const std::int64_t newest = std::min(*stored.watch.newest() + to_uptime, now);
  const bool at_once = series->watch.take(*stored.watch.since() + to_uptime, true, now);
  if (series->watch.take(newest, true, now) || at_once) note_change(running, *series, newest);
}

void Rules::take(const StreamSchema& schema, const Rows& rows, bool since_boot) {
  const std::lock_guard lock(mutex_);
  if (running_.empty() || !rows.complete() || rows.fields() != schema.fields.size()) return;
  for (Running& running : running_) {
    if (!running.evaluated || !running.condition.concerns(schema.name)) continue;
    const auto before = std::tuple(running.trouble, running.had_tags, running.tagged.needs_room());
    if (take_rows(running, schema, rows, since_boot) ||
        before != std::tuple(running.trouble, running.had_tags, running.tagged.needs_room()))
      device_.wake();
  }
}

bool Rules::take_rows(Running& running, const StreamSchema& schema, const Rows& rows,
                      bool since_boot) {
  struct Tested {
    std::size_t field, subject;
    std::vector<bool> replaced;
  };
  const manage::Condition& condition = running.condition;
  std::vector<Tested> tested;
  for (std::size_t i = 0; i < rows.fields(); ++i) {
    const Field& field = schema.fields[i];
    const bool is_tag = field.type == FieldType::tag;
    std::string misuse = condition.misuse_of(schema.name, field.name, is_tag);
    if (!misuse.empty()) {
      running.trouble = std::move(misuse);
      return false;
    }
    const std::optional<std::size_t> subject = condition.subject_of(schema.name, field.name);
    if (is_tag || !subject) continue;
    // A `missing` rule may test many fields, but any reading is a sign of life to it.
    tested.push_back(
        {i, *subject,
         condition.is_missing() ? std::vector<bool>(rows.size()) : replaced_rows(schema, rows, i)});
  }
  const std::int64_t now = uptime_us(), clock = since_boot ? now : utc_now();
  bool changed = false;
  manage::FieldValues values;
  for (std::size_t row = 0; row < rows.size() && !tested.empty(); ++row) {
    const Tags tags = condition.series_tags(schema.name, tags_of(schema.fields, rows, row));
    if (!condition.selects(tags)) continue;
    values.assign(condition.subjects.size(), std::nullopt);
    bool any = false;
    for (const Tested& each : tested) {
      auto value = field_value(rows, rows.cell(row, each.field), schema.fields[each.field]);
      if (!value || each.replaced[row]) continue;
      if (!condition.can_compare(each.subject, *value)) {
        running.trouble = "the last reading cannot be compared with the value of the condition";
        continue;
      }
      values[each.subject] = manage::TimedValue{0, *std::move(value)};
      any = true;
    }
    std::optional<UtcMicros> point;
    if (!since_boot && !tag_value(tags, kDatabaseTag).empty()) point = rows.time(row);
    const Duration age(clock - std::clamp(rows.time(row), -kLatestUtc, clock));
    if (any && take_values(running, tags, values, age, point, now)) changed = true;
  }
  return changed;
}

bool Rules::take_values(Running& running, const Tags& tags, manage::FieldValues& values,
                        Duration age, std::optional<UtcMicros> point, std::int64_t now) {
  const manage::Condition& condition = running.condition;
  if (age > kReadingAgeMax) {
    running.trouble = "the last reading was more than an hour old; check the clocks";
    return false;
  }
  running.trouble.clear();
  if (!tags.empty() && !running.had_tags) note_first_tags(running, now);
  Series* const series =
      tags.empty()
          ? &running.plain
          : running.tagged.hear(manage::series_key(tags),
                                condition.verdict(values, tags) == manage::Verdict::met, now);
  if (series == nullptr) return false;
  // Writers repeat their batches, so points need an exact order. Monotonic times are too rough.
  if (point && !condition.is_missing() && condition.subjects.size() == 1) {
    const UtcMicros horizon = utc_now() + kWriterLeadMax.count();
    if (*point < series->newest_point && series->newest_point <= horizon) return false;
    if (*point <= horizon) series->newest_point = *point;
  }
  manage::Watch& watch = series->watch;
  const bool was_due = watch.due().has_value();
  const bool first = series->alert_state.state == "waiting";
  std::int64_t time = running.condition.is_missing() ? now : now - age.count();
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (!values[i]) continue;
    const std::int64_t known =
        i < series->values.size() && series->values[i] ? series->values[i]->time : time;
    values[i]->time = known - time <= kConversionJitter.count() ? std::max(known, time) : time;
  }
  if (!manage::merge_values(series->values, values)) return false;
  // After a restart, a field whose value is not known yet must not end the episode.
  if (running.read_stored && watch.firing() && now - running.started < kAwaitValues.count() &&
      std::ranges::count(series->values, std::optional<manage::TimedValue>()) > 0)
    return watch.take(time, true, now);
  // The reading may be older than that of another field.
  time = std::max(time, watch.newest().value_or(time));
  if (first) series->alert_state.state = "ok";
  const bool changed = watch.take(time, watch.is_met(condition.verdict(series->values, tags)), now);
  if (changed) note_change(running, *series, time);
  series->lag = Duration(now - time);
  return changed || was_due != watch.due().has_value() ||
         (first && (tags.empty() || running.condition.is_missing()));
}

// If a stream gains tags, for example by an update of the agent, no more readings without tags may
// come. Their silence must not fire the rule, and their episode from before a restart must end.
void Rules::note_first_tags(Running& running, std::int64_t now) {
  running.had_tags = true;
  Series& plain = running.plain;
  if (plain.watch.newest() && !running.condition.is_missing()) return;
  const bool fired = plain.watch.firing();
  plain.watch = manage::Watch(running.condition, now);
  plain.values.clear();
  if (fired) note_change(running, plain, now);
  if (running.condition.is_missing()) plain.alert_state.state = "waiting";
}

void Rules::note_change(const Running& running, Series& series, std::int64_t time) {
  manage::Episode& episode = series.alert_state.episode;
  series.alert_state.value = running.condition.values_text(series.values);
  series.unreported = true;
  if (!series.watch.firing()) {
    series.alert_state.state = "ok";
    series.ended = time;
    return;
  }
  series.alert_state.state = "firing";
  episode = {std::max(episode.id + 1, new_id()), episode.count + 1};
  if (&series != &running.plain) {
    // Gateways ignore the episodes of a series whose ids are below the first id of the rule.
    episode.id = std::max(episode.id, running.plain.alert_state.episode.id);
    last_id_ = episode.id;
  }
  series.began = series.watch.since();
  series.ended.reset();
}

Duration Rules::evaluate(std::optional<UtcMicros> utc) {
  Duration pause = kIdle;
  std::set<std::string> on;
  std::unique_lock lock(mutex_);
  const std::int64_t now = uptime_us();
  for (Running& running : running_) {
    if (!running.evaluated) continue;
    running.tagged.sweep(now);
    if (running.tagged.needs_room()) pause = std::min(pause, kAlertStateSpacing);
    for_each_series(running, [&](const std::string&, Series& series) {
      // Skip rules that still wait for their first reading. A stream that this device has never had
      // must not count as missing.
      if (series.alert_state.state == "waiting") return;
      const std::int64_t late = now - series.lag.count();
      if (series.watch.pass(late)) note_change(running, series, late);
      if (series.watch.firing()) on.insert(running.rule.output);
      if (const auto due = series.watch.due()) pause = std::min(pause, Duration(*due - late));
      const auto convert = [&](std::optional<std::int64_t>& time, UtcMicros& out) {
        if (time && !utc) pause = std::min(pause, kRulesRetry);
        if (!time || !utc) return;
        out = *utc - (now - *std::exchange(time, std::nullopt));
        series.unreported = true;
      };
      convert(series.began, series.alert_state.episode.began);
      convert(series.ended, series.alert_state.episode.ended);
    });
  }
  lock.unlock();
  return outputs_.set(on) ? pause : std::min(pause, kRulesRetry);
}

Duration Rules::work() {
  // running_.empty() needs no lock, because only this thread adds or removes rules.
  const std::optional<UtcMicros> utc = running_.empty() ? std::nullopt : device_.utc();
  if (utc) read_stored_values(*utc);
  const Duration pause = evaluate(utc);
  if (running_.empty() && removed_.empty()) return pause;
  if (const Instant now = steady_now(); now < report_at_) return std::min(pause, report_at_ - now);
  return store_and_report() ? pause : std::min(pause, kAlertStateSpacing);
}

void Rules::repeat_reports() {
  const std::lock_guard lock(mutex_);
  for (Running& running : running_) {
    running.reported.reset();
    for (auto& [key, series] : running.tagged) {
      if (series.alert_state.episode.count > 0) series.unreported = true;
    }
  }
}

bool Rules::store_and_report() {
  std::vector<manage::Report> reports;
  std::map<std::string, std::optional<Problem>> shown;  // by source
  for (const std::string& name : std::exchange(removed_, {})) {
    reports.push_back(manage::report_of(name, {"removed"}));
    shown["rule " + name] = shown["series of rule " + name] = std::nullopt;
  }
  // While the log takes no reports, the states of series wait here, where none gets lost.
  std::size_t room = device_.store_reports() ? kSeriesReportsMax : 0;
  bool complete = true;
  std::unique_lock lock(mutex_);
  Bytes bytes = encode();
  for (Running& running : running_) {
    const std::string& name = running.rule.name;
    manage::AlertState whole = running.plain.alert_state;
    if (whole.state == "waiting" && running.had_tags) whole.state = "ok";
    whole.problem = running.rule.output.empty() ? "" : outputs_.problem(running.rule.output);
    if (whole.problem.empty() || whole.state == "broken") whole.problem = running.trouble;
    if (whole.problem.empty()) whole.problem = running.tagged.problem();
    if (std::exchange(running.reported, whole) != whole)
      reports.push_back(manage::report_of(name, whole));
    manage::SeriesStates firing{{"", whole}};
    for (auto& [key, series] : running.tagged) {
      if (running.condition.is_missing()) series.unreported = false;  // gateways raise these alerts
      if (!series.unreported && !series.watch.firing()) continue;
      manage::AlertState state = series.alert_state;
      state.condition = running.rule.condition;
      if (series.unreported && room > 0) {
        reports.push_back(manage::report_of(name, key, state));
        series.unreported = false;
        --room;
      }
      complete = complete && !series.unreported;
      if (series.watch.firing()) firing.emplace(key, std::move(state));
    }
    shown["rule " + name] = manage::firing_problem(name, firing);
    shown["series of rule " + name] = crowding_problem(name, running.tagged.problem());
  }
  lock.unlock();
  for (auto& [source, problem] : shown) device_.show(source, std::move(problem));
  if (!reports.empty() || bytes != stored_) report_at_ = steady_now() + kAlertStateSpacing;
  // Store the alert states first, so that a restart never reuses the id of a reported episode.
  if (bytes != stored_) store(std::move(bytes));
  if (!reports.empty()) device_.report_all(std::move(reports));
  return complete;
}

Bytes Rules::encode() const {
  Bytes records;
  CborWriter w(records);
  std::size_t count = 0;
  const auto add = [&](const std::string& name, const manage::AlertState& alert_state) {
    const manage::Report report = manage::report_of(name, alert_state);
    w.array(4);
    w.bytes(as_bytes(name));
    w.text(report.state);
    w.integer(report.number);
    w.bytes(as_bytes(report.data));
    ++count;
  };
  for (const Running& running : running_) {
    add(running.rule.name, running.plain.alert_state);
    if (running.had_tags) add(running.rule.name + "\n", {.episode = {last_id_}});
    for (const auto& [key, series] : running.tagged) {
      if (running.condition.is_missing() ? series.established
                                         : series.watch.firing() || series.unreported)
        add(stored_name(running.rule, key), series.alert_state);
    }
  }
  Bytes bytes;
  CborWriter(bytes).array(count);
  bytes.insert(bytes.end(), records.begin(), records.end());
  return bytes;
}

void Rules::store(Bytes bytes) {
  const Result<void> written =
      security::write_private_file(device_.file(kAlertStatesFile), as_text(bytes));
  if (written.ok()) stored_ = std::move(bytes);
  if (!written.ok()) log::warn("alert_states_not_stored", {{"error", written.error().message()}});
}

Result<std::map<std::string, Rules::StoredRule>> Rules::read() {
  DUNLIN_ASSIGN(const std::string bytes, read_small_file(device_.file(kAlertStatesFile)));
  CborReader r(as_bytes(bytes));
  std::map<std::string, StoredRule> rules;
  const auto place_of = [&](std::string_view name) -> Stored& {
    const std::size_t cut = name.find('\n');
    StoredRule& rule = rules[std::string(name.substr(0, cut))];
    if (cut == name.npos) return rule.plain;
    rule.had_tags = true;
    return rule.tagged[std::string(name.substr(cut + 1))];
  };
  DUNLIN_ASSIGN(std::uint64_t left, r.array());
  for (; left > 0; --left) {
    manage::Report report;
    DUNLIN_TRY(r.array_of(4));
    DUNLIN_ASSIGN(const ByteView name, r.bytes());
    DUNLIN_ASSIGN(report.state, r.text());
    DUNLIN_ASSIGN(report.number, r.integer());
    DUNLIN_ASSIGN(const ByteView data, r.bytes());
    report.data = as_text(data);
    place_of(as_text(name)) = {manage::alert_state_from(report)};
  }
  while (!r.at_end()) {
    DUNLIN_TRY(r.array_of(3));
    DUNLIN_ASSIGN(const ByteView name, r.bytes());
    DUNLIN_ASSIGN(const std::int64_t pending, r.integer());
    DUNLIN_ASSIGN(const ByteView value, r.bytes());
    Stored& stored = place_of(as_text(name));
    stored.pending = Duration(std::clamp<std::int64_t>(pending, 0, kLatestUtc));
    stored.value = as_text(value);
  }
  for (auto& [name, rule] : rules) {
    if (const auto mark = rule.tagged.extract(""))
      last_id_ = std::max(last_id_, std::min(mark.mapped().alert_state.episode.id, kLatestUtc));
  }
  return rules;
}

}  // namespace dunlin::agent
