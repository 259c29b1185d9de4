// Implements remote_tables() of node_client.h, and SharedTables::connect().
#include <algorithm>
#include <condition_variable>
#include <future>
#include <thread>

#include "common/base/data_files.h"
#include "common/base/text/json.h"
#include "common/client/lateness.h"
#include "common/client/node_client.h"
#include "common/http/json_text.h"
#include "common/http/message.h"
#include "common/node/local_socket.h"
#include "common/tables/service/sql_json.h"

namespace dunlin::client {

namespace {

using nlohmann::json;

constexpr auto kReconnectAfter = std::chrono::milliseconds(200);

// SharedTables reports a node that is stopped, or has no tables, as `closed`.
Error as_table_error(Error error) {
  if (error.reason == kNotRunning || error.reason == tables::kNoTables) error.code = Errc::closed;
  return error;
}

// Returns 0 unless the member is a natural number.
std::uint64_t count_in(const json& answer, const char* name) {
  const auto found = answer.find(name);
  return found != answer.end() && found->is_number_unsigned() ? found->get<std::uint64_t>() : 0;
}

Event event_in(const json& line) {
  Event event{Event::Kind::error, text_of(line, "subject"), text_of(line, "detail")};
  for (int kind = 0; kind <= static_cast<int>(Event::Kind::cut); ++kind) {
    if (to_string(static_cast<Event::Kind>(kind)) == text_of(line, "kind"))
      event.kind = static_cast<Event::Kind>(kind);
  }
  return event;
}

Result<SharedTables::Written> written_in(Answer& answer) {
  const json body = parse_json(answer.body);
  if (!body.contains("entry")) return {Errc::malformed, "the node's answer is not that of a write"};
  SharedTables::Written written{static_cast<std::size_t>(count_in(body, "changed")),
                                count_in(body, "entry"),
                                std::strtoull(answer.headers["dunlin-epoch"].c_str(), nullptr, 10),
                                std::strtoull(answer.headers["dunlin-track"].c_str(), nullptr, 10)};
  if (!body.contains("columns")) return written;
  DUNLIN_ASSIGN(written.returned, tables::rows_in(body));
  return written;
}

class RemoteTables final : public SharedTables {
 public:
  RemoteTables(NodeClient node, const std::string& data_dir)
      : SharedTables(data_dir), node_(std::move(node)) {}

  Result<SqlResult> query(const std::string& sql, const SqlValues& values) override {
    if (!data_dir_.empty()) return files_.query(sql, values);
    DUNLIN_ASSIGN(const Answer answer, post("/v1/sql?limit=10000", {{"sql", sql}}, values));
    return tables::rows_in(parse_json(answer.body));
  }

  Result<Written> write(const std::string& sql, const SqlValues& values) override {
    DUNLIN_ASSIGN(Answer answer, post("/v1/sql?write=true", {{"sql", sql}}, values));
    return written_in(answer);
  }

  Result<Written> transact(Step step) override {
    constexpr const char* kStatements[] = {"BEGIN", "", "COMMIT", "ROLLBACK"};
    json body{{"sql", kStatements[static_cast<int>(step.kind)] + step.sql},
              {"each", json::array()}};
    for (const SqlValues& values : step.values) body["each"].push_back(tables::exact_json(values));
    DUNLIN_ASSIGN(Answer answer,
                  post("/v1/sql?transaction=" + std::to_string(step.transaction), body, {}));
    return written_in(answer);
  }

  Result<RowEvents> watch(const std::string& table, const std::string& cursor) override {
    if (!data_dir_.empty()) return SharedTables::watch(table, cursor);
    const Result<Answer> page =
        node_.send({"GET", "/v1/changes?table=" + escaped(table) + "&after=" + escaped(cursor)},
                   NodeClient::Retry::busy);
    if (!page.ok()) return as_table_error(page.error());
    return tables::events_in(parse_json(page->body));
  }

  Result<SqlResult> dry_run(const std::string& sql, const SqlValues& values) override {
    DUNLIN_ASSIGN(const Answer answer,
                  post("/v1/sql?write=true", {{"sql", sql}, {"dry_run", true}}, values));
    return tables::rows_in(parse_json(answer.body));
  }

  Result<std::size_t> gateways_holding(const Written& written) override {
    const Result<json> answer = node_.ask("/v1/holders?epoch=" + std::to_string(written.epoch) +
                                          "&track=" + std::to_string(written.track) +
                                          "&entry=" + std::to_string(written.entry));
    if (!answer.ok()) return as_table_error(answer.error());
    return static_cast<std::size_t>(count_in(*answer, "gateways"));
  }

  Result<void> on_event(OnEvent callback) override {
    const std::lock_guard lock(mutex_);
    thread_ = {};
    if (!callback) return {};
    std::promise<Result<void>> subscribed;
    std::future<Result<void>> outcome = subscribed.get_future();
    thread_ = std::jthread(std::bind_front(&RemoteTables::listen, this), std::move(callback),
                           std::move(subscribed));
    return outcome.get();
  }

 private:
  Result<Answer> post(const std::string& target, json body, const SqlValues& values) const {
    if (!values.empty()) body["params"] = tables::exact_json(values);
    DUNLIN_ASSIGN(const std::string text, request_body(body));
    Result<Answer> answer = node_.send({"POST", target, text}, NodeClient::Retry::busy);
    return answer.ok() ? answer : as_table_error(answer.error());
  }

  // Follows /v1/events, and connects again after a restart of the node. Sets `subscribed` to the
  // outcome of the first attempt, and gives up if that has failed.
  void listen(const std::stop_token& stop, const OnEvent& callback,
              std::promise<Result<void>> subscribed) const {
    for (bool first = true; !stop.stop_requested(); first = false) {
      bool connected = false;
      const auto take = [&](const std::string& line) {
        if (!connected && first) subscribed.set_value({});
        if (!connected && !first)
          callback({Event::Kind::error, "", "the program runs again; events may be missing"});
        connected = true;
        if (line.starts_with("data: ")) callback(event_in(parse_json(line.substr(6))));
        return !stop.stop_requested();
      };
      const Result<void> ended =
          node_.follow({.method = "GET", .target = "/v1/events", .stop = stop}, take);
      if (first && !connected) return subscribed.set_value(as_table_error(ended.error()));
      if (connected && !stop.stop_requested())
        callback({Event::Kind::error, "", "the program has ended"});
      std::mutex unshared;
      std::unique_lock lock(unshared);
      std::condition_variable_any().wait_for(lock, stop, kReconnectAfter, [] { return false; });
    }
  }

  const NodeClient node_;
  node::AssessedReader files_{data_dir_, [this] { return remote_lateness(node_, data_dir_); }};
  std::mutex mutex_;
  std::jthread thread_;  // guarded by mutex_
};

}  // namespace

std::unique_ptr<SharedTables> remote_tables(NodeClient node, const std::string& data_dir) {
  return std::make_unique<RemoteTables>(std::move(node), data_dir);
}

}  // namespace dunlin::client

std::unique_ptr<dunlin::SharedTables> dunlin::SharedTables::connect(const std::string& data_dir) {
  const std::string name = "the node in " + data_dir;
  const std::string socket = data_dir + "/" + kCommandSocket;
  return client::remote_tables({client::socket_transport(socket, name), name}, data_dir);
}
