#include "gateway/manage/controller.h"

#include "common/base/data_files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/backoff.h"
#include "common/fleet/fleet_tables.h"
#include "common/fleet/input_states.h"
#include "common/fleet/micro_devices.h"
#include "common/fleet/problems.h"
#include "common/fleet/question.h"
#include "common/node/topics.h"
#include "gateway/manage/releases.h"
#include "gateway/renames/corrected_rules.h"

namespace dunlin::gateway {

namespace {

using std::chrono::seconds;

constexpr Duration kLookForReports = std::chrono::milliseconds(100);
constexpr Duration kLookAtNodes = seconds(2);
constexpr Duration kResumeAfter = std::chrono::milliseconds(5);  // while the connection is full
// After a connect, the gateway needs this long to learn of table changes that it has missed.
constexpr Duration kCatchUpFirst = seconds(1), kCatchUpAcrossBridge = seconds(10);
// The gateway waits at most this long for missing table changes, because their author may be gone.
constexpr Duration kCatchUpMax = seconds(60);
// The gateway repeats a desired state that a connected device does not confirm, with back-off.
constexpr Backoff kConfirmTimeout{seconds(5), std::chrono::hours(1)};

// The gateway keeps a command in its plan for this long after the command has expired, so that it
// can still list the devices that never answered.
constexpr UtcMicros kResultsFor = 30 * kUtcDay;

void describe(const replication::NodeStatus& status, fleet::Device& device) {
  device.node = status.node;
  device.name = status.name;
  device.cell = status.cell;
  device.replaced = false;
  device.inherited.clear();
  device.labels.clear();
  device.up = status.state == replication::PeerState::up;
  device.sleeps = status.state == replication::PeerState::asleep ||
                  (device.up && status.link && status.link->sleeps);
  device.silence_max = status.silence_max;
  device.has_budget = status.link && status.link->budget_bytes > 0 && !status.link->free;
  if (status.speaks == nullptr) return;
  device.managed = false;
  device.device_class.clear();
  device.inputs.clear();
  device.target.clear();
  for (const std::string& capability : status.speaks->capabilities) {
    const std::string value = capability.substr(capability.find('/') + 1);
    if (capability == fleet::kManagedCapability) device.managed = true;
    if (capability.starts_with(fleet::kClassCapability)) device.device_class = value;
    if (capability.starts_with(fleet::kTargetCapability)) device.target = value;
    if (fleet::inputs_announced(capability)) device.inputs = capability;
    if (capability.starts_with("dunlin/")) device.version = value;
  }
  if (is_micro(status)) device.version = fleet::kMicroVersion;
  device.class_uncertified = status.certified_class == "";
  if (status.certified_class && !device.class_uncertified)
    device.device_class = *status.certified_class;
}

// Marks the devices whose hardware was replaced, and gives their names and scopes to the
// successors. A renamed device stays in the scopes of its former names.
void hand_over(const series::Replacements& replacements, std::map<NodeId, fleet::Device>& devices) {
  if (replacements.names.empty() && replacements.successors.empty()) return;
  for (auto& [node, device] : devices) {
    const std::string id = node.to_string();
    device.replaced = replacements.successors.contains(id);
    device.name = replacements.name_of(id, device.name);
    for (const std::string& former : replacements.former_names(device.name))
      device.inherited.push_back("device:" + former);
  }
  for (const auto& [former, present] : replacements.successors) {
    const Result<NodeId> node = NodeId::from_string(present);
    if (node.ok() && devices.contains(*node))
      devices.at(*node).inherited.push_back("device:" + former);
  }
}

}  // namespace

bool TableWait::lasts(const node::NodeReport& report) {
  const Instant now = report.now.mono;
  const bool lacks = std::ranges::any_of(report.nodes, [&](const replication::NodeStatus& node) {
    if (gateways_only_ && node.role != Role::gateway) return false;
    return std::ranges::any_of(node.logs, [&](const replication::LogStatus& log) {
      return holds_tables(log.log.track) && log.behind_since &&
             now < *log.behind_since + kCatchUpMax;
    });
  });
  since_ = lacks ? std::optional(since_.value_or(now)) : std::nullopt;
  return since_ && now < *since_ + kCatchUpMax;
}

fleet::DesiredState FleetView::desired_for(const fleet::Device& device, UtcMicros now) const {
  fleet::DesiredState state = plan.desired_for(device, now);
  const fleet::Plan::Rollout* const rollout = plan.rollout_for(device);
  const auto step = rollout == nullptr ? rollouts.end() : rollouts.find(rollout->update.rollout);
  if (step != rollouts.end() && step->second.offered.contains(device.node))
    state.update = rollout->update_for(device).value();
  return state;
}

void FleetView::plan_rollouts(const Moment& now) {
  rollouts.clear();
  for (const fleet::Plan::Rollout& rollout : plan.rollouts) {
    if (!plan.is_superseded(rollout))
      rollouts[rollout.update.rollout] = fleet::plan_rollout(plan, rollout, devices, now);
  }
}

std::vector<Problem> FleetView::problems(const Moment& now) const {
  std::vector<Problem> all;
  for (const fleet::Plan::Rollout& rollout : plan.rollouts) {
    const auto step = rollouts.find(rollout.update.rollout);
    if (step == rollouts.end()) continue;  // a newer rollout has replaced this one
    if (auto stopped = fleet::rollout_problem(rollout, step->second, now.utc))
      all.push_back(*stopped);
  }
  for (const auto& [node, device] : devices) {
    std::ranges::move(fleet::device_problems(plan, device, now), std::back_inserter(all));
    const fleet::Device::Heard* const received = device.heard("received");
    const bool refuses = device.managed && received != nullptr &&
                         received->report.state == "refused" &&
                         received->report.data != fleet::digest_of(desired_for(device, now.utc));
    if (!refuses && !unsent.contains(node)) continue;
    all.push_back(
        make_problem("not_managed",
                     "New settings, rules and commands do not reach the device: " +
                         (refuses ? foreign_text(received->report.detail, 300) : unsent.at(node)),
                     {.node = node}));
  }
  return all;
}

Controller::Controller(node::NodeView& node, node::ControlChannel& channel, SharedTables& tables,
                       const daemon::NodeConfig& config)
    : node_(node),
      channel_(channel),
      log_path_(log_file_in(config.database.data_dir)),
      tables_(tables),
      options_(config.database),
      corrections_(log_path_) {}

Result<std::unique_ptr<Controller>> Controller::start(node::NodeView& node,
                                                      node::ControlChannel& channel,
                                                      SharedTables& tables,
                                                      const daemon::NodeConfig& config,
                                                      OnOwnInputs on_own_inputs,
                                                      std::function<bool()> has_own_inputs) {
  std::unique_ptr<Controller> self(new Controller(node, channel, tables, config));
  const std::string& data_dir = config.database.data_dir;
  DUNLIN_ASSIGN(const auto membership, security::load_membership(data_dir));
  DUNLIN_ASSIGN(const auto key, security::NodeKey::load_or_create(security::key_file(data_dir)));
  DUNLIN_ASSIGN(self->signer_, security::make_openssl_signer(*key));
  if (membership) self->certificate_ = membership->certificate.der();
  self->view_.manages = !membership || membership->certificate.member()->may_manage();
  self->is_server_ = !config.issuer.empty() || !config.follower.empty();
  self->on_own_inputs_ = std::move(on_own_inputs);
  self->has_own_inputs_ = std::move(has_own_inputs);
  self->thread_ = std::jthread(std::bind_front(&Controller::run, self.get()));
  return self;
}

void Controller::on_event(const Event& event) {
  const bool of_plan = event.subject.starts_with("fleet_") && event.subject != "fleet_alerts";
  if (event.kind == Event::Kind::schema || (event.kind == Event::Kind::change && of_plan))
    reread_plan();
  if (event.kind != Event::Kind::peer_up && event.kind != Event::Kind::peer_down) return;
  const std::lock_guard lock(mutex_);
  peers_changed_ = true;
}

void Controller::reread_plan() {
  const std::lock_guard lock(mutex_);
  plan_changed_ = woken_ = true;
  wake_.notify_all();
}

Result<void> Controller::read_view(const std::function<void(const FleetView&)>& read, bool fresh) {
  const std::lock_guard lock(view_mutex_);
  if (fresh) {
    unfinished_ = true;
    DUNLIN_TRY(refresh(node::Node::now(), true));
  }
  read(view_);
  return {};
}

Result<void> Controller::read_devices(const std::function<void(const FleetView&)>& read) {
  std::unique_lock lock(view_mutex_);
  devices_wanted_ = true;
  lock.unlock();
  return read_view(read, true);
}

void Controller::run(const std::stop_token& stop) {
  for (Instant refresh_at{}; !stop.stop_requested();) {
    const Moment now = node::Node::now();
    std::unique_lock view(view_mutex_);
    Result<void> done = [&]() -> Result<void> {
      // The connection to the broker takes only so many messages at a time. If that has interrupted
      // publish_all(), resume it without refreshing the view first.
      if (resume_at_ != NodeId() && now.mono < refresh_at) return publish_all(now);
      DUNLIN_ASSIGN(const bool changed, refresh(now));
      refresh_at = now.mono + kLookAtNodes + 5 * (node::Node::now().mono - now.mono);
      if (!view_.manages || (!changed && !unfinished_)) return {};
      unfinished_ = true;
      const Result<void> stopped = stop_rollouts();
      DUNLIN_TRY(publish_all(now));
      return stopped;
    }();
    const Duration pause = done.ok() && idle() ? kLookAtNodes : kLookForReports;
    const bool resumes =
        !done.ok() && done.error().code == Errc::backpressure && resume_at_ != NodeId();
    const bool passes = done.ok() || done.error().code == Errc::backpressure ||
                        done.error().code == Errc::not_connected;
    if (!passes && warnings_.pass("controller", now.mono))
      telemetry::warn("devices_not_managed", {{"error", done.error().message()}});
    if (passes) {
      node_.problems().clear("controller");
    } else {
      node_.problems().set(
          "controller",
          make_problem("storage_failed", "Dunlin cannot manage devices: " + done.error().context));
    }
    const std::optional<fleet::Settings> own_inputs = std::exchange(own_inputs_, {});
    view.unlock();
    if (own_inputs) on_own_inputs_(*own_inputs);
    // Lengthen the pause by four times the duration of this pass. In a large fleet a pass is slow,
    // and most of the CPU time must remain for storing readings.
    const Duration took = node::Node::now().mono - now.mono;
    std::unique_lock lock(mutex_);
    wake_.wait_for(lock, stop, resumes ? kResumeAfter : pause + 4 * took,
                   [this] { return woken_; });
    woken_ = false;
  }
}

Result<bool> Controller::refresh(const Moment& now, bool fresh) {
  std::unique_lock lock(mutex_);
  const bool plan = std::exchange(plan_changed_, false) || fresh;
  const bool peers = std::exchange(peers_changed_, false);
  lock.unlock();
  if (plan) {
    Result<fleet::Plan> read = fleet::read_plan(options_.data_dir, now.utc - kResultsFor);
    if (!read.ok()) {
      lock.lock();
      plan_changed_ = true;
      return read.error();
    }
    Result<series::Replacements> replacements = series::Replacements::beside(log_path_);
    const auto corrections = corrections_.applied();
    if (!replacements.ok() || !corrections.ok()) {
      lock.lock();
      plan_changed_ = true;
      return replacements.ok() ? corrections.error() : replacements.error();
    }
    view_.plan = *std::move(read);
    own_inputs_ = view_.plan.inputs_of("device:" + signer_->node().to_string());
    view_.corrections = *corrections;
    mark_renamed_rules(*view_.corrections, view_.plan);
    had_plan_ = had_plan_ || !view_.plan.empty();
    view_.replacements = *std::move(replacements);
  }
  if (reports_ == nullptr) {
    DUNLIN_ASSIGN(reports_,
                  series::Tail::open_track(log_path_, replication::track_of(fleet::kReports)));
  }
  const std::size_t known = view_.devices.size();
  const bool reports = read_reports(now);
  if (idle()) return false;
  const bool catches_up = tables_behind_ || now.mono < connected_at_ + kCatchUpMax;
  const Duration pause = kLookAtNodes + node::routine_pause(catches_up ? 0 : known);
  // Also call read_nodes() if reports have added devices, because it removes the revoked ones.
  const bool nodes =
      plan || peers || known != view_.devices.size() || now.mono >= nodes_at_ + pause;
  if (nodes) read_nodes(now);
  const bool manifests = add_manifests(options_.data_dir, view_.plan);
  if (!nodes && !reports && !manifests) return false;
  view_.version += 1;
  view_.plan_rollouts(now);
  node_.problems().set("devices", view_.problems(now));
  if (!may_be_outdated(now))
    node_.problems().set("restore", lost_changes_.problems(view_.plan, view_.devices, now.utc));
  return true;
}

// A server reaches its own broker at once, but other servers only when the bridge is up. It
// connects anew then. An outdated desired state would take later rules off the devices.
bool Controller::may_be_outdated(const Moment& now) const {
  const Duration wait = other_gateways_ == Others::none    ? kCatchUpFirst
                        : other_gateways_ == Others::heard ? kCatchUpAcrossBridge
                                                           : kCatchUpMax;
  return tables_behind_ || now.mono < connected_at_ + wait ||
         (other_gateways_ == Others::heard && now.mono < unheard_at_ + wait);
}

void Controller::read_nodes(const Moment& now) {
  const node::NodeReport report = node_.gaps_report();
  nodes_at_ = now.mono;
  tables_behind_ = table_wait_.lasts(report);
  if (std::exchange(other_gateways_, Others::none) == Others::unheard) unheard_at_ = now.mono;
  for (const replication::NodeStatus& each : report.nodes) {
    if (is_server_ && each.role == Role::gateway && !each.revoked && each.node != report.self)
      other_gateways_ =
          std::max(other_gateways_, each.last_live == 0 ? Others::unheard : Others::heard);
  }
  view_.gateways.clear();
  const auto continues_another = [&](const NodeId& node) {
    return std::ranges::any_of(
        view_.replacements.successors,
        [id = node.to_string()](const auto& each) { return each.second == id; });
  };
  for (const replication::NodeStatus& status : report.nodes) {
    // A `missing` rule must see this gateway even before the first reading of its inputs.
    const bool measures = status.is_device() || (status.node == report.self && has_own_inputs_());
    if (status.role != Role::agent && !status.revoked &&
        (measures || continues_another(status.node)))
      describe(status, view_.gateways[status.node]);
    if (status.role == Role::agent && !status.authority && !status.revoked) {
      fleet::Device& device = view_.devices[status.node];
      describe(status, device);
      // The gateways of its own cell manage a device.
      if (std::ranges::count(options_.cells, device.cell) == 0) device.cell.clear();
      if (device.cell.empty() && is_micro(device)) device.version.clear();
    } else {
      view_.devices.erase(status.node);
    }
  }
  hand_over(view_.replacements, view_.devices);
  hand_over(view_.replacements, view_.gateways);
  for (auto& [id, labels] :
       fleet::labels_by_node(view_.plan.labels, view_.replacements.successors)) {
    const Result<NodeId> node = NodeId::from_string(id);
    if (node.ok() && view_.devices.contains(*node))
      view_.devices.at(*node).labels = std::move(labels);
  }
}

bool Controller::read_reports(const Moment& now) {
  bool any = false;
  do {
    const Result<std::vector<series::Reading>> readings = reports_->next();
    // One damaged log must not keep the gateway from managing all other devices.
    if (!readings.ok() && warnings_.pass("reports", now.mono))
      telemetry::warn("reports_not_read", {{"error", readings.error().message()}});
    if (!readings.ok()) continue;
    for (const series::Reading& reading : *readings) {
      const NodeId node = NodeId::from_string(reading.node).value();
      fleet::Device& device = view_.devices.try_emplace(node, fleet::Device{node}).first->second;
      fleet::Report report = fleet::report_from(reading.fields);
      lost_changes_.hear(node, report, reading.logged, now);
      device.hear(std::move(report), reading.logged, now);
      any = true;
    }
  } while (reports_->has_more());
  return any;
}

// Writes the reason into the row of each rollout that must stop, so that all gateways stop it and
// later successes do not start it again.
Result<void> Controller::stop_rollouts() {
  for (const auto& [id, step] : view_.rollouts) {
    if (step.stop.empty()) continue;
    DUNLIN_ASSIGN(const bool was_running, fleet::halt_rollout(tables_, id, step.stop));
    if (was_running) telemetry::warn("rollout_stopped", {{"rollout", id}, {"reason", step.stop}});
  }
  return {};
}

Result<void> Controller::publish_all(const Moment& now) {
  const node::BrokerState broker = node_.broker();
  if (std::exchange(connects_, broker.connects) != broker.connects) {
    // After a reconnect, publish everything again. The broker may have restarted and lost its
    // retained messages.
    for (auto& [node, published] : published_) published.digest = "lost";
    connected_at_ = now.mono;
  }
  if (!broker.connected || may_be_outdated(now)) return {};
  const NodeId first = std::exchange(resume_at_, {});
  for (auto each = view_.devices.lower_bound(first); each != view_.devices.end(); ++each) {
    const auto& [node, device] = *each;
    if (!device.managed || std::ranges::count(options_.cells, device.cell) == 0) continue;
    fleet::DesiredState state = view_.desired_for(device, now.utc);
    if (!is_due(device, state, now)) continue;
    const Result<void> sent = publish(device, std::move(state), now);
    view_.unsent.erase(node);
    if (!sent.ok() && sent.error().code != Errc::too_large) {
      resume_at_ = node;
      return sent;
    }
    if (!sent.ok()) view_.unsent[node] = sent.error().context;
  }
  unfinished_ = first != NodeId();  // the devices before `first` may have changed meanwhile
  return {};
}

bool Controller::is_due(const fleet::Device& device, const fleet::DesiredState& state,
                        const Moment& now) {
  // Hold back for up to kCatchUpMax if the device reports newer settings than ours. This gateway
  // has then not received the latest table changes yet.
  const fleet::Device::Heard* const settings = device.heard("settings");
  if (settings != nullptr && settings->report.number > state.settings_time &&
      now.mono < std::max(connected_at_, settings->at) + kCatchUpMax)
    return false;
  const fleet::Device::Heard* const received = device.heard("received");
  // A new gateway with empty tables must not take the devices' settings away, unless their signer
  // was revoked.
  if (!had_plan_ && (received == nullptr || received->report.state != "revoked")) return false;
  const auto published = published_.find(device.node);
  if (published == published_.end()) return received != nullptr || state != fleet::DesiredState();
  const std::string digest = fleet::digest_of(state);
  if (published->second.digest != digest) return true;
  const bool confirmed = received != nullptr && received->report.data == digest;
  return !confirmed && device.up && now.mono >= published->second.at + published->second.timeout;
}

Result<void> Controller::publish(const fleet::Device& device, fleet::DesiredState state,
                                 const Moment& now) {
  const fleet::Device::Heard* const received = device.heard("received");
  const auto found = published_.find(device.node);
  const Published before = found == published_.end() ? Published() : found->second;
  const std::int64_t reported = received == nullptr ? 0 : received->report.number;
  const std::int64_t highest = fleet::highest_revision_after(reported);
  const std::int64_t known = std::min(std::max(before.revision, reported), highest - 1);
  Published next{fleet::digest_of(state), std::max(now.utc, known + 1), now.mono,
                 kConfirmTimeout.first};
  if (next.digest == before.digest) next.timeout = kConfirmTimeout.after(before.timeout);
  DUNLIN_ASSIGN(const Bytes message,
                fleet::sign_message({device.node, next.revision, now.utc, std::move(state)},
                                    *signer_, certificate_));
  const std::string topic = node::topic_root(options_.fleet, device.cell) + fleet::kDesiredTopic +
                            device.node.to_string();
  DUNLIN_TRY(channel_.publish(topic, message, {.qos = 1, .retain = true}));
  published_[device.node] = std::move(next);
  return {};
}

}  // namespace dunlin::gateway
