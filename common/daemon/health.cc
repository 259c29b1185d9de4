#include "common/daemon/health.h"

#include <sys/socket.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "common/base/data_files.h"

namespace dunlin::daemon {

namespace {

constexpr std::size_t kReasonBytesMax = 1024;
constexpr char kNoBroker = 2;  // in place of 0 or 1 for the connection
constexpr unsigned kIsMember = 1, kHearsGateway = 2, kAwaitsAck = 4, kIsRefused = 8;

// Returns ",FLAGS,ACKED_ENTRIES" for a member.
std::string delivery_text(const node::NodeReport& report) {
  bool hears = report.broker.resting && report.broker.connects > 0;
  std::uint64_t acked = 0;
  for (const replication::NodeStatus& each : report.nodes) {
    hears = hears || (report.broker.connected && each.role == Role::gateway &&
                      each.state == replication::PeerState::up);
    for (const replication::LogStatus& log : each.logs) {
      const Track track = log.log.track;
      if (track != kControlTrack && track != kTablesTrack && track != kManagementTrack)
        acked += log.acked_entries;
    }
  }
  const unsigned flags = kIsMember | (hears ? kHearsGateway : 0) |
                         (report.awaits_ack ? kAwaitsAck : 0) |
                         (report.broker.certificate_refused ? kIsRefused : 0);
  return "," + std::to_string(flags) + "," + std::to_string(acked);
}

}  // namespace

Result<HealthSocket> HealthSocket::listen(const std::string& data_dir) {
  DUNLIN_ASSIGN(node::LocalSocket socket, node::LocalSocket::listen(data_dir, kHealthSocket));
  return HealthSocket(std::move(socket));
}

void HealthSocket::answer(node::NodeView& node, const NodeConfig& config,
                          const std::string& warning) const {
  const FileDescriptor asker = socket_.accept();
  if (asker.get() < 0) return;
  const bool member = !config.member_files.certificate.empty();
  // Both reports block if the event loop hangs.
  const node::NodeReport report =
      member && config.database.role == Role::agent ? node.report() : node.brief_report();
  std::uint64_t refused = 0;
  for (const auto& [reason, readings] : report.stats.readings_refused) refused += readings;
  std::string answer{
      static_cast<char>(report.disk.writable),
      report.broker.configured ? static_cast<char>(report.broker.connected) : kNoBroker};
  const std::string reason = report.broker.connected ? warning
                             : report.broker.resting ? "the agent connects only for its sends"
                                                     : report.broker.reason;
  answer += std::to_string(refused) + (member ? delivery_text(report) : "") + " " +
            reason.substr(0, kReasonBytesMax);
  (void)::send(asker.get(), answer.data(), answer.size(),
               MSG_NOSIGNAL);  // fails if the client left
}

Result<Health> ask_health(const std::string& data_dir) {
  DUNLIN_ASSIGN(const FileDescriptor socket, node::LocalSocket::connect(data_dir, kHealthSocket));
  std::string answer(64 + kReasonBytesMax, '\0');
  const ssize_t size = ::recv(socket.get(), answer.data(), answer.size(), 0);
  if (size < 0) return node::LocalSocket::no_answer(data_dir);
  answer.resize(static_cast<std::size_t>(size));
  const std::size_t space = answer.find(' ', 2);
  if (space == std::string::npos)
    return {Errc::closed, "the program in " + data_dir + " closed the connection"};
  char* rest = nullptr;
  Health health{answer[0] != 0, answer[1] == 1, answer.substr(space + 1),
                std::strtoull(answer.c_str() + 2, &rest, 10), answer[1] != kNoBroker};
  const auto next = [&] { return *rest == ',' ? std::strtoull(rest + 1, &rest, 10) : 0; };
  const std::uint64_t flags = next();
  health.member = (flags & kIsMember) != 0;
  health.hears_gateway = (flags & kHearsGateway) != 0;
  health.awaits_ack = (flags & kAwaitsAck) != 0;
  health.certificate_refused = (flags & kIsRefused) != 0;
  health.acked_entries = next();
  return health;
}

}  // namespace dunlin::daemon
