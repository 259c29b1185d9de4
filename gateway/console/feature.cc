// Serves the web console, and the endpoints that exist for its pages.
#include "gateway/feature.h"
#include "common/query/declared_names.h"

#include "common/api/auth/guard.h"
#include "common/api/auth/limited_clients.h"
#include "common/api/read/queries.h"
#include "common/query/inspect.h"
#include "common/query/views.h"
#include "common/storage/logs/quarantine.h"
#include "gateway/console/device_list.h"
#include "gateway/console/event_stream.h"
#include "gateway/console/files.h"
#include "gateway/console/panels.h"

namespace dunlin::gateway {

namespace {

constexpr const char* kPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self';"
    " base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

constexpr const char* kOverview = R"text(This is a node of Dunlin.
Open this address in a browser to see its console. Programs use these endpoints:

GET  /v1/status   how the fleet is doing, and what needs attention
GET  /v1/nodes    every known node with its logs
GET  /v1/lag      how far each cell is behind
GET  /v1/gaps     entries that are missing here
GET  /v1/fields   the streams with their fields and units
GET  /v1/readings readings as they arrive, such as /v1/readings?stream=air
GET  /v1/series   averages over time, such as /v1/series?stream=air&bucket=1h
POST /v1/sql      the rows of a query, such as {"sql": "SELECT * FROM air('latest')"}
GET  /query       the answer to InfluxQL, such as /query?db=home&q=SHOW+MEASUREMENTS
GET  /v1/kv/      the keys whose values the fleet shares, such as /v1/kv/config/interval
GET  /v1/changes  the changes of a replicated table, such as /v1/changes?table=stock
GET  /metrics     metrics for Prometheus
GET  /healthz     whether the program answers
GET  /readyz      whether it can store and replicate
)text";

// Anybody gets the files. At `/`, a client that does not ask for HTML gets the list of endpoints if
// it may read.
http::Response send_file(api::Guard& guard, const ConsoleFile& file, const http::Request& request) {
  if (request.path == "/" && request.header("accept").find("text/html") == std::string::npos) {
    if (auto refused = guard.check(request, guard.rights_of(request), Permission::read))
      return *refused;
    return {.content_type = "text/plain; charset=utf-8", .body = kOverview};
  }
  return {.content_type = file.content_type,
          .body = std::string(as_text(file.gzipped)),
          .headers = {{"Content-Encoding", "gzip"},
                      {"Content-Security-Policy", kPolicy},
                      {"Cross-Origin-Opener-Policy", "same-origin"}}};
}

// Releases or discards a quarantined segment, one that the node has refused and set aside. The
// request names the segment by its hash, because row ids may be reused for other segments.
Result<void> settle(const std::string& database, const http::Request& request) {
  const std::string action = request.parameter("action").value_or("");
  if (action != "release" && action != "discard")
    return {Errc::invalid_argument, "action is release or discard"};
  DUNLIN_ASSIGN(const Bytes hash, from_hex(request.parameter("hash").value_or("")));
  DUNLIN_ASSIGN(auto db, storage::Connection::open(database, SQLITE_OPEN_READWRITE));
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db));
  DUNLIN_ASSIGN(
      const std::int64_t id,
      db.query_integer("SELECT max(id) FROM quarantine WHERE hash = x'" + to_hex(hash) + "'"));
  storage::Quarantine quarantine(db);
  DUNLIN_ASSIGN(const bool found,
                action == "release" ? quarantine.release(id) : quarantine.discard(id));
  if (found) return transaction.commit();
  return {Errc::not_found, "this segment is not in the quarantine"};
}

void add_event_stream(Context& context) {
  api::HttpApi& api = api_of(context);
  EventStream& events = context.keep(
      std::make_unique<EventStream>(context, api.quotas(), [&api] { api.wake_streams(); }));
  context.on_readings(std::bind_front(&EventStream::readings_stored, &events));
  context.on_event([&events](const Event& event) {
    if (event.kind == Event::Kind::change) events.table_changed(event.subject);
    if (event.kind == Event::Kind::conflict) events.table_changed("conflicts");
    if (event.kind == Event::Kind::schema) events.table_changed("sqlite_schema");
  });
  context.route("GET", "/v1/stream", Permission::read_own, [&events](const http::Request& request) {
    return events.open(api::labels_of(request));
  });
}

Result<void> start_console(Context& context) {
  api::Guard& guard = api_of(context).guard();
  api::Queries& queries = api_of(context).queries();
  for (const ConsoleFile& file : console_files())
    context.route("GET", file.path, Permission::anybody,
                  std::bind_front(send_file, std::ref(guard), file));
  add_event_stream(context);
  context.route("GET", "/v1/devices", Permission::read_own,
                std::bind_front(list_devices, std::cref(context)), {"node"});
  context.route("GET", "/v1/metadata", Permission::read_own, [&queries](const http::Request&) {
    return queries.answer(query::metadata_with_names, api::QueryPool::Kind::chart);
  });
  context.route("GET", "/v1/views", Permission::read,
                [&queries](const http::Request&) { return queries.answer(query::list_views); });
  context.route("GET", "/v1/panels", Permission::read,
                [&queries](const http::Request&) { return queries.answer(list_panels); });
  const auto quarantine = [&queries, &context](const http::Request& request) {
    return queries.write([&] {
      const Result<void> done = settle(context.log_path(), request);
      return done.ok() ? http::Response{.status = 204} : http::problem(done.error());
    });
  };
  context.route("POST", "/v1/quarantine", Permission::write, quarantine, {"hash", "action"});
  return {};
}

}  // namespace

Feature console_feature(config::Table&) {
  return {.start = start_console};
}

}  // namespace dunlin::gateway
