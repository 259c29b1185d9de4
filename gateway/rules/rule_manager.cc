#include "gateway/rules/rule_manager.h"

#include <sstream>

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/import_marks.h"
#include "common/fleet/input_states.h"
#include "common/fleet/micro_devices.h"
#include "common/query/sql/samples_table.h"
#include "common/security/bundle.h"
#include "gateway/renames/corrected_rules.h"
#include "gateway/rules/channel.h"
#include "gateway/rules/default_channels.h"
#include "gateway/rules/saved_condition.h"

namespace dunlin::gateway {

namespace {

constexpr Duration kReadAtMost = std::chrono::seconds(2);
constexpr Duration kStreamsEvery = std::chrono::minutes(1);
// Readings of a device without an evaluator stay unread for one or two of these periods.
constexpr Duration kSkipEvery = std::chrono::seconds(30);
// While a condition names an unknown field, the gateway looks for that field more often.
constexpr Duration kStreamsSoon = std::chrono::seconds(5);
// Values are saved seldom, to spare the disk. After a crash, the log has the newer ones.
constexpr Duration kSaveValuesEvery = std::chrono::minutes(5);
// Alerts are saved at once, but flapping ones write at most 100 kB a second.
constexpr Duration kSavePausePerByte = std::chrono::microseconds(10);
constexpr std::size_t kNodeHexDigits = 32;
constexpr Duration kServersEvery = std::chrono::seconds(10);
constexpr Duration kCheckVoidEvery = std::chrono::seconds(5);
// The clock of a device may be off by this much.
constexpr Duration kClockError = std::chrono::minutes(1);
// Once the series of all rules take this much memory, each rule keeps only a few for each device.
constexpr std::size_t kAllSeriesBytesMax = 64 << 20, kFewSeriesBytes = 16 << 10;

ManagedRule managed_rule_of(const fleet::Plan::ScopedRule& row,
                            const series::Corrections& corrections) {
  ManagedRule rule{row, present_condition(row.rule.condition, corrections),
                   channels_in(row.notify)};
  if (rules::is_query(row.rule.condition)) {
    const Result<rules::QueryRule> query = rules::query_rule_of(row.rule.condition);
    rule.condition = query.ok() ? Result(rules::Condition()) : query.error();
    if (query.ok()) {
      rule.condition->hold = rule.query.emplace(*query).hold;
      rule.condition->query = {rules::title_of(row.rule.condition)};
    }
  }
  if (!rule.query || row.scope != "fleet") rule.excluded.insert(kNoDevice);
  return rule;
}

// Returns nothing if the rule does not apply to the device. Leaves a gateway's alert state open.
std::optional<AlertInstance> instance_of(const ManagedRule& managed, const fleet::Device& device,
                                         bool is_renamed) {
  const fleet::Rule& rule = managed.row.rule;
  const fleet::Device::Heard* const report = device.heard("rule", rule.name);
  rules::AlertState said = report ? fleet::alert_state_from(report->report) : rules::AlertState();
  const bool runs = said.condition == rule.condition;
  if (!runs) said = {.condition = rule.condition};
  std::string obstacle = managed.row.obstacle();
  if (said.state == rules::State::broken) obstacle = "the device cannot read this condition";
  if (!device.version.empty() && !device.managed) obstacle = "the device accepts no rules";
  if (is_micro(device)) obstacle = fleet::micro_lacks("rules of its own");
  AlertInstance out{
      .device = device.name, .evaluator = "gateway", .heard = !device.version.empty()};
  out.taken_over = is_renamed;
  if (runs) {
    out.series = device.series_states(rule);
    out.first_episode = report != nullptr ? report->first_episode : 0;
  }
  out.series[""] = std::move(said);
  if (device.alerts_refused && out.problem().empty())
    out.problem() = "rules fire for too many series, so Dunlin skips some";
  if (!managed.condition->is_missing() && !is_renamed && obstacle.empty() && (out.heard || runs))
    out.evaluator = "device";
  // A gateway knows neither cell nor class of a device that it does not hear, but gets its reports.
  const bool by_report = out.evaluator == "device" && !out.heard && !device.replaced;
  if (!by_report && !device.is_in(managed.row.scope)) return std::nullopt;
  out.unconfirmed = out.evaluator == "device" && !runs;
  if (out.unconfirmed) out.problem() = "the device has not confirmed the rule yet";
  if (!obstacle.empty())
    out.problem() = rule.output.empty() ? "" : obstacle + ", so it cannot switch an output";
  return out;
}

// Returns whether a `missing` rule expects readings even from a device that has never had any. A
// rule for many devices must not fire for those that have no such sensor. `inputs` is the text
// of the device's report.
bool should_deliver(const ManagedRule& rule, std::string_view inputs) {
  const rules::Condition& condition = *rule.condition;
  if (!condition.is_missing()) return false;
  if (rule.row.scope.starts_with("device:")) return true;
  if (condition.has_selector() || (condition.any_stream && !condition.subject_of("any", "")))
    return false;
  return std::ranges::any_of(fleet::inputs_from(inputs), [&](const fleet::InputState& input) {
    return input.state != "sleeping" && !input.awaited_stream.empty() &&
           condition.concerns(input.awaited_stream);
  });
}

// Returns false if the stored readings show that a series has no episode.
bool may_fire(rules::Engine& engine, const std::string& key) {
  const auto found = engine.series().find(key);
  if (found == engine.series().end() || found->second.values.empty()) return false;
  const rules::Series& series = found->second;
  return series.met_since || (series.alert.last_ok_at == 0 &&
                              engine.verdict_of(key, series.values) != rules::Verdict::clear);
}

bool is_taken_over(const std::map<std::string, ManagedRule>& all, const fleet::AlertKey& key) {
  const auto rule = all.find(key.rule);
  const Result<NodeId> node = NodeId::from_string(key.node);
  return rule != all.end() && node.ok() && rule->second.instances.contains(*node) &&
         rule->second.instances.at(*node).taken_over;
}

bool names_table(const rules::Condition& condition, const std::string& table) {
  return std::ranges::any_of(condition.comparisons, [&](const auto& each) {
    return each.limit &&
           (table.empty() || sqlite3_stricmp(each.limit->table.c_str(), table.c_str()) == 0);
  });
}

// Takes out the saved engine with this key of saved_keys(), or one that knows fewer corrections.
rules::SavedStates::node_type extract_engine(rules::SavedStates& states, const std::string& node,
                                             const std::string& key) {
  const auto split = [](const char* text) {
    char* condition = nullptr;
    const std::uint64_t corrections = std::strtoull(text, &condition, 10);
    return std::pair(corrections, std::string_view(condition));
  };
  const auto wanted = split(key.c_str());
  for (auto each = states.lower_bound(node); each != states.end() && each->first.starts_with(node);
       ++each) {
    const auto saved = split(each->first.c_str() + node.size());
    if (saved.first <= wanted.first && saved.second == wanted.second) return states.extract(each);
  }
  return {};
}

}  // namespace

std::vector<std::string> channels_in(const std::string& notify) {
  std::vector<std::string> names;
  std::istringstream list(notify);
  for (std::string name; std::getline(list >> std::ws, name, ',');) {
    name.erase(name.find_last_not_of(' ') + 1);
    if (!name.empty() && std::ranges::count(names, name) == 0) names.push_back(name);
  }
  return names;
}

RuleManager::RuleManager(LogDatabase& database, node::NodeView& node, Controller& controller,
                         const LogDatabaseOptions& options, OwnInputs own_inputs)
    : database_(database),
      node_(node),
      controller_(controller),
      options_(options),
      own_inputs_(std::move(own_inputs)),
      queries_(node, database.path(), options.data_dir),
      unclaimed_(rules::read_state_file(options.data_dir)),
      saved_count_(unclaimed_.ok() ? unclaimed_->size() : 0),
      started_at_(steady_now()),
      listening_since_(started_at_) {
  if (!unclaimed_.ok())
    telemetry::error("stored_alert_states_ignored", {{"error", unclaimed_.error().message()}});
}

void RuleManager::note_changed_table(const std::string& table) {
  changed_tables_.insert(table);
}

void RuleManager::list_instances(const FleetView& view, const Moment& now) {
  const auto before = std::exchange(rules_, {});
  view_version_ = view.version;
  if (replacements_ != view.replacements) note_changed_table("");  // limits go by name
  replacements_ = view.replacements;
  for (const fleet::Plan::ScopedRule& each : view.plan.rules)
    rules_.emplace(each.rule.name, managed_rule_of(each, *view.corrections));
  // Gateways keep a rule after an undo, because a device would begin its episodes anew.
  std::set<std::string> misleading;
  for (const auto& [name, rule] : rules_) {
    if (lineage_->has_misled(rule.condition_text(), rule.row.time)) misleading.insert(name);
  }
  std::erase_if(evaluators_, [&](const auto& each) {
    return !view.devices.contains(each.first) && !view.gateways.contains(each.first);
  });
  const NodeId self = NodeId::from_string(database_.node_id()).value();
  const std::string own = own_inputs_ && !rules_.empty() ? own_inputs_() : "";
  const auto add = [&](const NodeId& node, const fleet::Device& device) {
    std::set<std::string> conditions, presumed;
    const fleet::Device::Heard* const report = device.heard("inputs");
    const std::string_view reported = report == nullptr ? std::string_view() : report->report.data;
    const std::string_view inputs = node == self ? own : reported;
    for (auto& [name, rule] : rules_) {
      if (rule.query && device.is_in(rule.row.scope)) {
        rule.devices.emplace(node, device.name);
        continue;
      }
      const bool is_plain = rule.condition.ok() && !rule.query;
      const bool is_renamed = is_plain && lineage_->version() != 0 &&
                              (misleading.contains(name) || needs_lineage(rule, node.to_string()));
      std::optional<AlertInstance> found =
          is_plain ? instance_of(rule, device, is_renamed) : std::nullopt;
      if (!found && (device.replaced || !device.version.empty())) rule.excluded.insert(node);
      if (!found && !rule.excluded.contains(node) && rule.condition.ok() &&
          !rule.row.scope.starts_with("device:")) {
        rule.may_run_elsewhere =
            rule.condition->is_missing() || rule.row.has_limits || rule.row.renamed || is_renamed;
      }
      if (!found) continue;
      if (found->evaluator == "device" && lineage_->version() != 0)
        rename_reports(*found, keys_since(rule, node, Lineage::kWritten));
      if (found->evaluator == "gateway") conditions.insert(rule.condition_text());
      if (should_deliver(rule, inputs)) presumed.insert(rule.condition_text());
      rule.instances.emplace(node, *std::move(found));
    }
    if (conditions.empty()) evaluators_.erase(node);
    if (!conditions.empty()) evaluators_[node].follow(conditions, now, view.corrections);
    for (const std::string& condition : conditions) {
      if (now.plausible())
        evaluators_.at(node).presume(condition, presumed.contains(condition), now);
    }
    // A rule has missed nothing in an outage before it was added.
    for (const auto& [name, rule] : rules_) {
      if (!conditions.contains(rule.condition_text())) continue;
      DeviceRules::Hosted& hosted = evaluators_.at(node).hosted().at(rule.condition_text());
      if (hosted.listened_until == 0) hosted.listened_until = rule.row.time;
      if (!hosted.caught_up && before.contains(name))
        take_over(before.at(name), rule, node, hosted.continued);
    }
  };
  for (const auto& [node, device] : view.devices) add(node, device);
  for (const auto& [node, gateway] : view.gateways) add(node, gateway);
}

void RuleManager::follow_corrections(const std::shared_ptr<const series::Corrections>& corrections,
                                     const Moment& now) {
  const auto before = std::exchange(corrections_, corrections);
  if (before == nullptr || before == corrections) return;
  checked_.clear();
  streams_at_ = {};
  for (const series::Correction& each : *corrections) {
    const auto known = std::ranges::find(*before, each.id, &series::Correction::id);
    if (known != before->end() && known->undone == each.undone) continue;
    if (each.undone) undone_at_[each.id] = now.utc;
    if (Lineage::is_rename(each)) continue;
    for (const auto& [name, rule] : rules_) {
      if (!rule.condition.ok() || !concerns(*rule.condition, each)) continue;
      for (auto& [node, evaluator] : evaluators_) evaluator.restart(rule.condition_text(), now);
    }
  }
}

bool RuleManager::is_corrected(const rules::Condition& condition, const NodeId& node,
                               const std::string& series, UtcMicros began,
                               bool with_renames) const {
  const series::Reading reading{.tags = rules::tags_of_series(series)};
  const std::string_view stream = tag_value(reading.tags, rules::kStreamTag);
  return std::ranges::any_of(*corrections_, [&](const series::Correction& each) {
    if (!concerns(condition, each) || (!with_renames && Lineage::is_whole(each))) return false;
    const bool of_stream =
        !condition.any_stream || series.empty() || std::ranges::count(each.streams, stream) > 0;
    // The series may have got its tags from the undone correction, and its stream from a rename.
    if (each.undone)
      return (of_stream || each.new_name == stream) && undone_at_.contains(each.id) &&
             undone_at_.at(each.id) >= began;
    const auto is_node = [&](const std::string& author) {
      return replacements_.present(author) == node.to_string();
    };
    // A silence needs the last reading, whenever that was.
    const bool reaches = condition.is_missing() || each.time_max >= began - kClockError.count();
    if (each.time < began || !reaches ||
        (!each.nodes.empty() && std::ranges::none_of(each.nodes, is_node)))
      return false;
    return of_stream && series::has_tags(reading, each.tags);
  });
}

void RuleManager::check_reported_episodes(ManagedRule& rule, const Moment& now) {
  std::map<std::pair<NodeId, std::string>, Checked> suspects;
  const auto& before = checked_[rule.name()];
  std::map<NodeId, rules::Engine> engines;
  for (const auto& [node, each] : rule.instances) {
    for (const auto& [series, state] : each.series) {
      if (each.evaluator != "device" || state.state != rules::State::firing ||
          !is_corrected(*rule.condition, node, series, state.episode.began))
        continue;
      const auto known = before.find({node, series});
      const bool same = known != before.end() && known->second.episode == state.episode.id;
      suspects[{node, series}] = same ? known->second : Checked{state.episode.id};
      // New readings may meet the condition, while the device sees no new episode in them.
      if (!same || (known->second.is_void && now.mono >= check_at_))
        engines.try_emplace(node, *rule.condition, now.utc, rules::Engine::Options());
    }
  }
  const auto read = [&]() -> Result<void> {
    DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(database_.path()));
    rules::CatchUp request{.now = now.utc + kClockError.count(), .oldest = 0};
    for (auto& [node, engine] : engines) request.devices[node.to_string()] = {&engine};
    return rules::catch_up(reader, request);
  };
  const Result<void> stored = engines.empty() ? Result<void>() : read();
  if (!stored.ok() && warnings_.pass("corrected", now.mono))
    telemetry::warn("rule_series_not_read",
                    {{"rule", rule.name()}, {"error", stored.error().message()}});
  for (auto& [id, checked] : suspects) {
    if (engines.contains(id.first) && stored.ok())
      checked.is_void = !may_fire(engines.at(id.first), id.second);
    if (checked.is_void)
      rule.instances.at(id.first).series.at(id.second).state = rules::State::withdrawn;
  }
  checked_[rule.name()] = std::move(suspects);
}

void RuleManager::withdraw(const std::function<bool(const Wording::Series&)>& ends) {
  for (auto& [name, rule] : rules_) {
    for (auto& [node, each] : rule.instances) {
      for (auto& [series, state] : each.series) {
        // An episode that has come and gone must send no message either.
        if ((state.state == rules::State::firing || state.episode.count > 0) &&
            ends({*rule.condition, node.to_string(), each.device, series}))
          state.state = rules::State::withdrawn;
      }
    }
  }
}

bool RuleManager::begin_late(const ManagedRule& rule, const NodeId& node, const std::string& series,
                             const PastEpisode& open) {
  const auto evaluator = evaluators_.find(node);
  return evaluator != evaluators_.end() &&
         evaluator->second.begin_late(rule.condition_text(), series, open, nodes_.now.utc);
}

UtcMicros RuleManager::end_logged(const ManagedRule& rule, const NodeId& node,
                                  const std::string& series) const {
  const auto evaluator = evaluators_.find(node);
  return evaluator == evaluators_.end()
             ? 0
             : evaluator->second.end_logged(rule.condition_text(), series);
}

void RuleManager::follow_limits() {
  const std::set<std::string> changed = std::exchange(changed_tables_, {});
  const auto before = std::exchange(limits_, {});
  for (auto& [name, rule] : rules_) {
    if (!rule.condition.ok() || !rule.condition->has_limits()) continue;
    const std::string& text = rule.condition_text();
    auto& limits = limits_[text];
    if (limits == nullptr) {
      if (before.contains(text)) limits = before.at(text);
      const auto is_named = std::bind_front(names_table, std::cref(*rule.condition));
      if (limits == nullptr || !limits->error().empty() || std::ranges::any_of(changed, is_named)) {
        auto read = LimitTables::read(options_.data_dir, *rule.condition, lineage_);
        if (limits == nullptr || read != *limits)
          limits = std::make_shared<const LimitTables>(std::move(read));
      }
    }
    rule.problems.push_back(limits->error());
    for (const auto& [node, each] : rule.instances)
      evaluators_.at(node).set_limits(text, limits, each.device, node.to_string());
  }
}

void RuleManager::follow_channels() {
  std::set<std::string> existing = own_channels_;
  for (const replication::NodeStatus& each : nodes_.nodes) {
    if (each.role != Role::gateway || each.revoked || !each.speaks || each.node == nodes_.self)
      continue;
    for (const std::string& capability : each.speaks->capabilities)
      existing.merge(announced_channels(capability));
  }
  give_default_channels(rules_, {.existing = existing, .former = default_channels_});
}

void RuleManager::observe_broker() {
  nodes_ = node::NodeReport();  // frees the memory first
  nodes_ = node_.gaps_report();
  const node::BrokerState& broker = nodes_.broker;
  stayed_ = std::exchange(connects_, broker.connects) == broker.connects && nodes_.listens();
  if (!stayed_) listening_since_ = nodes_.now.mono;
  if (broker.configured && nodes_.now.mono >= servers_at_) {
    servers_at_ = nodes_.now.mono + kServersEvery;
    if (const auto member = security::load_membership(options_.data_dir); member.ok() && *member) {
      servers_.clear();
      for (const auto& each : (*member)->addresses.servers.servers)
        servers_.push_back(each.gateway);
    }
  }
  lost_servers_.observe(servers_, nodes_);
}

Result<void> RuleManager::follow_evaluated(Instant now) {
  if (readings_ == nullptr) {
    DUNLIN_ASSIGN(readings_, series::Tail::open_by_author(database_.path()));
    streams_at_ = {};
  }
  std::set<NodeId> evaluated;
  for (const auto& [node, evaluator] : evaluators_) evaluated.insert(node);
  readings_->select(std::move(evaluated));
  if (now < skip_at_) return {};
  skip_at_ = now + kSkipEvery;
  readings_->skip_waiting();
  return {};
}

std::string RuleManager::name_of(const replication::NodeStatus& board) const {
  return replacements_.name_of(replacements_.present(board.node.to_string()), board.name);
}

bool RuleManager::is_current() {
  bool same = false;
  const auto compare = [&](const FleetView& view) { same = view.version == view_version_; };
  return evaluators_.empty() && queries_.empty() &&
         steady_now() < nodes_.now.mono + 2 * node::routine_pause(nodes_.nodes.size()) &&
         controller_.read_view(compare).ok() && same;
}

Result<void> RuleManager::update(bool fresh) {
  const Moment now = node::Node::now();
  if (fresh) streams_at_ = {};
  DUNLIN_ASSIGN(const auto corrections, list_rules(now, fresh));
  follow_renames(now);
  follow_channels();
  // The old engines must tell their successors which stored readings are untested.
  const Result<bool> queued =
      readings_ != nullptr && corrections != corrections_ ? read_readings() : Result<bool>(true);
  follow_corrections(corrections, now);
  if (now.plausible()) restore(now);
  follow_limits();
  std::erase_if(checked_, [this](const auto& each) { return !rules_.contains(each.first); });
  if (rules_.empty()) {
    readings_.reset();
    observe_broker();
    update_queries();
    return {};
  }
  if (const Result<void> evaluated = queued.ok() ? evaluate(now) : queued.error();
      !evaluated.ok()) {
    // Readings may be lost to the engines, so they catch up with the stored ones.
    readings_.reset();
    for (auto& [node, evaluator] : evaluators_) {
      for (auto& [text, hosted] : evaluator.hosted()) hosted.caught_up = false;
    }
    return evaluated;
  }
  for (auto& [name, rule] : rules_) {
    if (!rule.condition.ok()) continue;
    if (!corrections_->empty()) check_reported_episodes(rule, now);
    if (const auto found = unmatched_.find(rule.condition_text()); found != unmatched_.end())
      rule.problems.push_back(found->second);
    for (auto& [node, each] : rule.instances) {
      if (each.evaluator != "gateway") continue;
      const std::string of_device = each.problem();
      each.series = evaluators_.at(node).alert_states(rule.condition_text());
      each.knows_stored = evaluators_.at(node).hosted().at(rule.condition_text()).knows_stored;
      if (!of_device.empty()) each.problem() = of_device;
    }
  }
  report_missed(now.utc);
  update_queries();
  if (now.mono >= check_at_) check_at_ = now.mono + kCheckVoidEvery;
  return {};
}

void RuleManager::update_queries() {
  rules::SavedStates none;
  queries_.update(rules_, nodes_, unclaimed_.ok() ? *unclaimed_ : none);
}

Result<void> RuleManager::evaluate(const Moment& now) {
  DUNLIN_TRY(follow_evaluated(now.mono));
  limit_series();
  bool has_new = false;
  for (auto& [node, evaluator] : evaluators_) {
    for (const auto& [text, hosted] : evaluator.hosted()) has_new = has_new || !hosted.caught_up;
  }
  if (now.plausible() && (has_new || now.mono >= streams_at_)) DUNLIN_TRY(read_streams(has_new));
  // The report shows any gap before the readings so far. The second read then gets the backlog that
  // has closed a gap in the meantime.
  DUNLIN_TRY(read_readings());
  observe_broker();
  DUNLIN_ASSIGN(const bool read_all, read_readings());
  if (!read_all && warnings_.pass("behind", now.mono))
    telemetry::warn("rules_behind", {{"error", "readings arrive faster than rules can test them"}});
  Duration buffered = options_.tracks.empty() ? TrackOptions().flush_interval : Duration();
  for (const TrackOptions& track : options_.tracks)
    buffered = std::max(buffered, track.flush_interval);
  for (const replication::NodeStatus& node : nodes_.nodes) {
    if (!evaluators_.contains(node.node)) continue;
    if (node.skew || node.state == replication::PeerState::up)
      evaluators_.at(node.node).set_skew(node.skew.value_or(Duration()));
    // The gateway's own readings do not pass the broker. They only wait in a buffer.
    const bool local = node.node == nodes_.self;
    DeviceRules::Observation observed{
        .now = node::Node::now(),
        .up = local || node.state == replication::PeerState::up ||
              node.state == replication::PeerState::asleep,
        .listening = local || (stayed_ && lost_servers_.watches(node.node)),
        .read_all = read_all,
        .local = local,
        .silence_max = node.silence_max,
        .summarises = node.link && node.link->summary_seconds > 0,
        .listening_since = local ? started_at_ : listening_since_};
    if (local) observed.delay = buffered + std::chrono::seconds(1);
    // No peer runs our rules itself, as a device does. But a neighbour sends each flush at once.
    if (!local && nodes_.group && observed.up)
      observed.delay = TrackOptions().flush_interval + std::chrono::seconds(2);
    if (nodes_.group && node.state == replication::PeerState::remote) observed.up = true;
    observed.behind = !read_all || std::ranges::any_of(node.logs, [](const auto& log) {
      return log.missing_entries > 0;
    });
    evaluators_.at(node.node).decide(observed);
  }
  return {};
}

Result<bool> RuleManager::read_readings() {
  const Instant until = steady_now() + kReadAtMost;
  do {
    DUNLIN_ASSIGN(const std::vector<series::Reading> readings, readings_->next());
    for (const auto& [stream, time] : readings_->take_missed())
      missed_[stream] = std::max(missed_[stream], time);
    if (readings.empty()) continue;
    DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(readings[0].node));
    const auto evaluator = evaluators_.find(node);
    if (evaluator == evaluators_.end()) continue;
    const Moment now = node::Node::now();
    for (const series::Reading& reading : readings) evaluator->second.take(reading, now);
  } while (readings_->has_more() && steady_now() < until);
  return !readings_->has_more();
}

// Only the last day counts, because a new gateway also copies history that expired long ago.
void RuleManager::report_missed(UtcMicros now) {
  const UtcMicros since = now - Duration(std::chrono::days(1)).count();
  std::erase_if(missed_, [since](const auto& each) { return each.second < since; });
  const auto runs_here = [](const auto& each) { return each.second.evaluator == "gateway"; };
  for (auto& [name, rule] : rules_) {
    for (const auto& [stream, time] : missed_) {
      if (!rule.condition.ok() || time < rule.row.time || !rule.condition->concerns(stream) ||
          std::ranges::none_of(rule.instances, runs_here))
        continue;
      rule.problems.push_back("readings of " + stream +
                              " from the last day were gone before it could test them");
      break;
    }
  }
}

// Tells the evaluators which streams their devices have had, and gives new conditions their stored
// series. A board inherits the streams of the boards that it replaces.
Result<void> RuleManager::read_streams(bool has_new) {
  streams_at_ = steady_now() + kStreamsEvery;
  unmatched_.clear();
  const auto has_several_fields = [](const auto& each) {
    return each.second.condition.ok() && each.second.condition->subjects.size() > 1;
  };
  if (evaluators_.empty() && std::ranges::none_of(rules_, has_several_fields)) return {};
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(database_.path()));
  std::map<NodeId, std::set<std::string>> streams, imported;
  const bool has_missing = std::ranges::any_of(rules_, [](const auto& each) {
    return each.second.condition.ok() && each.second.condition->is_missing();
  });
  DUNLIN_TRY(reader.scan(std::chrono::seconds(10), [&](series::Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const auto imports,
                  has_missing ? rules::read_imports(context) : rules::Imports());
    for (const series::Catalog::Log& log : context.catalog->logs()) {
      const Result<NodeId> node = NodeId::from_string(log.node);
      if (!node.ok() || !evaluators_.contains(*node)) continue;
      const bool has_imports = std::ranges::any_of(
          *log.definitions, [](const auto& each) { return each.second->written == kImportMarks; });
      for (const auto& [id, shape] : *log.definitions) {
        const std::string& name = shape->stream->name;
        streams[*node].insert(name);
        // An import defines its stream before its readings and their marks are stored.
        const bool is_fresh =
            has_imports &&
            steady_now() <
                kStreamsEvery + defined_at_.try_emplace({*node, name}, steady_now()).first->second;
        if (is_fresh || imports.streams.contains({log.node, shape->written}))
          imported[*node].insert(name);
      }
    }
    for (const auto& each : rules_) {
      if (!has_several_fields(each)) continue;
      std::string mismatch = rules::mismatch_of(*each.second.condition, *context.catalog);
      if (!mismatch.empty()) unmatched_[each.second.condition_text()] = std::move(mismatch);
    }
    return Result<void>();
  }));
  if (!unmatched_.empty()) streams_at_ = steady_now() + kStreamsSoon;
  // A stream with deleted readings may have been dropped, and one with imported readings may never
  // have had others. So only their stored series count.
  std::set<std::string> deleted_from;
  for (const series::Correction& each : *corrections_) {
    if (each.action == series::Correction::Action::remove && !each.undone)
      deleted_from.insert(each.streams.begin(), each.streams.end());
  }
  fleet::NotifiedAlerts notified;
  if (has_new) {
    DUNLIN_ASSIGN(notified, fleet::read_notified_alerts(options_.data_dir));
    AlertNames names;
    names.update(rules_, lineage_, notified);
    notified = fleet::NotifiedAlerts(names.by_present_keys(notified));
    for (const replication::NodeStatus& node : node_.report().nodes) {
      if (node.skew && evaluators_.contains(node.node))
        evaluators_.at(node.node).set_skew(*node.skew);
    }
  }
  const Moment now = node::Node::now();
  std::map<std::string, rules::CatchUp> requests;  // by condition
  for (auto& [node, evaluator] : evaluators_) {
    for (const std::string& stream : streams[node]) {
      if (!deleted_from.contains(stream) && !imported[node].contains(stream))
        evaluator.expect(stream, now);
    }
    evaluator.request_stored(node.to_string(), streams[node], requests);
  }
  for (auto& [condition, request] : requests) read_stored(reader, condition, request, notified);
  return {};
}

void RuleManager::read_stored(query::Reader& reader, const std::string& text,
                              rules::CatchUp& request, const fleet::NotifiedAlerts& notified) {
  request.now = utc_now();
  // A new engine continues the alerts that channels know, even if their last readings are old.
  std::vector<const fleet::NotifiedAlerts::value_type*> firing;
  for (const auto& each : notified) {
    const auto& [key, alert] = each;
    const auto device = request.devices.find(key.node);
    if (alert.state != rules::State::firing || alert.condition != text ||
        device == request.devices.end() || device->second.engine->seeded())
      continue;
    if (alert.evaluator != "gateway" && !is_taken_over(rules_, key)) continue;
    const rules::Condition& condition = device->second.engine->condition();
    request.oldest = std::min(request.oldest, alert.episode.began - kUtcDay);
    if (condition.is_missing() || !is_corrected(condition, NodeId::from_string(key.node).value(),
                                                key.series, alert.episode.began))
      firing.push_back(&each);
  }
  // It also continues those of the engine or the device before it.
  std::vector<std::tuple<rules::Engine*, std::string, rules::Alert>> continued;
  for (const auto& [node, device] : request.devices) {
    const NodeId id = NodeId::from_string(node).value();
    for (const auto& [series, state] :
         std::exchange(evaluators_.at(id).hosted().at(text).continued, {})) {
      if (is_corrected(device.engine->condition(), id, series, state.episode.began)) continue;
      const rules::Alert alert = taken_over({state.state, text, "", state.episode, state.value});
      request.oldest = std::min(request.oldest, alert.episode.began - kUtcDay);
      continued.emplace_back(device.engine, series, alert);
    }
  }
  const Result<void> read = rules::catch_up(reader, request);
  for (const auto& [engine, series, alert] : continued) engine->adopt(series, alert);
  if (!read.ok())
    telemetry::warn("rule_series_not_read", {{"condition", text}, {"error", read.error().context}});
  for (const auto* const each : firing)
    request.devices.at(each->first.node)
        .engine->adopt(each->first.series, taken_over(each->second));
  for (const auto& [node, device] : request.devices) {
    if (device.inherits) continue;
    DeviceRules::Hosted& hosted =
        evaluators_.at(NodeId::from_string(node).value()).hosted().at(text);
    hosted.knows_stored = read.ok();
    for (const auto& [series, state] : std::exchange(hosted.ended, {})) {
      if (is_owed(node, series, state, notified))
        hosted.engine.adopt_ended(series, state, request.now);
    }
  }
}

bool RuleManager::is_owed(const std::string& node, const std::string& series,
                          const rules::AlertState& state,
                          const fleet::NotifiedAlerts& notified) const {
  for (const auto& [name, rule] : rules_) {
    if (rule.condition_text() != state.condition) continue;
    for (const std::string& channel : rule.channels) {
      const auto last = notified.find({channel, name, node, series});
      if (rules::next_alert(state, "gateway", rule.condition->hold,
                            last == notified.end() ? nullptr : &last->second))
        return true;
    }
  }
  return false;
}

// A key counts the corrections that an engine has followed. After a further one, the rule begins
// anew with the corrected readings.
std::map<std::string, std::string> RuleManager::saved_keys() const {
  std::map<std::string, std::string> keys;
  for (const auto& [name, rule] : rules_) {
    if (!rule.condition.ok()) continue;
    std::size_t changes = 0;
    for (const series::Correction& each : *corrections_) {
      if (concerns(*rule.condition, each)) changes += each.undone ? 2U : 1U;
    }
    keys[rule.condition_text()] = " " + std::to_string(changes) + " " + rule.condition_text();
  }
  return keys;
}

void RuleManager::restore(const Moment& now) {
  if (unclaimed_.ok() && unclaimed_->empty()) return;
  const bool damaged = !unclaimed_.ok();
  if (damaged) unclaimed_ = rules::SavedStates();
  const std::map<std::string, std::string> keys = saved_keys();
  for (auto& [node, evaluator] : evaluators_) {
    std::vector<std::string> outdated;
    for (auto& [text, hosted] : evaluator.hosted()) {
      if (hosted.engine.seeded()) continue;
      const auto saved = extract_engine(*unclaimed_, node.to_string(), keys.at(text));
      if (damaged || (saved && !evaluator.restore(text, saved.mapped(), now).ok()))
        hosted.engine.warn(rules::kStateFileLost, now.utc);
      else if (saved && !saved.key().ends_with(keys.at(text)))
        outdated.push_back(text);
    }
    for (const auto& [name, rule] : rules_) {
      if (std::erase(outdated, rule.condition_text()) == 0) continue;
      evaluator.rename(rule.condition_text(), keys_since(rule, node, lineage_->time()), now);
      evaluator.restart(rule.condition_text(), now);
    }
  }
  // A restored gateway builds its tables anew, so it may not have all rules at its start.
  if (now.mono < started_at_ + kStreamsEvery) return;
  std::erase_if(*unclaimed_, [&](const auto& saved) {
    const Result<NodeId> node = NodeId::from_string(saved.first.substr(0, kNodeHexDigits));
    return !node.ok() || std::ranges::none_of(rules_, [&](const auto& each) {
      const ManagedRule& rule = each.second;
      return rule.condition.ok() && saved.first.ends_with(" " + rule.condition_text()) &&
             !rule.instances.contains(*node) && !rule.excluded.contains(*node);
    });
  });
}

void RuleManager::save(bool at_once) {
  using Change = rules::Engine::Change;
  if (!unclaimed_.ok()) return;
  std::size_t count = unclaimed_->size();
  Duration pause = kSaveValuesEvery;
  for (auto& [node, evaluator] : evaluators_) {
    for (auto& [text, hosted] : evaluator.hosted()) {
      unsaved_ = std::max(unsaved_, hosted.engine.take_change());
      if (hosted.engine.seeded()) ++count;
      if (!hosted.engine.condition().is_missing()) continue;
      // The file tells the next run when its outage began, even if each run crashes soon.
      unsaved_ = std::max(unsaved_, Change::values);
      pause = std::clamp<Duration>((save_at_ - started_at_) / 4, std::chrono::seconds(2),
                                   kSaveValuesEvery);
    }
  }
  unsaved_ = std::max(unsaved_, queries_.take_change());
  if (std::exchange(saved_count_, count) != count) unsaved_ = Change::alerts;
  const Instant due = save_at_ + (unsaved_ == Change::alerts ? Duration() : pause);
  if (unsaved_ == Change::none || (!at_once && steady_now() < due)) return;
  rules::SavedStates states = *unclaimed_;
  const std::map<std::string, std::string> keys = saved_keys();
  for (auto& [node, evaluator] : evaluators_) {
    for (const auto& [text, hosted] : evaluator.hosted()) {
      if (hosted.engine.seeded()) states[node.to_string() + keys.at(text)] = evaluator.save(text);
    }
  }
  queries_.save(states);
  const Result<std::size_t> size = rules::write_state_file(options_.data_dir, std::move(states));
  if (!size.ok() && last_save_.ok())
    telemetry::warn("alert_states_not_stored", {{"error", size.error().message()}});
  last_save_ = size.ok() ? Result<void>() : size.error();
  unsaved_ = size.ok() ? Change::none : Change::alerts;
  save_at_ = steady_now() +
             (size.ok() ? kSavePausePerByte * static_cast<std::int64_t>(*size) : kStreamsSoon);
}

// One device counts for at most half of the memory, so it cannot lower the limits of others.
void RuleManager::limit_series() {
  const auto bytes_of = [](auto& evaluator) {
    std::size_t bytes = 0;
    for (const auto& [text, hosted] : evaluator.hosted()) bytes += hosted.engine.bytes();
    return bytes;
  };
  std::size_t all = 0;
  for (auto& [node, evaluator] : evaluators_)
    all += std::min(bytes_of(evaluator), kAllSeriesBytesMax / 2);
  for (auto& [node, evaluator] : evaluators_) {
    const std::size_t bytes_max = std::max(all, bytes_of(evaluator)) < kAllSeriesBytesMax
                                      ? rules::Engine::Options().bytes_max
                                      : kFewSeriesBytes;
    for (auto& [text, hosted] : evaluator.hosted()) hosted.engine.set_bytes_max(bytes_max);
  }
}

}  // namespace dunlin::gateway
