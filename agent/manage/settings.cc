#include "agent/manage/settings.h"

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/input_settings.h"
#include "common/fleet/problems.h"
#include "common/fleet/update/files.h"
#include "common/security/private_file.h"

namespace dunlin::agent {

namespace {

constexpr char kSettingsFile[] = "settings";
constexpr std::uint64_t kTrialStartsMax = 3;

fleet::Settings of_broker(fleet::Settings settings) {
  std::erase_if(settings, [](const auto& each) { return !each.first.starts_with("broker."); });
  return settings;
}

}  // namespace

RemoteSettings::RemoteSettings(Device& device) : device_(device) {
  if (!device_.config().managed) return;
  const Result<Stored> stored = read(device_.file(kSettingsFile));
  if (!stored.ok() && stored.error().code != Errc::not_found)
    telemetry::error("stored_settings_ignored", {{"error", stored.error().message()}});
  if (!stored.ok()) return;
  stored_ = *stored;
  if (!trying()) {
    settle(stored_.state, stored_.detail);
  } else if (++stored_.starts >= kTrialStartsMax) {
    revert("Dunlin restarted three times with these settings");
  } else if (auto next = load_agent_config(device_.config().node.file, stored_.wanted);
             !next.ok()) {
    settle("refused", next.error().context);
  } else if (const Result<void> written = write(stored_); !written.ok()) {
    revert(written.error().context);
  } else {
    device_.configure(*std::move(next), running_ = stored_.wanted);
    revert_at_ = steady_now() + device_.config().rollback_after;
    unreported_ = true;
  }
}

Result<fleet::Settings> RemoteSettings::in_force(const std::string& data_dir) {
  const Result<Stored> stored = read(data_dir + "/" + kSettingsFile);
  if (!stored.ok() && stored.error().code == Errc::not_found) return fleet::Settings();
  if (!stored.ok()) return stored.error();
  return stored->state == "trying" ? stored->wanted : stored->good;
}

void RemoteSettings::desire(const fleet::DesiredMessage& desired) {
  const fleet::DesiredState& state = desired.state;
  if (state.settings == stored_.wanted && state.settings_time == stored_.wanted_time) return;
  // If the new settings keep the broker settings that were just reverted, do not try them. They
  // would cut the device off a second time.
  const bool cuts_again = stored_.state == "reverted" && state.settings != stored_.wanted &&
                          of_broker(state.settings) == of_broker(stored_.wanted) &&
                          of_broker(state.settings) != of_broker(stored_.good);
  stored_.wanted = state.settings;
  stored_.wanted_time = state.settings_time;
  if (stored_.wanted == stored_.good) return settle("applied", "");
  if (cuts_again)
    return settle("reverted", "its broker settings cut the device off; correct or remove them");
  Result<AgentConfig> next = load_agent_config(device_.config().node.file, stored_.wanted);
  if (!next.ok()) return settle("refused", next.error().context);
  stored_.state = "trying";
  stored_.detail.clear();
  stored_.starts = 0;
  // Store the trial first, so that a crash with the new settings counts against them.
  if (const Result<void> written = write(stored_); !written.ok())
    return settle("refused", written.error().context);
  device_.configure(*std::move(next), running_ = stored_.wanted);
  revert_at_ = steady_now() + device_.config().rollback_after;
  unreported_ = true;
}

Duration RemoteSettings::work() {
  // Wait until the database has reopened. Only an acknowledgement over the new connection proves
  // that the new settings work.
  if (device_.reopening()) return kIdle;
  if (unreported_) repeat_reports();
  device_.show("settings", fleet::settings_problem(stored_.state, stored_.detail));
  if (!trying() && stuck_) return_to_good();
  if (!trying()) return stuck_ ? std::chrono::seconds(10) : kIdle;
  if (device_.reports_delivered()) {
    stored_.good = stored_.wanted;
    settle("applied", "");
  } else if (steady_now() >= revert_at_) {
    const node::BrokerState broker = device_.node().broker();
    const auto seconds = device_.config().rollback_after / std::chrono::seconds(1);
    revert("no gateway answered within " + std::to_string(seconds) + " s" +
           (broker.reason.empty() ? "" : ": " + broker.reason));
  }
  return std::chrono::milliseconds(unreported_ ? 0 : 250);
}

void RemoteSettings::repeat_reports() {
  if (device_.reopening()) return (void)(unreported_ = true);
  unreported_ = false;
  device_.report_configuration();
  device_.report({"settings", "", stored_.state, stored_.detail, stored_.wanted_time,
                  fleet::settings_text(running_)});
}

bool RemoteSettings::revert(const std::string& reason) {
  if (!trying()) return false;
  settle("reverted", reason);
  return true;
}

void RemoteSettings::settle(const std::string& state, const std::string& detail) {
  stored_.state = state;
  stored_.detail = detail;
  unreported_ = true;
  if (const Result<void> written = write(stored_); !written.ok())
    telemetry::error("settings_not_stored", {{"error", written.error().message()}});
  return_to_good();
}

void RemoteSettings::return_to_good() {
  // If the device's own files have changed, the good settings may no longer fit them. Then leave
  // out the inputs that do not fit. If that is not enough, keep at least the settings that lead to
  // the broker, so that the operator can correct the others.
  const std::string& file = device_.config().node.file;
  const auto takes = [&](const fleet::Settings& settings) {
    if (running_ == settings) return true;
    Result<AgentConfig> next = load_agent_config(file, settings);
    if (next.ok()) device_.configure(*std::move(next), running_ = settings);
    if (next.ok()) return true;
    stored_.state = "refused";
    stored_.detail = next.error().context;
    return false;
  };
  const auto fits = [&](const auto& settings) { return load_agent_config(file, settings).ok(); };
  stuck_ = !takes(stored_.good) && !takes(fleet::without_wrong_inputs(stored_.good, fits)) &&
           !takes(of_broker(stored_.good)) && !takes({});
}

Result<RemoteSettings::Stored> RemoteSettings::read(const std::string& path) {
  // Root reads this file, too, so links and pipes are refused.
  DUNLIN_ASSIGN(const Bytes bytes, update::read_part(path, {.size_max = 1 << 20}));
  CborReader r(bytes);
  Stored stored;
  DUNLIN_TRY(r.array());  // a later version may append items
  DUNLIN_ASSIGN(stored.good, fleet::read_settings(r));
  DUNLIN_ASSIGN(stored.wanted, fleet::read_settings(r));
  DUNLIN_ASSIGN(stored.wanted_time, r.integer());
  DUNLIN_ASSIGN(stored.state, r.text());
  DUNLIN_ASSIGN(const ByteView detail, r.bytes());
  stored.detail = as_text(detail);
  DUNLIN_ASSIGN(stored.starts, r.uint());
  return stored;
}

Result<void> RemoteSettings::write(const Stored& stored) const {
  Bytes bytes;
  CborWriter w(bytes);
  w.array(6);
  fleet::write_settings(w, stored.good);
  fleet::write_settings(w, stored.wanted);
  w.integer(stored.wanted_time);
  w.text(stored.state);
  w.bytes(as_bytes(stored.detail));
  w.uint(stored.starts);
  return security::write_private_file(device_.file(kSettingsFile), as_text(bytes));
}

}  // namespace dunlin::agent
