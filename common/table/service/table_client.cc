// Implements SharedTables::connect(), a client that reaches a running node through its Unix socket.
#include <poll.h>

#include <mutex>
#include <thread>

#include "common/base/stop_event.h"
#include "common/storage/row_values.h"
#include "common/table/service/table_request.h"
#include "dunlin/tables.h"

namespace dunlin {

namespace {

using table::item_of;

constexpr int kReconnectMs = 200;

class TableClient final : public SharedTables {
 public:
  explicit TableClient(const std::string& data_dir) : SharedTables(data_dir) {}

  Result<Written> write(const std::string& sql, const SqlValues& values) override {
    DUNLIN_ASSIGN(const SqlValues answer, ask({"write", sql}, values));
    return table::written_of(answer);
  }

  Result<SqlResult> dry_run(const std::string& sql, const SqlValues& values) override {
    DUNLIN_ASSIGN(const SqlValues answer, ask({"dry_run", sql}, values));
    SqlResult changes{{"table", "key", "change"}, {}};
    for (std::size_t i = 1; i + 2 < answer.size(); i += 3)
      changes.rows.push_back({answer[i], answer[i + 1], answer[i + 2]});
    changes.truncated = changes.rows.size() < number(answer, 0);
    return changes;
  }

  Result<std::size_t> gateways_holding(const Written& written) override {
    DUNLIN_ASSIGN(const SqlValues answer,
                  ask({"holding", storage::stored(written.entry), storage::stored(written.epoch),
                       storage::stored(written.track)}));
    return static_cast<std::size_t>(number(answer, 0));
  }

  Result<void> on_event(OnEvent callback) override {
    const std::lock_guard lock(mutex_);
    thread_ = {};
    if (!callback) return {};
    FileDescriptor socket;
    DUNLIN_TRY(table::ask_tables(data_dir_, {"events"}, &socket));
    thread_ = std::jthread(listen, data_dir_, std::move(socket), std::move(callback));
    return {};
  }

 private:
  static std::uint64_t number(const SqlValues& message, std::size_t index) {
    return storage::loaded(item_of<std::int64_t>(message, index));
  }

  Result<SqlValues> ask(SqlValues request, const SqlValues& values = {}) const {
    request.insert(request.end(), values.begin(), values.end());
    return table::ask_tables(data_dir_, request);
  }

  static void listen(const std::stop_token& stop, const std::string& data_dir,
                     FileDescriptor socket, const OnEvent& callback) {
    const StopEvent stopped(stop);
    while (!stop.stop_requested()) {
      const bool connected = socket.get() >= 0;
      if (!connected && table::ask_tables(data_dir, {"events"}, &socket).ok())
        callback({Event::Kind::error, "", "the program runs again; events may be missing"});
      pollfd polled[] = {{stopped.fd(), POLLIN, 0}, {socket.get(), POLLIN, 0}};
      if (::poll(polled, 2, connected ? stopped.timeout_ms() : kReconnectMs) <= 0 ||
          polled[1].revents == 0)
        continue;
      const Result<SqlValues> event = table::receive_values(socket);
      if (!event.ok()) {
        socket.reset();
        callback({Event::Kind::error, "", "the program has ended"});
        continue;
      }
      callback({static_cast<Event::Kind>(number(*event, 0)), item_of<std::string>(*event, 1),
                item_of<std::string>(*event, 2)});
    }
  }

  std::mutex mutex_;
  std::jthread thread_;  // guarded by mutex_
};

}  // namespace

std::unique_ptr<SharedTables> SharedTables::connect(const std::string& data_dir) {
  return std::make_unique<TableClient>(data_dir);
}

}  // namespace dunlin
