#include "common/daemon/renewal.h"

#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "common/base/problems/problem_table.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"
#include "common/security/board.h"
#include "common/security/private_file.h"

namespace dunlin::daemon {

namespace {

// A fraction of the validity period would not work, because gateways' certificates start in 1970.
constexpr UtcMicros kRenewBefore = 275 * kUtcDay;
constexpr UtcMicros kReportFailureBefore = 21 * kUtcDay;
constexpr Duration kRenewalIdle = std::chrono::seconds(10);
constexpr Duration kRenewalPoll = std::chrono::milliseconds(500);
constexpr Duration kRenewalDay = std::chrono::hours(24);

// Shortens a pause by up to a quarter, so that the nodes of a fleet ask at different times.
Duration jittered(Duration pause) {
  return pause - pause / 1024 * static_cast<int>(security::random_u64() % 256);
}

}  // namespace

bool is_renewal_due(UtcMicros until, UtcMicros now) {
  return now <= kEarliestPlausibleUtc || now >= until - kRenewBefore;
}

std::string sibling_program(const std::string& name) {
  // In an archive for any Linux, /proc/self/exe is only the loader, and scripts start it.
  if (const char* const folder = std::getenv("DUNLIN_PROGRAMS")) return folder + ("/" + name);
  std::error_code unknown;
  const std::string beside =
      std::filesystem::read_symlink("/proc/self/exe", unknown).replace_filename(name);
  return ::access(beside.c_str(), X_OK) == 0 ? beside : name;
}

Renewal::Renewal(const NodeConfig& config, node::NodeView& node)
    : data_dir_(config.database.data_dir),
      has_budget_(config.database.link.budget_bytes > 0),
      node_(node),
      waits_(std::ranges::count(node.problems().all(), "device_copied", &Problem::code) > 0 &&
             !config.member_files.key.empty()),
      routine_at_(steady_now()),
      urgent_at_(routine_at_) {
  load_certificate();
  // Most devices without a clock learn the time soon, and then need not ask.
  if (utc_now() <= kEarliestPlausibleUtc) routine_at_ += std::chrono::minutes(15);
  if (waits_) report_wait("");
}

bool Renewal::load_certificate() {
  const auto stored = security::load_membership(data_dir_);
  if (!stored.ok() || !*stored || (*stored)->addresses.gateway.empty()) return false;
  const security::Certificate& certificate = (*stored)->certificate;
  if (certificate.validity().until <= until_) return false;
  until_ = certificate.validity().until;
  return true;
}

bool Renewal::reload_if_renewed() {
  if (!load_certificate()) return false;
  telemetry::info("certificate_renewed", {{"until", utc_text(until_)}});
  node_.problems().clear("renewal");
  ::kill(::getpid(), SIGHUP);
  return true;
}

Duration Renewal::work() {
  if (waits_ && !child_ && !security::read_board(data_dir_).waits) {
    waits_ = false;
    telemetry::info("copy_approved");
    ::kill(::getpid(), SIGHUP);
    return kRenewalDay;
  }
  if (until_ == 0 && !waits_) return kRenewalDay;
  if (child_) {
    std::optional<std::string> failure = child_->ended();
    if (!failure) return kRenewalPoll;
    char text[1024];
    const ssize_t size = ::read(child_->err(), text, sizeof text);
    if (!failure->empty() && size > 1) failure->assign(text, text + size - 1);
    child_.reset();
    finish(*failure);
    if (waits_) return {};
  }
  node::BrokerState broker = node_.broker();
  const std::uint64_t refusals = broker.failures[std::string(to_string(Errc::untrusted))];
  if (broker.connected) refusals_ = refusals;
  // If the authority is content with a certificate that seems expired, our clock is ahead.
  const bool confirmed = urgent_pause_.count() > 0 && logged_.empty();
  const bool urgent = waits_ || (until_ < utc_now() && !confirmed) || refusals > refusals_;
  if (!urgent && !is_renewal_due(until_, utc_now())) return kRenewalIdle;
  if (!waits_ && reload_if_renewed()) return kRenewalIdle;  // a person has renewed it
  const Duration left = (urgent ? urgent_at_ : routine_at_) - steady_now();
  if (left.count() > 0) return std::min(left, kRenewalIdle);
  if (broker.resting && !waits_) return kRenewalPoll;  // the modem may be off
  refusals_ = refusals;
  Result<ChildProgram> started = ChildProgram::start(
      {sibling_program("dunlin"), "node", "renew", "--now", "--data-dir", data_dir_});
  if (started.ok()) {
    child_.emplace(*std::move(started));
  } else {
    finish("cannot run " + started.error().context);
  }
  return kRenewalPoll;
}

void Renewal::report_wait(const std::string& reason) {
  const std::string cause =
      "This device runs on a copy of the data of " + security::read_board(data_dir_).original.name +
      ". It records, but sends nothing until it is approved." +
      (reason.empty() ? "" : " Its last request ended with " + foreign_text(reason, 300) + ".");
  const Problem problem = make_problem("device_copied", cause);
  if (!reason.empty()) telemetry::warn("copy_not_approved", {{"reason", reason}});
  node_.problems().set("copy", problem);
  (void)security::write_private_file(security::waiting_file(data_dir_),
                                     cause + " " + problem.advice + "\n");
}

void Renewal::finish(const std::string& failure) {
  const Backoff urgent{std::chrono::seconds(2),
                       has_budget_ ? kRenewalDay : std::chrono::minutes(1)};
  urgent_pause_ = urgent.after(urgent_pause_);
  urgent_at_ = steady_now() + jittered(urgent_pause_);
  if (waits_) {
    if (!failure.empty() && std::exchange(logged_, failure) != failure) report_wait(failure);
    return;
  }
  const bool soon = !failure.empty() && !has_budget_;
  routine_at_ = steady_now() + jittered(soon ? std::chrono::hours(1) : kRenewalDay);
  reload_if_renewed();
  if (std::exchange(logged_, failure) != failure && !failure.empty())
    telemetry::warn("renewal_failed", {{"error", failure}});
  if (failure.empty() || until_ - kReportFailureBefore > utc_now())
    return node_.problems().clear("renewal");
  node_.problems().set("renewal",
                       make_problem("renewal_failed", "The device cannot renew its certificate: " +
                                                          foreign_text(failure, 300)));
}

}  // namespace dunlin::daemon
