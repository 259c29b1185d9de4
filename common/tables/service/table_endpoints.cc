#include "common/tables/service/table_endpoints.h"

#include <nlohmann/json.hpp>

#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/time_parser.h"
#include "common/query/output/format_table.h"
#include "common/query/sql/default_zone.h"
#include "common/query/sql/statement.h"
#include "common/tables/service/event_thread.h"
#include "common/tables/service/sql_json.h"

namespace dunlin::tables {

namespace {

constexpr auto kWaitForGateways = std::chrono::seconds(4);
constexpr std::size_t kBufferedEventsMax = 4096;

std::string line_of(const nlohmann::json& value) {
  return value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

std::string exact_answer(const SharedTables::Written& written) {
  nlohmann::json rows = nlohmann::json::array();
  for (const SqlValues& row : written.returned.rows) rows.push_back(exact_json(row));
  return line_of({{"changed", written.rows},
                  {"entry", written.entry},
                  {"columns", written.returned.columns},
                  {"rows", std::move(rows)},
                  {"truncated", false}});
}

Result<UtcMicros> time_in(const nlohmann::json& value) {
  if (value.is_string()) return parse_time_argument(value.get<std::string>());
  if (value.is_number() && std::abs(value.get<double>()) < 0x1p62) return value.get<UtcMicros>();
  return {Errc::invalid_argument, "from and to are microseconds, or texts such as 2026-11-22"};
}

std::string server_sent(const Event& event) {
  return "data: " +
         line_of({{"kind", to_string(event.kind)},
                  {"subject", event.subject},
                  {"detail", event.detail}}) +
         "\n";
}

}  // namespace

Result<SqlRequest> read_sql_request(const http::Request& request) {
  const auto body = parse_json(request.body);
  if (!body.is_object() || !body.contains("sql") || !body["sql"].is_string())
    return {Errc::invalid_argument, R"(the body must be {"sql": text, "params": [...]})"};
  SqlRequest out{.sql = body["sql"], .exact = request.parameter("write") == "true"};
  out.writes = out.exact || query::kind_of_statement(out.sql) != query::StatementKind::reads;
  if (out.writes && request.parameter("write") == "false")
    return Error{Errc::invalid_argument, "only a statement that reads may run here", "writes"};
  out.dry_run = request.parameter("dry_run").value_or("false") != "false";
  out.confirm = request.parameter("confirm") == "true";
  out.reason = request.parameter("reason").value_or("");
  std::optional<UtcMicros> from, to;
  for (const auto& [name, value] : body.items()) {
    if ((name == "from" || name == "to") && !out.writes) {
      if (value.is_null()) continue;
      DUNLIN_ASSIGN((name == "to" ? to : from), time_in(value));
    } else if (name == "params") {
      DUNLIN_ASSIGN(out.values, values_in(value));
    } else if (name == "timezone") {
      if (!value.is_string())
        return {Errc::invalid_argument, "timezone is a text such as Europe/Berlin"};
      out.zone = value.get<std::string>();
    } else if (name == "dry_run" && value.is_boolean()) {
      out.dry_run = out.dry_run || value.get<bool>();
    } else if (name == "wait_gateways" && value.is_number_unsigned()) {
      out.wait_gateways = value;
    } else if (name == "current" && !out.writes) {
      out.current = value != false;
    } else if (name != "sql" && out.writes) {
      // A mistyped "dry_run" must not become a real write.
      return {Errc::invalid_argument,
              "a write has the keys sql, params, timezone, dry_run (true or false) and "
              "wait_gateways (a number)"};
    }
  }
  // Without a range, `params` may give values to parameters of these names.
  if (!out.writes && (from || to || out.values.empty()))
    out.sql = query::with_time_range(out.sql, from, to);
  if (out.writes) {
    DUNLIN_ASSIGN(out.sql, query::with_default_zone(out.sql, out.values, out.zone));
  }
  return out;
}

http::Response answer_write(SharedTables& tables, const std::string& user, const SqlRequest& write,
                            bool administers) {
  if (write.dry_run) {
    const Result<SqlResult> changes = tables.dry_run_as(user, write.sql, write.values, administers);
    if (!changes.ok()) return http::problem(changes.error());
    return {.body = query::format_json(*changes) + "\n"};
  }
  const Result<SharedTables::Written> written =
      tables.write_as(user, write.sql, write.values, administers);
  if (!written.ok()) return http::problem(written.error());
  return answer_written(tables, write, *written,
                        write.exact ? exact_answer(*written) : query::format_json(*written) + "\n");
}

http::Response answer_written(SharedTables& tables, const SqlRequest& write,
                              const SharedTables::Written& written, std::string body) {
  const bool held = tables.wait_for_gateways(written, write.wait_gateways, kWaitForGateways).ok();
  // The write is stored locally even if the gateways did not confirm it in time. Answer 202 then:
  // an error status would make the client retry and write twice.
  return {.status = held ? 200 : 202,
          .body = std::move(body),
          .headers = {{"Dunlin-Epoch", std::to_string(written.epoch)},
                      {"Dunlin-Track", std::to_string(written.track)}}};
}

Result<http::Response> answer_step(SharedTables& tables, const http::Request& request) {
  using enum SharedTables::Step::Kind;
  if (!request.client_user)
    return {Errc::untrusted, "only a program on this machine's socket can hold a transaction open"};
  const auto body = parse_json(request.body);
  const auto id = number_from<std::uint64_t>(request.parameter("transaction").value_or(""));
  if (!id || !body.is_object() || !body.contains("sql") || !body["sql"].is_string() ||
      !body.contains("each") || !body["each"].is_array())
    return {Errc::invalid_argument,
            R"(a step needs a number as `transaction`, and {"sql": text, "each": [[...]]})"};
  SharedTables::Step step{execute, *id, body["sql"]};
  for (const nlohmann::json& each : body["each"]) {
    DUNLIN_ASSIGN(step.values.emplace_back(), values_in(each));
  }
  if (step.values.empty() && step.sql == "BEGIN") step.kind = begin;
  if (step.values.empty() && step.sql == "COMMIT") step.kind = commit;
  if (step.values.empty() && step.sql == "ROLLBACK") step.kind = roll_back;
  DUNLIN_ASSIGN(const SharedTables::Written written, tables.transact(std::move(step)));
  return answer_written(tables, {}, written, exact_answer(written));
}

http::Response answer_holders(SharedTables& tables, const http::Request& request) {
  const auto number = [&](const char* name) -> std::uint64_t {
    return std::strtoull(request.parameter(name).value_or("").c_str(), nullptr, 10);
  };
  const SharedTables::Written written{
      .entry = number("entry"), .epoch = number("epoch"), .track = number("track")};
  if (!request.parameter("entry") || !request.parameter("epoch"))
    return http::problem({Errc::invalid_argument, "name a write: /v1/holders?epoch=N&entry=N"});
  const Result<std::size_t> gateways = tables.gateways_holding(written);
  if (!gateways.ok()) return http::problem(gateways.error());
  return {.body = line_of({{"gateways", *gateways}})};
}

void EventBuffer::push(const Event& event) {
  if (clients_ == 0) return;
  const std::lock_guard lock(mutex_);
  if (events_.size() == kBufferedEventsMax) events_.pop_front();
  events_.push_back(event);
  pushed_ += 1;
}

http::Response EventBuffer::open() {
  const std::shared_ptr<void> counted(nullptr, [this](void*) { --clients_; });
  ++clients_;
  const std::lock_guard lock(mutex_);
  return {.content_type = "text/event-stream",
          .body = ": subscribed\n\n",
          .more = [this, counted, seen = pushed_](bool idle) mutable {
            const std::string lines = lines_after(seen);
            return lines.empty() && idle ? ": still here\n\n" : lines;
          }};
}

std::string EventBuffer::lines_after(std::uint64_t& seen) {
  const std::lock_guard lock(mutex_);
  const std::uint64_t missed = pushed_ - std::exchange(seen, pushed_);
  if (missed > events_.size()) return server_sent(events_dropped());
  std::string lines;
  for (auto event = events_.end() - static_cast<std::ptrdiff_t>(missed); event != events_.end();
       ++event)
    lines += server_sent(*event);
  return lines;
}

Result<series::ReadSet> read_set_of(const http::Request& request) {
  std::vector<std::string> streams, devices;
  UtcMicros from = std::numeric_limits<UtcMicros>::min(),
            to = std::numeric_limits<UtcMicros>::max();
  for (const auto& [name, value] : request.query) {
    if (name == "stream") streams.push_back(value);
    if (name == "device") devices.push_back(value);
    if (name != "from" && name != "to") continue;
    const std::optional<UtcMicros> micros = number_from<UtcMicros>(value);
    UtcMicros& end = name == "from" ? from : to;
    DUNLIN_ASSIGN(end, micros ? Result<UtcMicros>(*micros) : parse_time_argument(value));
  }
  if (from > to) return {Errc::invalid_argument, "from is later than to"};
  series::ReadSet read_set;
  read_set.add({streams, devices, from, to});
  return read_set;
}

}  // namespace dunlin::tables
