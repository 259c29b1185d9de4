#include "agent/manage/updates.h"

#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <filesystem>

#include "agent/manage/link_orders.h"
#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/service_manager.h"

namespace dunlin::agent {

namespace {

constexpr Duration kLookAtStatus = std::chrono::milliseconds(250);
constexpr Duration kLookAtBudget = std::chrono::seconds(5);
constexpr Duration kUpdaterTakesMax = std::chrono::minutes(30);
// Before it restarts into a new version, the agent waits at most this long for a gateway to
// acknowledge its report.
constexpr Duration kReportWithin = std::chrono::seconds(10);
constexpr std::size_t kPiecesWaitingMax = 8;
constexpr int kDamagedMax = 3;
constexpr char kProgressFile[] = "/progress";

std::string text_or_nothing(const std::string& path) {
  Result<std::string> text = read_small_file(path);
  return text.ok() ? *std::move(text) : "";
}

}  // namespace

Updates::Updates(Device& device)
    : device_(device),
      updater_(environment_variable("DUNLIN_UPDATER")),
      status_file_(environment_variable("DUNLIN_UPDATE_STATUS")),
      blobs_(device.file(update::kDownloadFolder)) {
  fleet::Settings lines = fleet::settings_from(text_or_nothing(blobs_.folder() + kProgressFile));
  progress_ = {lines["rollout"],
               lines["state"],
               lines["detail"],
               std::atoll(lines["began"].c_str()),
               std::atoll(lines["took"].c_str()),
               lines["inputs"],
               lines["reason"]};
}

void Updates::desire(const fleet::DesiredMessage& desired) {
  wanted_ = desired.state.update;
  signed_at_ = desired.time;
  active_ = true;
}

void Updates::repeat_reports() {
  if (progress_.state.empty()) return;
  device_.report({"update", progress_.rollout, progress_.state, progress_.detail, progress_.took,
                  progress_.reason});
}

void Updates::report(const std::string& state, const std::string& detail,
                     const std::string& reason) {
  progress_.state = state;
  progress_.detail = detail;
  progress_.reason = reason;
  if (const std::optional<UtcMicros> now = device_.utc(); now && progress_.began > 0)
    progress_.took = std::max(progress_.took, *now - progress_.began);
  if (!is_fetching() && state != "trying") {
    end_download();
    blobs_.keep_only({});
  }
  (void)::mkdir(blobs_.folder().c_str(), 0700);
  const Result<void> stored =
      update::replace_file(blobs_.folder() + kProgressFile,
                           fleet::settings_text({{"rollout", progress_.rollout},
                                                 {"state", state},
                                                 {"detail", detail},
                                                 {"reason", reason},
                                                 {"began", std::to_string(progress_.began)},
                                                 {"took", std::to_string(progress_.took)},
                                                 {"inputs", progress_.inputs}}));
  if (!stored.ok()) telemetry::warn("update_not_noted", {{"error", stored.error().message()}});
  repeat_reports();
}

Duration Updates::work() {
  if (!active_) return kIdle;
  const update::Status status = update::read_status(text_or_nothing(status_file_));
  const Result<Duration> pause = advance(status);
  if (pause.ok()) return *pause;
  if (status.state != "trying") {
    report("failed", pause.error().context, pause.error().reason);
    return Duration();
  }
  telemetry::error("update_not_kept", {{"error", pause.error().message()}});
  asked_.clear();  // ask again until the trial's time is up
  return std::chrono::seconds(10);
}

Result<Duration> Updates::advance(const update::Status& status) {
  if (status.state == "starting") return kLookAtStatus;
  if (status.state == "installed" || status.state == "trying") {
    if (progress_.rollout != status.rollout) progress_ = {status.rollout};
    return status.state == "trying" ? prove_health(status) : switch_over(status);
  }
  const bool running = is_fetching() || progress_.state == "trying";
  const bool was_undone = progress_.state == "kept" && status.state == "failed";
  if ((running || was_undone) && status.rollout == progress_.rollout && status.state != "planned")
    report(status.state, status.detail, status.reason);
  if (asked_ == "install" && !has_ended()) {  // it is too late to withdraw the update
    DUNLIN_TRY(check_updater());
    return kLookAtStatus;
  }
  if (!wanted_ || (wanted_->rollout == progress_.rollout && has_ended())) {
    if (running && !has_ended()) report("withdrawn");
    active_ = false;
    return kIdle;
  }
  if (wanted_->rollout == progress_.rollout && is_fetching()) return fetch(status);
  end_download();
  progress_ = {wanted_->rollout, {}, {}, device_.utc().value_or(signed_at_)};
  report("downloading");
  return Duration();
}

Result<Duration> Updates::fetch(const update::Status& status) {
  if (updater_.empty() || status_file_.empty())
    return {Errc::unsupported, "this device cannot update itself; update it as you installed it"};
  if (!update::is_rollout_id(wanted_->rollout))
    return {Errc::malformed, "the id of a rollout must have 1 to 64 printable characters"};
  update::Request request{
      "plan", wanted_->rollout, {}, wanted_->healthy_for, wanted_->rollback_after};
  DUNLIN_ASSIGN(request.manifest, update::hash_from(wanted_->manifest));
  if (!blobs_.size(request.manifest))
    return download({request.manifest, update::kManifestBytesMax});
  if (status.rollout != request.rollout) {
    DUNLIN_TRY(ask(request));
    return kLookAtStatus;
  }
  std::set<Hash> needed{request.manifest};
  const update::Blob* next = nullptr;
  std::uint64_t total = 0, missing = 0;
  for (const update::Blob& blob : status.needs) {
    needed.insert(blob.hash);
    total += blob.size;
    if (blobs_.size(blob.hash)) continue;
    missing += blob.size - std::min(blob.size, blobs_.received(blob.hash));
    if (next == nullptr) next = &blob;
  }
  if (progress_.detail.empty()) {
    blobs_.keep_only(needed);
    report("downloading", std::to_string(total + *blobs_.size(request.manifest)) + " bytes");
  }
  struct statvfs disk{};
  if (next != nullptr && ::statvfs(blobs_.folder().c_str(), &disk) == 0 &&
      std::uint64_t{disk.f_bavail} * disk.f_frsize <
          missing + device_.config().node.database.disk_free_min)
    return {Errc::storage_full, "the data directory has no room for a download of " +
                                    std::to_string(total) + " bytes above min_free_bytes"};
  if (next != nullptr) return can_afford(missing) ? download(*next) : kLookAtBudget;
  if (device_.node().revoked(status.signer))
    return {Errc::revoked, "the key that signed the release was revoked"};
  DUNLIN_TRY(device_.check_would_start());
  end_download();
  // Store the list of working inputs now, because the agent may restart before it learns that the
  // installation has ended.
  if (note_working_inputs(status)) report("downloading", progress_.detail);
  request.step = "install";
  DUNLIN_TRY(ask(request));
  return kLookAtStatus;
}

bool Updates::can_afford(std::uint64_t bytes) {
  const std::string obstacle = download_obstacle(bytes, afforded_, device_.node().report());
  afforded_ = obstacle.empty();
  if (afforded_ == (progress_.state == "downloading")) return afforded_;
  report(afforded_ ? "downloading" : fleet::kOverBudget,
         afforded_ ? std::to_string(bytes) + " bytes" : obstacle);
  return afforded_;
}

Result<Duration> Updates::download(const update::Blob& blob) {
  const std::string self = device_.database().node_id();
  if (!std::exchange(subscribed_, true)) {
    device_.subscribe(update::kPieceTopic + self, [this](std::string_view, ByteView payload) {
      const std::lock_guard lock(mutex_);
      if (payload.size() > update::kTransferBytesMax || arrived_.size() == kPiecesWaitingMax)
        return;
      arrived_.emplace_back(payload.begin(), payload.end());
      device_.wake();
    });
  }
  std::unique_lock lock(mutex_);
  const std::deque<Bytes> arrived = std::exchange(arrived_, {});
  lock.unlock();
  for (const Bytes& message : arrived) {
    const Result<update::Piece> piece = update::read_piece(message);
    const Result<void> taken = piece.ok() ? download_.take(*piece) : Result<void>();
    if (!taken.ok() && (taken.error().code != Errc::bad_hash || ++damaged_ == kDamagedMax))
      return taken.error();
  }
  if (blobs_.size(blob.hash)) return Duration();
  // An agent that sleeps stays connected only for seconds, so the request must not miss them.
  if (!device_.node().broker().connected) return Duration(std::chrono::seconds(1));
  const Instant now = steady_now();
  // Ignore an error of publish(). The download repeats the request, as if it had been lost.
  if (const std::optional<update::Piece> request = download_.request(blob, now))
    (void)device_.publish(update::kWantTopic + self, update::write_piece(*request));
  return download_.due() - now;
}

void Updates::end_download() {
  if (std::exchange(subscribed_, false))
    device_.subscribe(update::kPieceTopic + device_.database().node_id(), {});
  asked_.clear();
  damaged_ = 0;
  afforded_ = false;
}

bool Updates::note_working_inputs(const update::Status& status) {
  // Note only inputs that delivered recently. An input that delivers seldom may stay silent during
  // the whole trial without being broken.
  const Duration recently = (status.rollback_after - status.healthy_for) / 2;
  const std::size_t before = progress_.inputs.size();
  for (const auto& [id, age] : device_.sampler().working()) {
    if (age <= recently && !has_worked(id)) progress_.inputs += id + ",";
  }
  return progress_.inputs.size() != before;
}

bool Updates::has_worked(const std::string& input) const {
  return ("," + progress_.inputs).find("," + input + ",") != std::string::npos;
}

Duration Updates::switch_over(const update::Status& status) {
  const Instant now = steady_now();
  if (!switch_at_) {
    switch_at_ = now + kReportWithin;
    note_working_inputs(status);
    report("trying", "the device tries the new version");
  }
  if (now < *switch_at_ && !device_.reports_delivered()) return kLookAtStatus;
  if (!ServiceManager::from_environment().reboot().ok()) device_.restart();
  active_ = false;
  return kIdle;
}

// Returns why the device is not healthy now, or "".
std::string Updates::ailment() {
  const std::map<std::string, Duration> working = device_.sampler().working();
  for (const inputs::ConfiguredInput& input : device_.config().inputs) {
    if (has_worked(input.id) && !working.contains(input.id))
      return "the input " + input.id + " delivers no readings";
  }
  if (working.empty()) return "no input delivers readings";
  node::Node& node = device_.node();
  if (!node.disk_state().writable) return "the device cannot store readings";
  // An agent that sleeps between its sends proves its link with the report at the trial's end.
  if (!node.broker().connected && !device_.config().node.database.link.disconnect)
    return "the device cannot reach the broker";
  return "";
}

Result<Duration> Updates::prove_health(const update::Status& status) {
  const Instant now = steady_now();
  update::Request request{"wait", status.rollout, {}, {}, {}, ailment()};
  if (!request.detail.empty()) {
    healthy_since_.reset();
    confirming_ = false;
  } else if (!healthy_since_) {
    healthy_since_ = now;
  }
  if (healthy_since_ && now < *healthy_since_ + status.healthy_for) {
    request.detail = "Dunlin hung or crashed, or became healthy too late";
  } else if (healthy_since_) {
    if (!std::exchange(confirming_, true)) report("trying", "the new version is healthy");
    if (device_.reports_delivered()) {
      request.step = "keep";
      request.detail = "its updater did not keep it";
      DUNLIN_TRY(ask(request));
      return kLookAtStatus;
    }
    request.detail = "no gateway answers the device";
  }
  // Write down why the trial has not succeeded yet. If the trial times out, the updater reads the
  // latest reason and reports it as the cause of the failure.
  if (asked_.empty() && said_ != request.detail) {
    DUNLIN_TRY(write_request(request));
    said_ = request.detail;
  }
  return kLookAtStatus;
}

Result<void> Updates::write_request(const update::Request& request) {
  (void)::mkdir(blobs_.folder().c_str(), 0700);
  return update::replace_file(blobs_.folder() + "/" + update::kRequestFile,
                              update::write_request(request));
}

Result<void> Updates::ask(const update::Request& request) {
  if (asked_ == request.step) return check_updater();
  DUNLIN_TRY(write_request(request));
  std::error_code failed;
  const std::string data_dir = std::filesystem::absolute(device_.file(""), failed);
  child_.reset();
  DUNLIN_ASSIGN(ChildProgram child, ChildProgram::start({updater_, "step", data_dir}));
  child_.emplace(std::move(child));
  asked_ = request.step;
  asked_at_ = steady_now();
  return {};
}

Result<void> Updates::check_updater() {
  if (steady_now() > asked_at_ + kUpdaterTakesMax)
    return {Errc::timeout, "the updater has not answered for 30 minutes; see the device's console"};
  const std::optional<std::string> ended = child_ ? child_->ended() : std::nullopt;
  if (!ended) return {};
  char said[256];
  const ssize_t size = ::read(child_->err(), said, sizeof said);
  child_.reset();
  if (ended->empty()) return {};
  const std::string_view text(said, static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
  return {Errc::io, "the updater " + *ended + ": " + std::string(text.substr(0, text.find('\n')))};
}

}  // namespace dunlin::agent
