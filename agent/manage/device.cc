#include "agent/manage/device.h"

#include <sys/eventfd.h>

#include <set>

#include "common/base/config/nearest.h"
#include "common/base/net/interfaces.h"
#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/node/topics.h"
#include "common/security/private_file.h"

namespace dunlin::agent {

namespace {

constexpr std::size_t kUnwrittenReportsMax = 256;
constexpr auto kReportStoredWithin = std::chrono::seconds(2);

// Returns the keys that have different values in the two sets of settings.
std::set<std::string> changed_keys(const fleet::Settings& a, const fleet::Settings& b) {
  std::vector<std::pair<std::string, std::string>> different;
  std::set_symmetric_difference(a.begin(), a.end(), b.begin(), b.end(),
                                std::back_inserter(different));
  std::set<std::string> keys;
  for (const auto& [key, value] : different) keys.insert(key);
  return keys;
}

// Lists up to four addresses of IPv4, or else one of IPv6, whose privacy extensions make many.
// Returns "" if the machine has none.
std::string addresses_capability() {
  std::vector<std::string> ipv4, ipv6;
  for (const InterfaceAddress& each : interface_addresses()) {
    if (each.is_loopback || each.is_link_local) continue;
    const bool is_ipv6 = each.address.find(':') != std::string::npos;
    if (is_ipv6 && ipv6.empty()) ipv6.push_back(each.address);
    if (!is_ipv6 && ipv4.size() < 4) ipv4.push_back(each.address);
  }
  const std::string list = joined(ipv4.empty() ? ipv6 : ipv4, ",");
  return list.empty() ? "" : fleet::kAddressesCapability + list;
}

}  // namespace

Device::Device(AgentConfig config, inputs::RunningInputs& inputs)
    : config_(std::move(config)),
      topic_root_(node::topic_root(config_.node.database.fleet, config_.node.database.cells[0])),
      gate_(inputs.gate),
      sampler_(inputs.sampler),
      wake_(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)) {}

std::string Device::file(const std::string& name) const {
  return config_.node.database.data_dir + "/" + name;
}

Result<void> Device::open() {
  LogDatabaseOptions options = config_.node.database;
  if (config_.managed) {
    // Reports get a track of their own. If any other track refuses new readings when the log is
    // full, this one does too. Otherwise a full log could make room by deleting only reports.
    const auto refuses = [](const TrackOptions& each) {
      return each.overflow == Overflow::refuse_new;
    };
    const bool keeps = std::ranges::any_of(options.tracks, refuses);
    options.tracks.push_back({.name = fleet::kReports,
                              .overflow = keeps ? Overflow::refuse_new : Overflow::drop_oldest,
                              .urgent = true});
    options.stream_tracks[fleet::kReports] = fleet::kReports;
    options.capabilities = {fleet::kManagedCapability};
    if (!config_.device_class.empty())
      options.capabilities.push_back(fleet::kClassCapability + config_.device_class);
    if (const std::string target = environment_variable("DUNLIN_TARGET"); !target.empty())
      options.capabilities.push_back(fleet::kTargetCapability + target);
    announced_addresses_ = addresses_capability();
    if (!announced_addresses_.empty()) options.capabilities.push_back(announced_addresses_);
    announced_inputs_.clear();
    for (const inputs::ConfiguredInput& each : config_.inputs)
      announced_inputs_.push_back({each.id, each.type});
    std::ranges::stable_sort(announced_inputs_, {}, &fleet::InputState::id);
    const std::optional<std::string> listed = fleet::inputs_capability(announced_inputs_);
    if (listed) options.capabilities.push_back(*listed);
    if (!listed) announced_inputs_.clear();
  }
  if (options.tables) options.capabilities.emplace_back(replication::kKeepsTables);
  DUNLIN_ASSIGN(database_, LogDatabase::open(std::move(options)));
  if (id_.empty()) id_ = database_->node_id();
  session_ = {};
  gate_.open(*database_, node());
  for (const auto& [filter, callback] : subscriptions_)
    node().control_channel().subscribe(filter, callback);
  if (!inputs_applied_) apply_inputs();
  opened_before_ = true;
  return {};
}

void Device::close() {
  gate_.close();
  database_.reset();
}

void Device::announce_addresses() {
  if (!config_.managed) return;
  const std::string now = addresses_capability();
  if (std::exchange(announced_addresses_, now) != now)
    node().announce(fleet::kAddressesCapability, now);
}

void Device::apply_inputs() {
  // A reload also gives the inputs that hang, have failed or have ended a new start.
  sampler_.apply(config_.inputs, config_.node.database.data_dir, !opened_before_);
  inputs_applied_ = true;
}

void Device::configure(AgentConfig next, const fleet::Settings& settings) {
  for (const std::string& key : changed_keys(std::exchange(settings_, settings), settings)) {
    if (!key.starts_with("input.") && !key.starts_with("log.")) session_.request_stop();
  }
  next.node.database.on_progress = config_.node.database.on_progress;
  next.node.reloading = config_.node.reloading;
  next.node.reload_refused = config_.node.reload_refused;
  config_ = std::move(next);
  telemetry::set_level(config_.node.log_level);
  telemetry::set_format(config_.node.log_format);
  inputs_applied_ = false;
  if (database_ != nullptr) apply_inputs();
}

Result<void> Device::restart_input(const std::string& id) {
  DUNLIN_ASSIGN(AgentConfig fresh, load_agent_config(config_.node.file, settings_));
  std::vector<std::string> ids;
  for (const inputs::ConfiguredInput& each : fresh.inputs) ids.push_back(each.id);
  if (std::ranges::count(ids, id) == 0)
    return {Errc::not_found, "no input is called \"" + id + "\"" + config::did_you_mean(id, ids)};
  sampler_.stop_input(id);
  sampler_.recognise(fresh.inputs, config_.node.database.data_dir);
  for (inputs::ConfiguredInput& each : fresh.inputs) {
    if (each.id == id) sampler_.start(each, config_.node.database.data_dir);
  }
  if (std::exchange(config_.outline, fresh.outline) != fresh.outline) report_configuration();
  return {};
}

Result<void> Device::check_would_start() const {
  const Result<AgentConfig> loaded = load_agent_config(config_.node.file, {});
  if (loaded.ok()) return {};
  return Error{Errc::config,
               "Dunlin would not start again with its configuration: " + loaded.error().context,
               fleet::kWouldNotStart};
}

Result<void> Device::start_missing_inputs() {
  DUNLIN_ASSIGN(AgentConfig fresh, load_agent_config(config_.node.file, settings_));
  sampler_.apply(fresh.inputs, config_.node.database.data_dir, false);
  return {};
}

void Device::show(const std::string& source, std::optional<Problem> problem) {
  if (database_ == nullptr) return;
  if (!problem) return node().problems().clear(source);
  problem->node = NodeId::from_string(database_->node_id()).value();
  node().problems().set(source, *std::move(problem));
}

void Device::report(fleet::Report report) {
  report_all({std::move(report)});
}

void Device::report_all(std::vector<fleet::Report> reports) {
  for (fleet::Report& each : reports) {
    const bool bad = each.state == "failed" || each.state == "refused" ||
                     each.state == "reverted" || each.state == "interrupted";
    // These come with each start and each change, and would crowd the recent log.
    const bool routine =
        each.kind == "configuration" || (each.kind == "received" && each.state == "ok");
    using enum telemetry::Level;
    telemetry::event(bad       ? warn
                     : routine ? debug
                               : info,
                     "reported",
                     {{"kind", each.kind},
                      {"subject", each.subject},
                      {"state", each.state},
                      {"detail", each.detail}});
    if (unwritten_.size() == kUnwrittenReportsMax) store_reports();
    if (unwritten_.size() == kUnwrittenReportsMax) {
      telemetry::error("report_lost", {{"kind", unwritten_.front().kind}});
      unwritten_.pop_front();
    }
    unwritten_.push_back(std::move(each));
  }
  store_reports();
}

void Device::report_configuration(bool asked) {
  const std::string& outline = config_.outline;
  const auto digest = static_cast<std::uint32_t>(std::hash<std::string>()(outline));
  const std::string path = file("configuration"), mark = std::to_string(digest);
  const Result<std::string> reported = read_small_file(path);
  const Instant now = steady_now();
  // The first desired state causes a report, and may also have the command that asks for one.
  const bool just_sent = outline_sent_at_ && now < *outline_sent_at_ + std::chrono::minutes(1);
  if (reported.ok() && *reported == mark && (!asked || just_sent)) {
    if (digest_sent_at_ && now < *digest_sent_at_ + std::chrono::hours(23)) return;
    digest_sent_at_ = now;
    return report({"configuration", "digest", "unchanged", "", digest});
  }
  outline_sent_at_ = digest_sent_at_ = now;
  const bool fits = outline.size() <= fleet::kDataBytesMax;
  report({"configuration", "", fits ? "changed" : "too_large", "", digest, fits ? outline : ""});
  if (const Result<void> stored = security::write_private_file(path, mark); !stored.ok())
    telemetry::warn("configuration_digest_not_stored", {{"error", stored.error().message()}});
}

bool Device::store_reports() {
  if (database_ == nullptr) return false;
  for (; !unwritten_.empty(); unwritten_.pop_front()) {
    if (!node().disk_state().writable) return false;  // an append would block
    const Moment now = node::Node::now();
    const Result<void> done =
        node().append(fleet::report_schema(), fleet::report_row(unwritten_.front(), now.utc),
                      {.provisional = !now.synchronised(), .flushes = true}, session_.get_token());
    if (!done.ok()) {
      telemetry::warn("report_not_stored", {{"error", done.error().message()}});
      return false;
    }
    flushed_ = false;
  }
  flushed_ = flushed_ || database_->flush(kReportStoredWithin).ok();
  return flushed_;
}

bool Device::reports_delivered() {
  return store_reports() && node().delivered(replication::track_of(fleet::kReports));
}

void Device::wake() const {
  (void)::eventfd_write(wake_.get(), 1);
}

void Device::subscribe(const std::string& topic, node::ControlChannel::OnMessage callback) {
  subscriptions_[topic_root_ + topic] = callback;
  if (database_ != nullptr)
    node().control_channel().subscribe(topic_root_ + topic, std::move(callback));
}

Result<void> Device::publish(const std::string& topic, ByteView payload) {
  return gate_.try_use([&](LogDatabase&, node::Node& running) {
    return running.control_channel().publish(topic_root_ + topic, payload, {});
  });
}

}  // namespace dunlin::agent
