#include "gateway/sinks/engine_parts.h"

#include <fcntl.h>
#include <unistd.h>

#include <charconv>

#include "common/base/file_descriptor.h"
#include "common/base/files.h"
#include "common/query/format_table.h"

namespace dunlin::gateway {

Duration read_settle(config::Table& table) {
  const Duration settle = table.duration("settle", std::chrono::minutes(1));
  if (settle < std::chrono::seconds(1) || settle > std::chrono::hours(24))
    table.add_error("settle", "should be between 1s and 1d");
  return settle;
}

Error refusal_of(const std::string& system, const RemoteServer::Answer& answer) {
  const std::string first_line = answer.body.substr(0, answer.body.find('\n')).substr(0, 400);
  const bool login = answer.status == 401 || answer.status == 403;
  return {Errc::io, system + " answered " + std::to_string(answer.status) + ": " +
                        query::printable(first_line) +
                        (login ? "; check username, password_file and the user's rights" : "")};
}

Error other_filter(const std::string& place) {
  return {Errc::config,
          "another gateway feeds this " + place +
              " for another fleet, or with another filter; use the same filter, or another " +
              place};
}

void append_varint(std::string& out, std::uint64_t number) {
  for (; number >= 0x80; number >>= 7) out += static_cast<char>(number | 0x80);
  out += static_cast<char>(number);
}

Result<LogId> log_id_from(std::string_view text) {
  LogId log;
  if (text.size() > 50) {
    DUNLIN_ASSIGN(log.node, NodeId::from_string(text.substr(0, 32)));
    std::from_chars(text.data() + 33, text.data() + 49, log.epoch.value, 16);
    std::from_chars(text.data() + 50, text.data() + text.size(), log.track.value);
  }
  if (log.to_string() != text) return {Errc::malformed, "the id of a log is damaged"};
  return log;
}

Entries only_logs(Entries entries, const std::vector<LogId>& logs) {
  if (logs.empty()) return entries;
  Entries wanted;
  for (const LogId& log : logs) wanted.insert(entries.extract(log));
  return wanted;
}

Result<void> write_note(const std::string& path, std::string_view text) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0666));
  if (file.get() < 0 || ::write(file.get(), text.data(), text.size()) != std::ssize(text))
    return os_error(path);
  return {};
}

}  // namespace dunlin::gateway
