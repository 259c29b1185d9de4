#include "common/table/service/table_socket.h"

#include <poll.h>

#include <algorithm>

#include "common/base/local_user.h"
#include "common/base/stop_event.h"
#include "common/base/utf8.h"
#include "common/storage/row_values.h"
#include "common/table/service/event_thread.h"
#include "common/table/service/table_request.h"

namespace dunlin::table {

namespace {

constexpr int kRequestTimeoutMs = 1000;
constexpr int kMissesEveryMs = 1000;
constexpr std::size_t kListenersMax = 32;

// CBOR text must be valid UTF-8, but an error message may contain arbitrary bytes.
std::string as_utf8(std::string text) {
  if (!is_utf8(text))
    std::ranges::replace_if(
        text, [](char c) { return (c & 0x80) != 0; }, '?');
  return text;
}

SqlValues message_of(const Event& event) {
  return {static_cast<std::int64_t>(event.kind), as_utf8(event.subject), as_utf8(event.detail)};
}
SqlValues message_of(const Error& error) {
  return {"error", static_cast<std::int64_t>(error.code), as_utf8(error.context)};
}

// Returns the answer to a dry run, with as many rows as fit into a message.
SqlValues message_of(const SqlResult& changes) {
  SqlValues answer{"ok", storage::stored(changes.rows.size())};
  std::size_t bytes = 64;
  for (const SqlValues& row : changes.rows) {
    bytes += encode_values(row).size();
    if (bytes > kTableMessageBytesMax) break;
    for (const SqlValue& text : row) answer.push_back(as_utf8(std::get<std::string>(text)));
  }
  return answer;
}

}  // namespace

Result<void> TableSocket::listen(const std::string& data_dir, std::size_t threads) {
  DUNLIN_ASSIGN(node::LocalSocket made, node::LocalSocket::listen(data_dir, kTablesSocket));
  const auto socket = std::make_shared<const node::LocalSocket>(std::move(made));
  while (threads_.size() < threads)
    threads_.emplace_back([this, socket](const std::stop_token& stop) { run(*socket, stop); });
  return {};
}

void TableSocket::run(const node::LocalSocket& socket, const std::stop_token& stop) {
  const StopEvent event(stop);
  while (!stop.stop_requested()) {
    pollfd polled[] = {{event.fd(), POLLIN, 0}, {socket.fd(), POLLIN, 0}};
    const int wait_ms = tell_of_misses() ? kMissesEveryMs : event.timeout_ms();
    if (::poll(polled, 2, wait_ms) > 0 && polled[1].revents != 0) answer(socket.accept());
  }
}

void TableSocket::answer(FileDescriptor asker) {
  pollfd polled{asker.get(), POLLIN, 0};
  if (asker.get() < 0 || ::poll(&polled, 1, kRequestTimeoutMs) <= 0) return;
  const Result<SqlValues> request = receive_values(asker);
  if (request.ok() && *request == SqlValues{"events"}) return add_listener(std::move(asker));
  const std::optional<uid_t> user = user_of_peer(asker.get());
  if (!user) return;
  const Result<SqlValues> answer = request.ok() ? handle(*request, user_at_host(*user)) : request;
  (void)send_values(asker, answer.ok() ? *answer : message_of(answer.error()));
}

Result<SqlValues> TableSocket::handle(const SqlValues& request, const std::string& user) {
  using storage::stored;
  const auto verb = item_of<std::string>(request, 0), sql = item_of<std::string>(request, 1);
  const auto number = [&](std::size_t i) {
    return storage::loaded(item_of<std::int64_t>(request, i));
  };
  if (request.size() < 2) return {Errc::malformed, "a request has a verb and arguments"};
  if (verb == "write") {
    DUNLIN_ASSIGN(const auto written,
                  tables_.write_as(user, sql, SqlValues(request.begin() + 2, request.end())));
    return message_of_write(written);
  }
  if (verb == "dry_run") {
    DUNLIN_ASSIGN(const SqlResult changes,
                  tables_.dry_run_as(user, sql, SqlValues(request.begin() + 2, request.end())));
    return message_of(changes);
  }
  if (verb == "holding")
    return SqlValues{"ok", stored(log_.gateways_holding({0, number(1), number(2), number(3)}))};
  if (verb == "import") {
    const std::lock_guard lock(import_mutex_);
    DUNLIN_ASSIGN(const bool fresh,
                  log_.import_segment(item_of<Bytes>(request, 1), item_of<Bytes>(request, 2)));
    return SqlValues{"ok", std::int64_t{fresh}};
  }
  return {Errc::unsupported, "the running program does not know this request; restart it"};
}

void TableSocket::add_listener(FileDescriptor socket) {
  const std::lock_guard lock(mutex_);
  if (listeners_.size() == kListenersMax) {
    (void)send_values(
        socket, message_of(Error{Errc::backpressure, "32 programs get events already; end one"}));
  } else if (send_values(socket, {"ok"}).ok()) {
    listeners_.push_back({std::move(socket)});
  }
}

void TableSocket::publish(const Event& event) {
  const std::lock_guard lock(mutex_);
  for (Listener& each : listeners_)
    each.missed = each.missed || !send_values(each.socket, message_of(event)).ok();
}

// Notifies slow listeners of dropped events, and removes disconnected listeners. Returns whether
// any listener remains.
bool TableSocket::tell_of_misses() {
  const std::lock_guard lock(mutex_);
  std::erase_if(listeners_, [](const Listener& each) {
    // With no events set, poll() reports only a hang-up or error.
    pollfd polled{each.socket.get(), 0, 0};
    return ::poll(&polled, 1, 0) > 0;
  });
  for (Listener& each : listeners_) {
    if (each.missed) each.missed = !send_values(each.socket, message_of(events_dropped())).ok();
  }
  return !listeners_.empty();
}

}  // namespace dunlin::table
