#include "common/tables/service/local_server.h"

#include <fcntl.h>

#include "common/base/data_files.h"
#include "common/base/local_user.h"
#include "common/http/server.h"
#include "common/node/completeness.h"
#include "common/node/local_socket.h"
#include "common/query/output/format_table.h"
#include "common/tables/service/table_endpoints.h"

namespace dunlin::tables {

namespace {

struct LocalServer {
  explicit LocalServer(node::LocalSocket listening) : socket(std::move(listening)) {}

  EventBuffer events;
  http::Server server{{.threads = 2}};
  node::LocalSocket socket;
};

Result<http::Response> answer_sql(SharedTables& tables, const std::string& path,
                                  node::MissingReadingsWatch& missing,
                                  const http::Request& request) {
  DUNLIN_ASSIGN(const SqlRequest sql, read_sql_request(request));
  if (sql.writes) return answer_write(tables, user_at_host(request.client_user.value()), sql, true);
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(path));
  const node::AssessAnswer assess =
      node::begin_assessment(missing.get(), reader, request.parameter("completeness") == "always");
  DUNLIN_ASSIGN(const SqlResult rows, reader.query(sql.sql, sql.values));
  std::string body = query::format_json(rows);
  if (const auto completeness = assess())
    body.insert(body.rfind('}'), ",\"completeness\":" + completeness->to_json());
  return http::Response{.body = body + "\n"};
}

Result<http::Response> answer_completeness(const std::string& path,
                                           node::MissingReadingsWatch& missing,
                                           const http::Request& request) {
  DUNLIN_ASSIGN(const series::ReadSet question, read_set_of(request));
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(path));
  const std::optional<std::string> id = request.parameter("snapshot");
  const auto state = id ? missing.snapshot(*id) : missing.get();
  DUNLIN_ASSIGN(const node::Completeness found, node::assess_question(*state, reader, question));
  return http::Response{.body = found.to_json() + "\n"};
}

http::Response or_problem(Result<http::Response> response) {
  return response.ok() ? *std::move(response) : http::problem(response.error());
}

}  // namespace

Result<void> serve_locally(TableService& service, const std::string& data_dir,
                           const std::shared_ptr<node::MissingReadingsWatch>& missing) {
  // Do not use listen_for_commands(): a program that an agent has started would take its socket.
  DUNLIN_ASSIGN(node::LocalSocket socket,
                node::LocalSocket::listen(data_dir, kCommandSocket, SOCK_STREAM));
  const auto local = std::make_shared<LocalServer>(std::move(socket));
  http::Server& server = local->server;
  const std::string path = log_file_in(data_dir);
  server.route("POST", "/v1/sql", [&service, path, missing](const http::Request& request) {
    return or_problem(answer_sql(service, path, *missing, request));
  });
  server.route("GET", "/v1/completeness", [path, missing](const http::Request& request) {
    return or_problem(answer_completeness(path, *missing, request));
  });
  server.route("GET", "/v1/completeness/snapshot", [missing](const http::Request&) {
    return http::Response{.body = R"({"snapshot":")" + missing->take_snapshot() + "\"}\n"};
  });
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

}  // namespace dunlin::tables
