#include "common/tables/service/local_server.h"

#include <fcntl.h>

#include "common/base/data_files.h"
#include "common/base/local_user.h"
#include "common/ingest/formats/format_table.h"
#include "common/node/local_socket.h"
#include "common/tables/service/table_endpoints.h"
#include "common/web/http/server.h"

namespace dunlin::table {

namespace {

struct LocalServer {
  explicit LocalServer(node::LocalSocket listening) : socket(std::move(listening)) {}

  EventBuffer events;
  http::Server server{{.threads = 2}};
  node::LocalSocket socket;
};

http::Response answer_sql(SharedTables& tables, const http::Request& request) {
  const Result<SqlRequest> sql = read_sql_request(request);
  if (!sql.ok()) return http::problem(sql.error());
  if (sql->writes) return answer_write(tables, user_at_host(request.client_user.value()), *sql);
  const Result<SqlResult> rows = tables.query(sql->sql, sql->values);
  if (!rows.ok()) return http::problem(rows.error());
  return {.body = query::format_json(*rows) + "\n"};
}

}  // namespace

Result<void> serve_locally(TableService& service, const std::string& data_dir) {
  // Do not use listen_for_commands(): a program that an agent has started would take its socket.
  DUNLIN_ASSIGN(node::LocalSocket socket,
                node::LocalSocket::listen(data_dir, kCommandSocket, SOCK_STREAM));
  const auto local = std::make_shared<LocalServer>(std::move(socket));
  http::Server& server = local->server;
  server.route("POST", "/v1/sql", std::bind_front(answer_sql, std::ref(service)));
  server.route("GET", "/v1/holders", std::bind_front(answer_holders, std::ref(service)));
  server.route("GET", "/v1/events",
               [&events = local->events](const http::Request&) { return events.open(); });
  server.start(FileDescriptor(::fcntl(local->socket.fd(), F_DUPFD_CLOEXEC, 0)));
  service.observe([local](const Event& event) {
    local->events.push(event);
    local->server.wake_streams();
  });
  return {};
}

}  // namespace dunlin::table
