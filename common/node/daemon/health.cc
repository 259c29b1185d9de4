#include "common/node/daemon/health.h"

#include <sys/socket.h>

#include <cerrno>
#include <cstring>

#include "common/base/data_files.h"

namespace dunlin::daemon {

namespace {

constexpr std::size_t kReasonBytesMax = 1024;
constexpr char kNoBroker = 2;  // in place of 0 or 1 for the connection

}  // namespace

Result<HealthSocket> HealthSocket::listen(const std::string& data_dir) {
  DUNLIN_ASSIGN(node::LocalSocket socket, node::LocalSocket::listen(data_dir, kHealthSocket));
  return HealthSocket(std::move(socket));
}

void HealthSocket::answer(node::NodeView& node, const std::string& warning) const {
  const FileDescriptor asker = socket_.accept();
  if (asker.get() < 0) return;
  const node::NodeReport report = node.brief_report();  // blocks if the event loop hangs
  std::uint64_t refused = 0;
  for (const auto& [reason, readings] : report.stats.readings_refused) refused += readings;
  std::string answer{
      static_cast<char>(report.disk.writable),
      report.broker.configured ? static_cast<char>(report.broker.connected) : kNoBroker};
  const std::string reason = report.broker.connected ? warning
                             : report.broker.resting ? "the agent connects only for its sends"
                                                     : report.broker.reason;
  answer += std::to_string(refused) + " " + reason.substr(0, kReasonBytesMax);
  (void)::send(asker.get(), answer.data(), answer.size(),
               MSG_NOSIGNAL);  // fails if the client left
}

Result<Health> ask_health(const std::string& data_dir) {
  DUNLIN_ASSIGN(const FileDescriptor socket, node::LocalSocket::connect(data_dir, kHealthSocket));
  std::string answer(32 + kReasonBytesMax, '\0');
  const ssize_t size = ::recv(socket.get(), answer.data(), answer.size(), 0);
  if (size < 0) return node::LocalSocket::no_answer(data_dir);
  answer.resize(static_cast<std::size_t>(size));
  const std::size_t space = answer.find(' ', 2);
  if (space == std::string::npos)
    return {Errc::closed, "the program in " + data_dir + " closed the connection"};
  return Health{answer[0] != 0, answer[1] == 1, answer.substr(space + 1),
                std::strtoull(answer.c_str() + 2, nullptr, 10), answer[1] != kNoBroker};
}

}  // namespace dunlin::daemon
