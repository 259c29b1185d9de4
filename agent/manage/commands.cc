#include "agent/manage/commands.h"

#include <poll.h>
#include <unistd.h>

#include "agent/manage/diagnosis.h"
#include "agent/manage/link_orders.h"
#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/service_manager.h"
#include "common/fleet/plan.h"
#include "common/security/private_file.h"

namespace dunlin::agent {

namespace {

constexpr char kCommandsFile[] = "commands";

fleet::Report outcome(std::string state, std::string detail = {}, std::string output = {}) {
  return {"command", "", std::move(state), std::move(detail), 0, std::move(output)};
}

std::string last_line(std::string_view text) {
  while (text.ends_with('\n')) text.remove_suffix(1);
  return std::string(text.substr(text.rfind('\n') + 1));
}

// Appends the bytes that wait in a pipe to `output`, and keeps only the last kDataBytesMax bytes of
// `output`. Returns false at end-of-file.
bool drain(int pipe, std::string& output) {
  char buffer[4096];
  for (int reads = 0; reads < 64; ++reads) {
    const ssize_t size = ::read(pipe, buffer, sizeof buffer);
    if (size <= 0) return size < 0;
    output.append(buffer, static_cast<std::size_t>(size));
    output.erase(0, output.size() - std::min(output.size(), fleet::kDataBytesMax));
  }
  return true;
}

fleet::Report await_end(Result<ChildProgram>& program, Duration timeout,
                        const std::stop_token& stop) {
  if (!program.ok()) return outcome("failed", program.error().context);
  const Instant deadline = steady_now() + timeout;
  std::string output;
  pollfd polled[] = {
      {program->out(), POLLIN, 0}, {program->err(), POLLIN, 0}, {program->end(), POLLIN, 0}};
  while (!stop.stop_requested() && steady_now() < deadline) {
    (void)::poll(polled, std::size(polled), 100);
    const std::optional<std::string> failure = program->ended();
    for (pollfd& pipe : std::span(polled, 2)) {
      if (pipe.fd >= 0 && !drain(pipe.fd, output)) pipe.fd = -1;
    }
    if (!failure) continue;
    if (failure->empty()) return outcome("done", last_line(output), output);
    return outcome("failed", *failure + (output.empty() ? "" : ": " + last_line(output)), output);
  }
  return outcome("failed", "the program did not end in time and was killed", output);
}

fleet::Report run_to_its_end(const AgentConfig::AllowedProgram& allowed,
                             const std::stop_token& stop) {
  Result<ChildProgram> program = ChildProgram::start(allowed.command);
  return await_end(program, allowed.timeout, stop);
}

// Packages and archives put a shell command into $DUNLIN_REBOOT. An image has a supervisor.
Result<void> reboot_machine() {
  const std::string command = environment_variable("DUNLIN_REBOOT");
  if (command.empty()) return ServiceManager::from_environment().reboot();
  Result<ChildProgram> program = ChildProgram::start({"/bin/sh", "-c", command});
  const fleet::Report ended = await_end(program, std::chrono::seconds(10), {});
  // The shutdown may end the command before it returns.
  if (ended.state == "done" || (program.ok() && program->was_killed())) return {};
  return {Errc::io,
          "the machine does not allow the reboot; `" + command + "` gave: " + ended.detail};
}

// Returns how far the clocks of all connected gateways are ahead of ours. One gateway with a fast
// clock therefore cannot make commands expire, unless it is the only one.
Duration lead_of_gateways(const node::NodeReport& report) {
  std::optional<Duration> least;
  for (const replication::NodeStatus& node : report.nodes) {
    if (node.role == Role::gateway && node.state == replication::PeerState::up && node.skew)
      least = std::min(*node.skew, least.value_or(*node.skew));
  }
  return std::max(least.value_or(Duration()), Duration());
}

}  // namespace

Commands::Commands(Device& device) : device_(device) {
  const Result<void> loaded = read();
  list_lost_ = !loaded.ok() && loaded.error().code != Errc::not_found;
  if (list_lost_) telemetry::error("list_of_commands_lost", {{"error", loaded.error().message()}});
  for (const auto& [id, begun] : begun_) {
    if (begun.state.empty()) cut_short_.push_back(begun.command);
  }
}

void Commands::desire(const fleet::DesiredMessage& desired) {
  const std::vector<fleet::Command>& commands = desired.state.commands;
  waiting_.assign(commands.begin(), commands.end());
  gateway_is_there_ = false;
  signed_at_ = desired.time;
  for (const fleet::Command& command : commands) {
    // If a finished command reappears in the desired state, the gateway never got its result or has
    // deleted it. So report the result again, but only once in this process.
    const auto begun = begun_.find(command.id);
    if (begun == begun_.end() || begun->second.state.empty() || listed_.contains(command.id) ||
        std::exchange(begun->second.repeated, true))
      continue;
    report(command, outcome(begun->second.state, begun->second.detail));
  }
  listed_.clear();
  for (const fleet::Command& command : commands) listed_.insert(command.id);
  // Forget a finished command only when the desired state was signed over a day after the command
  // expired. No later desired state can list the command, so it cannot run again.
  std::erase_if(begun_, [&](const auto& each) {
    return !each.second.state.empty() && each.second.command.expires < desired.time - kUtcDay &&
           !listed_.contains(each.first);
  });
  if (!std::exchange(list_lost_, false)) return;
  for (const fleet::Command& command : commands)
    report(command, outcome("interrupted",
                            "the device lost its list of commands; the command may have run"));
}

Duration Commands::work() {
  for (const fleet::Command& command : std::exchange(cut_short_, {})) {
    const bool ends_agent = command.name == "restart" || command.name == "reboot";
    report(command, ends_agent ? outcome("done", "Dunlin has started again")
                               : outcome("interrupted", "Dunlin ended while the command ran"));
  }
  running_.remove_if([&](Running& each) {
    if (each.result.wait_for(Duration(0)) != std::future_status::ready) return false;
    report(each.command, each.result.get());
    return true;
  });
  std::erase_if(waiting_, [&](const fleet::Command& each) { return begun_.contains(each.id); });
  if (waiting_.empty() || device_.reopening()) return kIdle;
  const std::optional<UtcMicros> now = device_.utc();
  // Run no command until a gateway has acknowledged our reports. The broker may have kept the
  // desired state for weeks, and a slow clock would not show that a command has expired. A gateway
  // that answers would have withdrawn expired commands by now.
  gateway_is_there_ = gateway_is_there_ || device_.reports_delivered();
  if (!now || !gateway_is_there_)
    return std::chrono::milliseconds(device_.node().broker().connected ? 200 : 5000);
  // A gateway that has just started answers before it withdraws anything, so use its clock, too.
  const Duration lead = lead_of_gateways(device_.node().report());
  begin(waiting_.front(), std::max(*now + lead.count(), signed_at_));
  return Duration(0);
}

void Commands::begin(const fleet::Command& command, UtcMicros now) {
  if (now >= command.expires) return report(command, outcome("expired"));
  begun_[command.id] = {command};
  if (const Result<void> listed = write(); !listed.ok())
    return report(command, outcome("failed", "it did not run: " + listed.error().context));
  const Result<std::optional<fleet::Report>> result = run(command);
  report(command, result.ok() ? result->value_or(outcome("running"))
                              : outcome("failed", result.error().context));
}

Result<std::optional<fleet::Report>> Commands::run(const fleet::Command& command) {
  using Answer = std::optional<fleet::Report>;
  const std::string& name = command.name;
  // Without an argument, these names may still be those of programs.
  if ((name == "fetch" || name == "unmetered" || name == "allow") && !command.argument.empty()) {
    node::Node& node = device_.node();
    const node::NodeReport state = promised_.subtracted_from(node.report());
    DUNLIN_ASSIGN(LinkAnswer answer, answer_link_command(name, command.argument, state));
    promised_.add(answer.bytes, state);
    node.order_link(std::move(answer.order));
    device_.wake();  // an update may have waited for this order
    return Answer(outcome("done", answer.detail));
  }
  if (name != "restart-input" && !command.argument.empty())
    return {Errc::invalid_argument, name + " takes no argument"};
  std::string known =
      "restart-input, restart, reboot, flush, diagnose, report-config, fetch, unmetered, allow";
  for (const AgentConfig::AllowedProgram& program : device_.config().programs) {
    if (program.name == name) {
      start_program(command, program);
      return Answer();
    }
    known += ", " + program.name;
  }
  if (name == "restart" || name == "reboot") DUNLIN_TRY(device_.check_would_start());
  if (name == "restart") {
    device_.restart();
    return Answer();
  }
  if (name == "reboot") {
    DUNLIN_TRY(device_.database().flush(std::chrono::seconds(5)));
    DUNLIN_TRY(reboot_machine());
    return Answer();
  }
  if (name == "diagnose") {
    return Answer(outcome("done", "read it with: dunlin command list " + command.id + " --output",
                          diagnosis_of(device_)));
  }
  if (name == "restart-input") {
    DUNLIN_TRY(device_.restart_input(command.argument));
  } else if (name == fleet::kReportConfig) {
    device_.report_configuration(/*asked=*/true);
  } else if (name == "flush") {
    DUNLIN_TRY(device_.database().flush(std::chrono::seconds(5)));
    device_.node().send_now();
  } else {
    return {Errc::not_found, "this device has only the commands " + known};
  }
  return Answer(outcome("done"));
}

void Commands::start_program(const fleet::Command& command,
                             const AgentConfig::AllowedProgram& program) {
  std::promise<fleet::Report> result;
  Running& running = running_.emplace_back(Running{command, result.get_future(), {}});
  running.thread = std::jthread(
      [this, program, result = std::move(result)](const std::stop_token& stop) mutable {
        result.set_value(run_to_its_end(program, stop));
        device_.wake();
      });
}

// Reports the state of a command. The report's data begins with the request, for the audit trail.
void Commands::report(const fleet::Command& command, fleet::Report result) {
  const bool ended = result.state != "running";
  const std::string request = command.name + (command.argument.empty() ? "" : " ") +
                              command.argument + ", asked by " + command.requested_by + "\n";
  const std::size_t room = fleet::kDataBytesMax - std::min(fleet::kDataBytesMax, request.size());
  result.data =
      request + result.data.substr(result.data.size() - std::min(result.data.size(), room));
  result.subject = command.id;
  device_.report(result);
  if (!ended) return;
  Begun& begun = begun_[command.id];
  begun = {command, result.state, result.detail.substr(0, 100), begun.repeated};
  if (const Result<void> listed = write(); !listed.ok())
    telemetry::error("list_of_commands_not_stored", {{"error", listed.error().message()}});
}

Result<void> Commands::read() {
  DUNLIN_ASSIGN(const std::string bytes, read_small_file(device_.file(kCommandsFile)));
  CborReader r(as_bytes(bytes));
  DUNLIN_ASSIGN(const std::uint64_t count, r.array());
  for (std::uint64_t i = 0; i < count; ++i) {
    Begun begun;
    DUNLIN_ASSIGN(begun.command, fleet::read_command(r));
    DUNLIN_ASSIGN(begun.state, r.text());
    DUNLIN_ASSIGN(const ByteView detail, r.bytes());
    begun.detail = as_text(detail);
    begun_[begun.command.id] = begun;
  }
  return r.finish();
}

Result<void> Commands::write() const {
  Bytes bytes;
  CborWriter w(bytes);
  w.array(begun_.size());
  for (const auto& [id, begun] : begun_) {
    fleet::write_command(w, begun.command);
    w.text(begun.state);
    w.bytes(as_bytes(begun.detail));
  }
  return security::write_private_file(device_.file(kCommandsFile), as_text(bytes));
}

}  // namespace dunlin::agent
