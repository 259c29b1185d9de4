#include "gateway/rules/rule_manager.h"

#include <sstream>

#include "common/base/telemetry/log.h"
#include "common/base/wall_clock.h"
#include "common/query/sql/samples_table.h"
#include "gateway/manage/corrected_rules.h"

namespace dunlin::gateway {

namespace {

constexpr Duration kReadAtMost = std::chrono::seconds(2);
constexpr Duration kStreamsEvery = std::chrono::minutes(1);
// Readings of a device without an evaluator stay unread for one or two of these periods.
constexpr Duration kSkipEvery = std::chrono::seconds(30);
// While a condition names an unknown field, the gateway looks for that field more often.
constexpr Duration kStreamsSoon = std::chrono::seconds(5);
constexpr Duration kCheckVoidEvery = std::chrono::seconds(5);
// The clock of a device may be off by this much.
constexpr Duration kClockError = std::chrono::minutes(1);
// Once the series of all rules take this much memory, each rule keeps only a few for each device.
constexpr std::size_t kAllSeriesBytesMax = 64 << 20, kFewSeriesBytes = 16 << 10;

std::vector<std::string> channels_in(const std::string& notify) {
  std::vector<std::string> names;
  std::istringstream list(notify);
  for (std::string name; std::getline(list >> std::ws, name, ',');) {
    name.erase(name.find_last_not_of(' ') + 1);
    if (!name.empty() && std::ranges::count(names, name) == 0) names.push_back(name);
  }
  return names;
}

// Returns nothing if the rule does not apply to the device. Leaves a gateway's alert state open.
std::optional<AlertInstance> instance_of(const ManagedRule& managed, const manage::Device& device) {
  const manage::Rule& rule = managed.rule.rule;
  const manage::Device::Heard* const report = device.heard("rule", rule.name);
  manage::AlertState said =
      report ? manage::alert_state_from(report->report) : manage::AlertState();
  const bool runs = said.condition == rule.condition;
  if (!runs) said = {.condition = rule.condition};
  std::string obstacle = managed.rule.obstacle();
  if (said.state == "broken") obstacle = "the agent cannot read this condition";
  if (!device.version.empty() && !device.managed) obstacle = "the device accepts no rules";
  AlertInstance out{
      .device = device.name, .evaluator = "gateway", .heard = !device.version.empty()};
  if (runs) {
    out.series = device.series_states(rule);
    out.first_episode = report != nullptr ? report->first_episode : 0;
  }
  out.series[""] = std::move(said);
  if (device.alerts_refused && out.problem().empty())
    out.problem() = "rules fire for too many series, so Dunlin skips some";
  if (!managed.condition->is_missing() && !managed.rule.series_renamed && obstacle.empty() &&
      (out.heard || runs))
    out.evaluator = "device";
  // A gateway knows neither cell nor class of a device that it does not hear, but gets its reports.
  const bool by_report = out.evaluator == "device" && !out.heard && !device.replaced;
  if (!by_report && !device.is_in(managed.rule.scope)) return std::nullopt;
  if (out.evaluator == "device" && !runs)
    out.problem() = "the device has not confirmed the rule yet";
  if (!obstacle.empty())
    out.problem() = rule.output.empty() ? "" : obstacle + ", so it cannot switch an output";
  return out;
}

// Returns why no series can have all fields of a condition, or "".
std::string mismatch_of(const manage::Condition& condition, const query::Catalog& catalog) {
  std::vector<std::set<std::string>> tags(condition.subjects.size());
  std::vector<bool> found(tags.size());
  for (const auto& [name, stream] : catalog.streams()) {
    for (std::size_t i = 0; i < stream.columns.size() && condition.concerns(name); ++i) {
      const auto subject = condition.subject_of(name, stream.columns[i].name);
      if (!subject || found[*subject]) continue;
      found[*subject] = true;
      for (const query::Catalog::Column& column : stream.columns) {
        if (column.is_tag) tags[*subject].insert(column.name);
      }
    }
  }
  for (std::size_t i = 0; i < found.size(); ++i) {
    if (!found[i]) return "no device has sent " + condition.subjects[i];
    if (!condition.any_stream && tags[i] != tags[0])
      return condition.subjects[0] + " and " + condition.subjects[i] +
             " have different tags, but a rule combines only the fields of one series";
  }
  return "";
}

bool names_table(const manage::Condition& condition, const std::string& table) {
  return std::ranges::any_of(condition.comparisons, [&](const auto& each) {
    return each.limit &&
           (table.empty() || sqlite3_stricmp(each.limit->table.c_str(), table.c_str()) == 0);
  });
}

}  // namespace

RuleManager::RuleManager(Database& database, Controller& controller, const DatabaseOptions& options)
    : database_(database),
      controller_(controller),
      options_(options),
      started_at_(steady_now()),
      listening_since_(started_at_) {}

void RuleManager::note_changed_table(const std::string& table) {
  changed_tables_.insert(table);
}

void RuleManager::list_instances(const FleetView& view, const Moment& now) {
  rules_.clear();
  view_version_ = view.version;
  replacements_ = view.replacements;
  for (const manage::Plan::ScopedRule& each : view.plan.rules) {
    rules_.emplace(each.rule.name, ManagedRule{each, manage::Condition::parse(each.rule.condition),
                                               channels_in(each.notify)});
  }
  std::erase_if(evaluators_, [&](const auto& each) {
    return !view.devices.contains(each.first) && !view.gateways.contains(each.first);
  });
  const auto add = [&](const NodeId& node, const manage::Device& device) {
    std::set<std::string> conditions;
    for (auto& [name, rule] : rules_) {
      std::optional<AlertInstance> found =
          rule.condition.ok() ? instance_of(rule, device) : std::nullopt;
      if (!found && (device.replaced || !device.version.empty())) rule.excluded.insert(node);
      if (!found && !rule.excluded.contains(node) && rule.condition.ok() &&
          !rule.rule.scope.starts_with("device:")) {
        rule.may_run_elsewhere = rule.condition->is_missing() || rule.rule.has_limits ||
                                 rule.rule.renamed || rule.rule.series_renamed;
      }
      if (!found) continue;
      if (found->evaluator == "gateway") conditions.insert(rule.rule.rule.condition);
      rule.instances.emplace(node, *std::move(found));
    }
    if (conditions.empty()) evaluators_.erase(node);
    if (!conditions.empty()) evaluators_[node].follow(conditions, now);
  };
  for (const auto& [node, device] : view.devices) add(node, device);
  for (const auto& [node, gateway] : view.gateways) add(node, gateway);
  follow_corrections(view.corrections, now);
}

void RuleManager::follow_corrections(const std::shared_ptr<const query::Corrections>& corrections,
                                     const Moment& now) {
  const auto before = std::exchange(corrections_, corrections);
  if (before == nullptr || before == corrections) return;
  checked_.clear();
  streams_at_ = {};
  for (const query::Correction& each : *corrections) {
    const auto known = std::ranges::find(*before, each.id, &query::Correction::id);
    if (known != before->end() && known->undone == each.undone) continue;
    if (each.undone) undone_at_[each.id] = now.utc;
    for (const auto& [name, rule] : rules_) {
      if (!rule.condition.ok() || !concerns(*rule.condition, each)) continue;
      for (auto& [node, evaluator] : evaluators_) evaluator.restart(rule.rule.rule.condition, now);
    }
  }
}

bool RuleManager::is_corrected(const manage::Condition& condition, const NodeId& node,
                               const std::string& series, UtcMicros began) const {
  return std::ranges::any_of(*corrections_, [&](const query::Correction& each) {
    if (!concerns(condition, each)) return false;
    if (each.undone) return undone_at_.contains(each.id) && undone_at_.at(each.id) >= began;
    const auto is_node = [&](const std::string& author) {
      return replacements_.present(author) == node.to_string();
    };
    // A silence needs the last reading, whenever that was.
    const bool reaches = condition.is_missing() || each.time_max >= began - kClockError.count();
    if (each.time < began || !reaches ||
        (!each.nodes.empty() && std::ranges::none_of(each.nodes, is_node)))
      return false;
    const query::Reading reading{.tags = manage::tags_of_series(series)};
    return query::has_tags(reading, each.tags) &&
           (!condition.any_stream || series.empty() ||
            std::ranges::count(each.streams, tag_value(reading.tags, manage::kStreamTag)) > 0);
  });
}

void RuleManager::check_reported_episodes(ManagedRule& rule, const Moment& now) {
  std::map<std::pair<NodeId, std::string>, Checked> suspects;
  const auto& before = checked_[rule.rule.rule.name];
  std::set<std::string> nodes;
  for (const auto& [node, each] : rule.instances) {
    for (const auto& [series, state] : each.series) {
      if (each.evaluator != "device" || state.state != "firing" ||
          !is_corrected(*rule.condition, node, series, state.episode.began))
        continue;
      const auto known = before.find({node, series});
      const bool same = known != before.end() && known->second.episode == state.episode.id;
      suspects[{node, series}] = same ? known->second : Checked{state.episode.id};
      // New readings may meet the condition, while the device sees no new episode in them.
      if (!same || (known->second.is_void && now.mono >= check_at_)) nodes.insert(node.to_string());
    }
  }
  const auto read = [&]() -> Result<manage::StoredState> {
    DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(database_.path()));
    return manage::read_stored_state(reader, {.condition = *rule.condition,
                                              .to = now.utc + kClockError.count(),
                                              .nodes = {nodes.begin(), nodes.end()}});
  };
  const Result<manage::StoredState> stored = nodes.empty() ? manage::StoredState() : read();
  if (!stored.ok() && warnings_.pass("corrected", now.mono))
    log::warn("rule_series_not_read",
              {{"rule", rule.rule.rule.name}, {"error", stored.error().message()}});
  for (auto& [id, checked] : suspects) {
    const std::string node = id.first.to_string();
    if (nodes.contains(node) && stored.ok() && !stored->cut) {
      const auto found = stored->series.find({node, id.second});
      checked.is_void = found == stored->series.end() ||
                        (!found->second.watch.since() && found->second.well_at != 0);
    }
    if (checked.is_void) rule.instances.at(id.first).series.at(id.second).state = "withdrawn";
  }
  checked_[rule.rule.rule.name] = std::move(suspects);
}

void RuleManager::follow_limits() {
  const std::set<std::string> changed = std::exchange(changed_tables_, {});
  const auto before = std::exchange(limits_, {});
  for (auto& [name, rule] : rules_) {
    if (!rule.condition.ok() || !rule.condition->has_limits()) continue;
    const std::string& text = rule.rule.rule.condition;
    auto& limits = limits_[text];
    if (limits == nullptr) {
      if (before.contains(text)) limits = before.at(text);
      const auto is_named = std::bind_front(names_table, std::cref(*rule.condition));
      if (limits == nullptr || !limits->error().empty() || std::ranges::any_of(changed, is_named)) {
        auto read = manage::LimitTables::read(options_.data_dir, *rule.condition);
        if (limits == nullptr || read != *limits)
          limits = std::make_shared<const manage::LimitTables>(std::move(read));
      }
    }
    rule.problems.push_back(limits->error());
    for (const auto& [node, each] : rule.instances)
      evaluators_.at(node).set_limits(text, limits, each.device);
  }
}

void RuleManager::observe_broker() {
  nodes_ = node::NodeReport();  // frees the memory first
  nodes_ = database_.node().report(node::Node::Logs::with_gaps);
  const node::BrokerState& broker = nodes_.broker;
  stayed_ = std::exchange(connects_, broker.connects) == broker.connects && broker.connected;
  if (!stayed_) listening_since_ = nodes_.now.mono;
}

Result<void> RuleManager::follow_evaluated(Instant now) {
  if (readings_ == nullptr) {
    DUNLIN_ASSIGN(readings_, query::Tail::open_by_author(database_.path()));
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
  return evaluators_.empty() &&
         steady_now() < nodes_.now.mono + 2 * node::routine_pause(nodes_.nodes.size()) &&
         controller_.read_view(compare).ok() && same;
}

Result<void> RuleManager::update(bool fresh) {
  const Moment now = node::Node::now();
  if (fresh) streams_at_ = {};
  DUNLIN_TRY(
      controller_.read_view([&](const FleetView& view) { list_instances(view, now); }, fresh));
  follow_limits();
  std::erase_if(checked_, [this](const auto& each) { return !rules_.contains(each.first); });
  if (rules_.empty()) {
    readings_.reset();
    observe_broker();
    return {};
  }
  if (const Result<void> evaluated = evaluate(now); !evaluated.ok()) {
    // Readings may be lost to the evaluators, so they begin anew with the stored ones.
    readings_.reset();
    evaluators_.clear();
    return evaluated;
  }
  for (auto& [name, rule] : rules_) {
    if (!rule.condition.ok()) continue;
    if (!corrections_->empty()) check_reported_episodes(rule, now);
    if (const auto found = unmatched_.find(rule.rule.rule.condition); found != unmatched_.end())
      rule.problems.push_back(found->second);
    for (auto& [node, each] : rule.instances) {
      if (each.evaluator != "gateway") continue;
      const std::string of_device = each.problem();
      each.series = evaluators_.at(node).alert_states(rule.rule.rule.condition);
      each.knows_stored = evaluators_.at(node).knows_stored(rule.rule.rule.condition);
      if (!of_device.empty()) each.problem() = of_device;
    }
  }
  if (now.mono >= check_at_) check_at_ = now.mono + kCheckVoidEvery;
  return {};
}

Result<void> RuleManager::evaluate(const Moment& now) {
  DUNLIN_TRY(follow_evaluated(now.mono));
  limit_series();
  const bool has_new = std::ranges::any_of(
      evaluators_, [](const auto& each) { return each.second.has_new_conditions(); });
  if (now.synchronised && (has_new || now.mono >= streams_at_)) DUNLIN_TRY(read_streams());
  // The report shows any gap before the readings so far. The second read then gets the backlog that
  // has closed a gap in the meantime.
  DUNLIN_TRY(read_readings());
  observe_broker();
  DUNLIN_ASSIGN(const bool read_all, read_readings());
  if (!read_all && warnings_.pass("behind", now.mono))
    log::warn("rules_behind", {{"error", "readings arrive faster than rules can test them"}});
  Duration buffered = options_.tracks.empty() ? TrackOptions().flush_interval : Duration();
  for (const TrackOptions& track : options_.tracks)
    buffered = std::max(buffered, track.flush_interval);
  for (const replication::NodeStatus& node : nodes_.nodes) {
    if (!evaluators_.contains(node.node)) continue;
    skews_[node.node] = node.skew.value_or(Duration());
    // The gateway's own readings do not pass the broker. They only wait in a buffer.
    const bool local = node.node == nodes_.self;
    RuleEvaluator::Observation observed{.now = node::Node::now(),
                                        .up = local || node.state == replication::PeerState::up ||
                                              node.state == replication::PeerState::asleep,
                                        .listening = local || stayed_,
                                        .read_all = read_all,
                                        .local = local,
                                        .silence_max = node.silence_max,
                                        .summarises = node.link && node.link->summary_seconds > 0};
    if (local) observed.delay = buffered + std::chrono::seconds(1);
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
    DUNLIN_ASSIGN(const std::vector<query::Reading> readings, readings_->next());
    if (readings.empty()) continue;
    DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(readings[0].node));
    const auto evaluator = evaluators_.find(node);
    if (evaluator == evaluators_.end()) continue;
    const Moment now = node::Node::now();
    for (const query::Reading& reading : readings)
      evaluator->second.take(reading, skews_[node], now);
  } while (readings_->has_more() && steady_now() < until);
  return !readings_->has_more();
}

// Tells the evaluators which streams their devices have had, and gives new conditions their stored
// series. A board inherits the streams of the boards that it replaces.
Result<void> RuleManager::read_streams() {
  streams_at_ = steady_now() + kStreamsEvery;
  unmatched_.clear();
  const auto has_several_fields = [](const auto& each) {
    return each.second.condition.ok() && each.second.condition->subjects.size() > 1;
  };
  if (evaluators_.empty() && std::ranges::none_of(rules_, has_several_fields)) return {};
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(database_.path()));
  std::map<NodeId, std::set<std::string>> streams;
  DUNLIN_TRY(reader.scan(std::chrono::seconds(10), [&](query::SamplesContext& context) {
    for (const query::Catalog::Log& log : context.catalog->logs()) {
      const Result<NodeId> node = NodeId::from_string(log.node);
      if (!node.ok() || !evaluators_.contains(*node)) continue;
      for (const auto& [id, shape] : *log.definitions) streams[*node].insert(shape->stream->name);
    }
    for (const auto& each : rules_) {
      if (!has_several_fields(each)) continue;
      std::string mismatch = mismatch_of(*each.second.condition, *context.catalog);
      if (!mismatch.empty()) unmatched_[each.second.rule.rule.condition] = std::move(mismatch);
    }
    return Result<void>();
  }));
  if (!unmatched_.empty()) streams_at_ = steady_now() + kStreamsSoon;
  // A stream with deleted readings may have been dropped, so only its stored series count.
  std::set<std::string> deleted_from;
  for (const query::Correction& each : *corrections_) {
    if (each.action == query::Correction::Action::remove && !each.undone)
      deleted_from.insert(each.streams.begin(), each.streams.end());
  }
  std::map<std::string, std::set<NodeId>> beginners;  // by condition
  for (auto& [node, evaluator] : evaluators_) {
    for (const std::string& stream : streams[node]) {
      if (!deleted_from.contains(stream)) evaluator.expect(stream);
    }
    for (const std::string& condition : evaluator.begin(streams[node]))
      beginners[condition].insert(node);
  }
  if (beginners.empty()) return {};
  DUNLIN_ASSIGN(const auto notified, manage::read_notified_alerts(options_.data_dir));
  for (const replication::NodeStatus& node : database_.node().report().nodes)
    skews_[node.node] = node.skew.value_or(Duration());
  for (const auto& [condition, nodes] : beginners) read_stored(reader, condition, nodes, notified);
  return {};
}

void RuleManager::read_stored(query::Reader& reader, const std::string& text,
                              const std::set<NodeId>& nodes,
                              const manage::NotifiedAlerts& notified) {
  const Moment now = node::Node::now();
  const manage::Condition condition = manage::Condition::parse(text).value();
  const UtcMicros recent = now.utc - (manage::kStoredValuesLast + condition.hold).count();
  manage::ReplayRequest request{condition, recent, now.utc + kClockError.count()};
  for (const NodeId& node : nodes) request.nodes.push_back(node.to_string());
  if (limits_.contains(text)) request.limits = limits_.at(text).get();
  // An alert goes on even if the last reading of its series is old. Only a silent series ends.
  std::map<std::pair<std::string, std::string>, const manage::Alert*> firing;
  for (const auto& [key, alert] : notified) {
    if (alert.state != "firing" || alert.evaluator != "gateway" || alert.condition != text ||
        (condition.is_missing() && !key.series.empty() && alert.episode.began < recent))
      continue;
    firing[{key.node, key.series}] = &alert;
    request.from = std::min(request.from, alert.episode.began - kUtcDay);
  }
  const Result<manage::StoredState> stored = manage::read_stored_state(reader, request);
  std::string problem;
  if (!stored.ok() || stored->cut) {
    // The rule still watches each series that reports, and a `missing` rule the stream as a whole.
    const std::string error = stored.ok() ? "there are too many series" : stored.error().context;
    log::warn("rule_series_not_read", {{"condition", text}, {"error", error}});
    problem = "the rule has not tested all stored series: " + error;
  }
  std::vector<const manage::StoredSeries*> all;
  if (stored.ok()) {
    for (const auto& [id, series] : stored->series) all.push_back(&series);
  }
  // If room is short, the series with most readings get it. Those without tags come first.
  std::ranges::stable_sort(all, std::greater<>(), [](const manage::StoredSeries* each) {
    return std::pair(each->tags.empty(), each->readings);
  });
  std::map<std::string, UtcMicros> tagged_at;  // the newest reading with tags, by node
  for (const manage::StoredSeries* series : all) {
    UtcMicros& newest = tagged_at[series->node];
    if (!series->tags.empty()) newest = std::max(newest, series->watch.newest().value_or(0));
  }
  for (const manage::StoredSeries* series : all) {
    const NodeId node = NodeId::from_string(series->node).value();
    const std::string key = manage::series_key(series->tags);
    const auto found = firing.find({series->node, key});
    const manage::Alert* alert = found == firing.end() ? nullptr : found->second;
    // If a stream has gained tags, no reading would end a new episode without tags.
    const bool has_ended = key.empty() && *series->watch.newest() < tagged_at[series->node];
    if (alert == nullptr && (has_ended || *series->watch.newest() < recent)) continue;
    if (alert != nullptr && !condition.is_missing() &&
        is_corrected(condition, node, key, alert->episode.began))
      alert = nullptr;
    const bool local = series->node == database_.node_id();
    evaluators_.at(node).take_stored(
        text, *series, {now, local ? started_at_ : listening_since_, skews_[node], alert});
  }
  for (const NodeId& node : nodes) evaluators_.at(node).end_stored(text, problem, now.mono);
}

void RuleManager::limit_series() {
  std::size_t bytes = 0;
  for (const auto& [node, evaluator] : evaluators_) bytes += evaluator.series_bytes();
  for (auto& [node, evaluator] : evaluators_)
    evaluator.limit_series(bytes < kAllSeriesBytesMax ? RuleEvaluator::kSeriesBytesMax
                                                      : kFewSeriesBytes);
}

}  // namespace dunlin::gateway
