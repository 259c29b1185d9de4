#include "gateway/rules/rule_manager.h"

#include <sstream>

#include "common/base/wall_clock.h"
#include "common/storage/log_file.h"
#include "common/telemetry/log.h"

namespace dunlin::gateway {

namespace {

constexpr Duration kReadAtMost = std::chrono::seconds(2);
constexpr Duration kStreamsEvery = std::chrono::minutes(1);
// Readings of a device without an evaluator stay unread for one or two of these periods.
constexpr Duration kSkipEvery = std::chrono::seconds(30);
// A `missing` rule that begins to run expects the series with readings in this period.
constexpr Duration kExpectedWithin = std::chrono::days(7);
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
  if (said.state == "broken" && !managed.condition->selector.empty())
    said.problem = "the agent is too old to select series by tag; update it";
  AlertInstance out{
      .device = device.name, .evaluator = "gateway", .heard = !device.version.empty()};
  if (runs) {
    out.series = device.series_states(rule);
    out.first_episode = report != nullptr ? report->first_episode : 0;
  }
  out.series[""] = std::move(said);
  if (device.alerts_refused && out.problem().empty())
    out.problem() = "rules fire for too many series, so the gateway skips some";
  if (!managed.condition->is_missing() && (out.heard ? device.managed : runs))
    out.evaluator = "device";
  // A gateway knows neither cell nor class of a device that it does not hear, but gets its reports.
  const bool by_report = out.evaluator == "device" && !out.heard && !device.replaced;
  if (!by_report && !device.is_in(managed.rule.scope)) return std::nullopt;
  if (out.evaluator == "device" && !runs)
    out.problem() = "the device has not confirmed the rule yet";
  if (out.heard && !device.managed) {
    out.problem() =
        rule.output.empty() ? "" : "the device accepts no rules, so it cannot switch an output";
  }
  return out;
}

}  // namespace

void RuleManager::list_instances(const FleetView& view, const Moment& now) {
  rules_.clear();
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
      if (!found) continue;
      if (found->evaluator == "gateway") conditions.insert(rule.rule.rule.condition);
      rule.instances.emplace(node, *std::move(found));
    }
    if (conditions.empty()) evaluators_.erase(node);
    if (!conditions.empty()) evaluators_[node].follow(conditions, now);
  };
  for (const auto& [node, device] : view.devices) add(node, device);
  for (const auto& [node, gateway] : view.gateways) add(node, gateway);
}

Result<void> RuleManager::follow_evaluated(Instant now) {
  if (readings_ == nullptr) {
    DUNLIN_ASSIGN(readings_, query::Tail::open_by_author(database_.path()));
    connects_.reset();  // we may have missed readings, as if we had lost the broker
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

Result<void> RuleManager::update(bool fresh) {
  const Moment now = node::Node::now();
  if (fresh) streams_at_ = {};
  DUNLIN_TRY(
      controller_.read_view([&](const FleetView& view) { list_instances(view, now); }, fresh));
  if (rules_.empty()) {
    readings_.reset();
    nodes_ = database_.node().report();
    return {};
  }
  if (const Result<void> evaluated = evaluate(now); !evaluated.ok()) {
    readings_.reset();
    return evaluated;
  }
  for (auto& [name, rule] : rules_) {
    for (auto& [node, each] : rule.instances) {
      if (each.evaluator != "gateway") continue;
      const std::string of_device = each.problem();
      each.series = evaluators_.at(node).alert_states(rule.rule.rule.condition);
      if (!of_device.empty()) each.problem() = of_device;
    }
  }
  return {};
}

Result<void> RuleManager::evaluate(const Moment& now) {
  DUNLIN_TRY(follow_evaluated(now.mono));
  limit_series();
  if (evaluators_.empty()) streams_at_ = {};
  if (!evaluators_.empty() && now.mono >= streams_at_) DUNLIN_TRY(read_streams());
  // The report shows any gap before the readings so far. The second read then gets the backlog that
  // has closed a gap in the meantime.
  DUNLIN_TRY(read_readings());
  nodes_ = database_.node().report();
  DUNLIN_ASSIGN(const bool read_all, read_readings());
  if (!read_all && warnings_.pass("behind", now.mono))
    log::warn("rules_behind", {{"error", "readings arrive faster than rules can test them"}});
  const std::optional<std::uint64_t> connects = std::exchange(connects_, nodes_.broker.connects);
  const bool stayed = nodes_.broker.connected && connects == nodes_.broker.connects;
  RuleEvaluator::Observation observed{.now = node::Node::now(), .read_all = read_all};
  for (const replication::NodeStatus& node : nodes_.nodes) {
    if (!evaluators_.contains(node.node)) continue;
    skews_[node.node] = node.skew.value_or(Duration());
    // The gateway's own readings do not pass the broker.
    observed.listening = node.node == nodes_.self ? connects.has_value() : stayed;
    observed.up = node.state == replication::PeerState::up;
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

// Tells the evaluators which streams their devices have had. A board inherits the streams of the
// boards that it replaces.
Result<void> RuleManager::read_streams() {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(database_.path()));
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT DISTINCT lower(hex(node)), name FROM streams"));
  std::map<std::string, Beginners> beginners;  // by stream
  DUNLIN_FOR_EACH_ROW(select) {
    const auto node = NodeId::from_string(replacements_.present(std::string(select.text(0))));
    if (!node.ok() || !evaluators_.contains(*node)) continue;
    const std::string stream(select.text(1));
    evaluators_.at(*node).expect(stream);
    for (std::string& condition : evaluators_.at(*node).begin_stream(stream))
      beginners[stream][*node].push_back(std::move(condition));
  }
  for (const auto& [stream, devices] : beginners) {
    // After a failure, the rules still watch the stream as a whole, and each series that reports.
    if (const Result<void> read = read_series(stream, devices); !read.ok())
      log::warn("rule_series_not_read", {{"stream", stream}, {"error", read.error().message()}});
  }
  streams_at_ = steady_now() + kStreamsEvery;
  return {};
}

Result<void> RuleManager::read_series(const std::string& stream, const Beginners& beginners) {
  const Moment now = node::Node::now();
  query::SeriesRequest request{.stream = stream};
  for (const auto& [node, conditions] : beginners) request.nodes.push_back(node.to_string());
  request.time_min = (now.utc - kExpectedWithin.count()) / kUtcDay * kUtcDay + kUtcDay;
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(database_.path()));
  DUNLIN_ASSIGN(query::Table table, reader.series(request));
  // If room is short, the series with most readings get it.
  std::ranges::sort(table.rows,
                    [](const SqlValues& a, const SqlValues& b) { return a.at(4) > b.at(4); });
  for (const SqlValues& row : table.rows) {
    const auto node = NodeId::from_string(query::plain_text(row.at(1)));
    const auto* const count = std::get_if<std::int64_t>(&row.at(4));
    if (!node.ok() || !beginners.contains(*node) || count == nullptr) continue;
    const RuleEvaluator::StoredSeries stored{stream, query::plain_text(row.at(3)),
                                             manage::tags_of_series(query::plain_text(row.at(11))),
                                             *count};
    for (const std::string& condition : beginners.at(*node))
      evaluators_.at(*node).expect_series(condition, stored, now);
  }
  return {};
}

void RuleManager::limit_series() {
  std::size_t bytes = 0;
  for (const auto& [node, evaluator] : evaluators_) bytes += evaluator.series_bytes();
  for (auto& [node, evaluator] : evaluators_)
    evaluator.limit_series(bytes < kAllSeriesBytesMax ? RuleEvaluator::kSeriesBytesMax
                                                      : kFewSeriesBytes);
}

}  // namespace dunlin::gateway
