// The calls of a handle for its life, its readings, its changes and other nodes.
#include "dunlin/database.h"

#include <cmath>
#include <filesystem>

#include "common/base/os/files.h"
#include "common/base/text/json.h"
#include "common/base/text/utf8.h"
#include "common/http/json_text.h"
#include "common/node/log_database.h"
#include "common/tables/service/sql_json.h"
#include "common/tables/value.h"
#include "library/state.h"

namespace dunlin {

namespace {

using nlohmann::json;
using std::chrono::milliseconds;

Result<json> json_of(const std::string& name, const FieldValue& value) {
  if (const auto* flag = std::get_if<bool>(&value)) return json(*flag);
  if (const auto* integer = std::get_if<std::int64_t>(&value)) return json(*integer);
  if (const auto* text = std::get_if<std::string>(&value)) {
    if (is_utf8(*text)) return json(*text);
    return {Errc::invalid_argument, "the value of " + name + " is not UTF-8"};
  }
  const auto* real = std::get_if<double>(&value);
  if (real == nullptr || std::isnan(*real)) return json();
  if (std::isfinite(*real)) return json(*real);
  return {Errc::invalid_argument, "the value of " + name + " is infinite"};
}

Result<LogDatabase*> own_logs(library::Backend& backend) {
  if (backend.logs() != nullptr) return backend.logs();
  return {Errc::unsupported, "only a handle that has opened the folder itself can do this"};
}

// Returns 0 for a member that is absent or null.
template <typename Number = std::uint64_t>
Number number_in(const json& object, const char* name) {
  return object.contains(name) && object[name].is_number() ? object[name].get<Number>() : 0;
}

// The answers of GET /v1/status and /v1/nodes.
struct Overview {
  json status, own;
  std::vector<Peer> peers;
};

Result<Overview> overview_of(const client::NodeClient& node) {
  Overview all;
  DUNLIN_ASSIGN(all.status, node.ask("/v1/status"));
  DUNLIN_ASSIGN(json listed, node.ask("/v1/nodes"));
  for (const json& each : listed["nodes"]) {
    const std::string id = text_of(each, "node"), state = text_of(each, "state");
    if (id == text_of(all.status, "self")) {
      all.own = each;
    } else if (text_of(each, "role") != "authority") {
      all.peers.push_back(
          {id, text_of(each, "name"), text_of(each, "role"), state == "up" || state == "remote",
           number_in<std::int64_t>(each, "last_seen_us"), number_in(each, "lag_entries")});
    }
  }
  std::ranges::stable_sort(all.peers, {}, &Peer::name);
  return all;
}

}  // namespace

// ---- life ----

Database::Database(std::shared_ptr<State> state) : state_(std::move(state)) {}
Database::Database(Database&&) noexcept = default;
Database& Database::operator=(Database&& other) noexcept {
  Database former(std::exchange(state_, std::exchange(other.state_, nullptr)));
  return *this;
}
Database::~Database() {
  (void)close();
}

Result<Database> Database::open(DatabaseOptions options) {
  DUNLIN_ASSIGN(auto state, State::open(std::bind_front(library::open_folder, std::move(options))));
  return Database(std::move(state));
}

Result<Database> Database::temporary(DatabaseOptions options) {
  if (!options.data_dir.empty())
    return {Errc::invalid_argument, "a temporary database takes no data_dir"};
  std::error_code failed;
  std::string folder = std::filesystem::temp_directory_path(failed) / "dunlin-XXXXXX";
  if (failed || ::mkdtemp(folder.data()) == nullptr) return os_error("a temporary folder");
  options.data_dir = folder;
  Result<Database> opened = open(std::move(options));
  if (opened.ok()) opened->state_->temporary_folder = folder;
  if (!opened.ok()) std::filesystem::remove_all(folder, failed);
  return opened;
}

Result<Database> Database::connect(const std::string& data_dir) {
  DUNLIN_ASSIGN(auto state, State::open(std::bind_front(library::connect_to, data_dir)));
  return Database(std::move(state));
}

Result<void> Database::close() {
  return state_ == nullptr ? Result<void>() : state_->close();
}

// ---- readings ----

// Both kinds of nodes get the same JSON, so that they choose the same types and refuse the same.
Result<void> Database::append(const std::string& stream, const FieldValues& fields,
                              const Tags& tags,
                              std::optional<std::chrono::system_clock::time_point> time) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_TRY(state_->check_stream(stream));
  json reading = json::object();
  reading["stream"] = stream;
  json &columns = reading["columns"] = json::array(), &row = reading["rows"][0] = json::array();
  if (time) {
    reading["precision"] = "us";
    columns.push_back("time");
    row.push_back(std::chrono::floor<Duration>(time->time_since_epoch()).count());
  }
  const auto add = [&](const std::string& name, const FieldValue& value) -> Result<void> {
    if (name == "time" || std::ranges::count(columns, json(name)) > 0)
      return {Errc::invalid_argument, "a reading has the name " + name + " already"};
    DUNLIN_ASSIGN(json cell, json_of(name, value));
    columns.push_back(name);
    row.push_back(std::move(cell));
    return {};
  };
  for (const auto& [name, value] : tags) {
    DUNLIN_TRY(add(name, value));
    reading["tags"].push_back(name);
  }
  // A missing value says nothing of its field's type, so it stays out of the schema.
  const std::size_t before = columns.size();
  for (const auto& [name, value] : fields) {
    DUNLIN_TRY(add(name, value));
    if (!row.back().is_null()) continue;
    columns.erase(columns.size() - 1);
    row.erase(row.size() - 1);
  }
  if (fields.empty()) return {Errc::invalid_argument, "a reading needs at least one field"};
  return columns.size() == before ? Result<void>() : state_->backend->append(reading);
}

Result<void> Database::append(const StreamSchema& schema, Rows rows) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_TRY(state_->check_stream(schema.name));
  return state_->backend->append(schema, std::move(rows));
}

Result<void> Database::flush() {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  return state_->backend->flush();
}

Result<void> Database::append_since_boot(const StreamSchema& schema, Rows rows) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_ASSIGN(LogDatabase* const logs, own_logs(*state_->backend));
  DUNLIN_TRY(logs->append_since_boot(schema, std::move(rows)));
  state_->backend->note_append();
  return {};
}

Result<std::size_t> Database::append_new(const StreamSchema& schema, Rows rows) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_ASSIGN(LogDatabase* const logs, own_logs(*state_->backend));
  DUNLIN_TRY(state_->backend->flush());
  const Result<std::size_t> added = logs->append_new(schema, std::move(rows));
  state_->backend->note_append();
  return added;
}

Result<SourcePosition> Database::position(const std::string& source) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_ASSIGN(LogDatabase* const logs, own_logs(*state_->backend));
  DUNLIN_TRY(state_->backend->flush());
  return logs->position(source);
}

// ---- changes ----

Result<RowEvents> Database::changes(const std::string& table, const std::string& cursor,
                                    Timeout timeout) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  const Instant deadline = State::deadline_after(timeout);
  SharedTables& tables = state_->backend->tables();
  for (RowEvents read{{}, cursor};;) {
    std::unique_lock lock(state_->mutex);
    const std::uint64_t seen = state_->events_seen;
    lock.unlock();
    Result<RowEvents> page = tables.watch(table, read.cursor);
    if (!page.ok() && page.error().code == Errc::compacted) page = tables.watch(table, "");
    // A watcher that has begun outlasts a rebuild of the tables, and a restart of its node.
    const bool passes =
        !page.ok() && !cursor.empty() &&
        (page.error().code == Errc::backpressure || page.error().code == Errc::closed);
    if (!passes) {
      DUNLIN_ASSIGN(read, std::move(page));
    }
    if (!read.events.empty() || !state_->wait(deadline, std::chrono::seconds(1), seen))
      return state_->closing ? State::closed() : Result<RowEvents>(std::move(read));
  }
}

Result<SqlResult> Database::history(const std::string& table, const SqlValues& key) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  std::string parts;
  for (const SqlValue& part : key)
    parts += (&part == key.data() ? "" : ", ") + tables::to_text(tables::value_of(part));
  DUNLIN_ASSIGN(const json answer,
                state_->backend->node().ask("/v1/changes/row?table=" + client::escaped(table) +
                                            "&key=" + client::escaped(parts)));
  DUNLIN_ASSIGN(SqlResult writes, tables::rows_in(answer));
  writes.types = {"time", "text", "text"};
  return writes;
}

Result<std::optional<Event>> Database::next_event(Timeout timeout) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  std::optional<Event> event = state_->next_event(State::deadline_after(timeout));
  if (state_->closing) return State::closed();
  return event;
}

Result<void> Database::on_event(OnEvent callback) {
  DUNLIN_TRY(State::use(state_));
  return state_->on_event(std::move(callback));
}

// ---- other nodes ----

Result<void> Database::sync(std::size_t replicas, Timeout timeout) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  if (state_->in_transaction()) return {Errc::invalid_argument, "commit the transaction first"};
  if (state_->backend->logs() == nullptr) DUNLIN_TRY(state_->backend->flush());
  const Instant deadline = State::deadline_after(timeout);
  library::Backend& backend = *state_->backend;
  std::unique_lock lock(state_->mutex);
  const SharedTables::Written last = state_->last_write;
  lock.unlock();
  while (true) {
    DUNLIN_ASSIGN(const json delivery, backend.node().call("POST", "/v1/holders"));
    auto holding = number_in<std::size_t>(delivery, "peers");
    if (delivery.value("archived", false)) {
      DUNLIN_ASSIGN(holding, last.entry > 0 ? backend.tables().gateways_holding(last) : replicas);
    }
    if (holding >= replicas) return {};
    if (state_->wait(deadline, milliseconds(20))) continue;
    if (state_->closing) return State::closed();
    return {Errc::timeout, "the data is stored here and replicates later; " +
                               std::to_string(holding) + " of " + std::to_string(replicas) +
                               (delivery.contains("peers") ? " other peers" : " gateways") +
                               " have it"};
  }
}

Result<std::vector<Peer>> Database::peers() {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_ASSIGN(Overview all, overview_of(state_->backend->node()));
  return std::move(all.peers);
}

Result<Statistics> Database::statistics() {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_ASSIGN(Overview all, overview_of(state_->backend->node()));
  Statistics sums{.id = text_of(all.own, "node"),
                  .name = text_of(all.own, "name"),
                  .log_bytes = number_in(all.own["storage"], "log_bytes"),
                  .free_bytes = number_in(all.own["storage"], "free_bytes")};
  for (const Peer& peer : all.peers) {
    sums.peers_online += peer.online ? 1 : 0;
    sums.lag_entries += peer.lag_entries;
  }
  for (const json& log : all.own["logs"]) {
    sums.unacked_entries += number_in(log, "unacked_entries");
    sums.lost_readings += number_in(log, "lost_readings");
  }
  for (const json& problem : all.status["problems"]) {
    sums.problems.push_back(text_of(problem, "name") + ": " + text_of(problem, "cause") + " " +
                            text_of(problem, "advice"));
  }
  return sums;
}

Result<void> Database::set_link_unmetered(std::chrono::seconds length) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  const json body{{"seconds", length.count()}};
  DUNLIN_TRY(state_->backend->node().send({"POST", "/v1/link/unmetered", body.dump()}));
  return {};
}

}  // namespace dunlin
