#include "gateway/sinks/postgresql/connection.h"

#include <poll.h>

#include <algorithm>

#include "common/base/text/utf8.h"

namespace dunlin::gateway {

namespace {

using PgResult = std::unique_ptr<PGresult, decltype(&PQclear)>;

std::string one_line(const char* message) {
  std::string line;
  for (const char c : std::string_view(message != nullptr ? message : "")) {
    if (c == '\t' && line.size() > 1 && line.back() == ' ') line.insert(line.size() - 1, ".");
    const bool blank = c == ' ' || c == '\n' || c == '\t';
    if (!blank || (!line.empty() && line.back() != ' ')) line += blank ? ' ' : c;
  }
  return line.substr(0, line.find_last_not_of(' ') + 1);
}

// Converts an error of the server. The SQLSTATE codes are in PostgreSQL's manual, appendix A.
Error server_error(const PGresult* result) {
  const std::string state = one_line(PQresultErrorField(result, PG_DIAG_SQLSTATE));
  std::string text = one_line(PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY));
  if (text.empty()) text = one_line(PQresultErrorMessage(result));
  if (state == "42501")
    return {Errc::untrusted, text +
                                 "; the sink's user needs a schema of its own, which a superuser"
                                 " makes with CREATE SCHEMA name AUTHORIZATION user"};
  if (state == "42704" && text.find("multirange") != text.npos)
    return {Errc::unsupported, "the sink needs PostgreSQL 14 or later"};
  if (state == "57014") return {Errc::too_large, text + "; the sink may need a longer timeout"};
  if (state == "55P03") text += "; a long query or pg_dump keeps the sink from changing a table";
  for (const char* const data : {"0A", "22", "23", "2B", "42", "53200", "54"})
    if (state.starts_with(data)) return {Errc::invalid_argument, text};
  return {Errc::io, text};
}

}  // namespace

Result<std::unique_ptr<PgConnection>> PgConnection::open(const Parameters& parameters,
                                                         Duration timeout,
                                                         const std::stop_token& stop) {
  std::vector<const char*> keys, values;
  for (const auto& [key, value] : parameters) {
    keys.push_back(key.c_str());
    values.push_back(value.c_str());
  }
  keys.push_back(nullptr);
  values.push_back(nullptr);
  std::unique_ptr<PgConnection> made(new PgConnection(timeout, stop));
  // Connect with the blocking call, because only it tries a URL's next host when one is silent.
  made->connection_.reset(PQconnectdbParams(keys.data(), values.data(), 1));
  PGconn* const connection = made->connection_.get();
  if (PQstatus(connection) != CONNECTION_OK || PQsetnonblocking(connection, 1) != 0)
    return made->lost();
  PQsetNoticeProcessor(connection, [](void*, const char*) {}, nullptr);
  // Makes the server notice a gateway that has vanished, and release its locks.
  DUNLIN_TRY(
      made->run("SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 5; SET "
                "tcp_keepalives_count = 4"));
  return made;
}

Error PgConnection::lost() const {
  const bool lacks_password = PQconnectionNeedsPassword(connection_.get()) != 0;
  return {Errc::not_connected, one_line(PQerrorMessage(connection_.get())) +
                                   (lacks_password ? "; set password_file" : "")};
}

Result<void> PgConnection::await(bool writing) {
  pollfd fds[] = {
      {PQsocket(connection_.get()), static_cast<short>(POLLIN | (writing ? POLLOUT : 0)), 0},
      {stop_.fd(), POLLIN, 0}};
  if (fds[0].fd < 0) return lost();
  if (::poll(fds, 2, static_cast<int>(timeout_.count() / 1000)) == 0)
    return {Errc::timeout, "PostgreSQL did not answer within the sink's timeout"};
  if (fds[1].revents != 0) return {Errc::closed, "the gateway has stopped waiting for PostgreSQL"};
  if (PQconsumeInput(connection_.get()) == 0) return lost();
  return {};
}

Result<void> PgConnection::flush() {
  for (int left; (left = PQflush(connection_.get())) != 0;) {
    if (left < 0) return lost();
    DUNLIN_TRY(await(true));
  }
  return {};
}

Result<PgConnection::Rows> PgConnection::results() {
  PGconn* const connection = connection_.get();
  DUNLIN_TRY(flush());
  Result<Rows> rows = Rows();
  while (true) {
    while (PQisBusy(connection) != 0) DUNLIN_TRY(await(false));
    const PgResult result(PQgetResult(connection), PQclear);
    if (result == nullptr) break;
    const ExecStatusType status = PQresultStatus(result.get());
    if (status == PGRES_COPY_IN) return rows;
    if (status == PGRES_FATAL_ERROR && rows.ok()) {
      rows = server_error(result.get());
      failed_column_ = one_line(PQresultErrorField(result.get(), PG_DIAG_COLUMN_NAME));
    }
    for (int row = 0; rows.ok() && row < PQntuples(result.get()); ++row) {
      std::vector<std::string>& values = rows->emplace_back();
      for (int column = 0; column < PQnfields(result.get()); ++column)
        values.emplace_back(PQgetvalue(result.get(), row, column));
    }
  }
  if (PQtransactionStatus(connection) == PQTRANS_INERROR) DUNLIN_TRY(run("ROLLBACK"));
  return rows;
}

// The statement timeout is 80% of our own. So the server cancels a slow change before we give up
// waiting, and the connection survives.
std::string PgConnection::limit_statements() const {
  return "SET LOCAL statement_timeout = " + std::to_string(timeout_.count() / 1250) + ";";
}

std::string PgConnection::begin_change(const std::string& schema) const {
  return "BEGIN; SET LOCAL lock_timeout = '2s'; SET LOCAL idle_in_transaction_session_timeout = "
         "'10s';" +
         limit_statements() + "SELECT pg_advisory_xact_lock(hashtext(" +
         pg_literal("dunlin " + schema) + "));";
}

Result<PgConnection::Rows> PgConnection::run(const std::string& sql) {
  if (PQsendQuery(connection_.get(), sql.c_str()) == 0) return lost();
  return results();
}

Result<void> PgConnection::copy(std::string_view text) {
  // If the server has ended the COPY with an error, results() has the reason.
  if (PQputCopyData(connection_.get(), text.data(), static_cast<int>(text.size())) == 1)
    return flush();
  DUNLIN_TRY(results());
  return lost();
}

Result<void> PgConnection::end_copy() {
  const bool ended = PQputCopyEnd(connection_.get(), nullptr) == 1;
  DUNLIN_TRY(results());
  return ended ? Result<void>() : lost();
}

void append_copy_text(std::string& out, std::string_view text) {
  const bool valid = is_utf8(text);
  for (const char c : text) {
    if (c == 0 || (!valid && static_cast<unsigned char>(c) > 127)) {
      out += "\xef\xbf\xbd";
    } else if (const std::size_t at = std::string_view("\\\t\n\r").find(c); at != text.npos) {
      out += '\\';
      out += "\\tnr"[at];
    } else {
      out += c;
    }
  }
}

// The escapes of COPY mean the same in a literal that begins with E.
std::string pg_literal(std::string_view text) {
  std::string escaped, out = "E'";
  append_copy_text(escaped, text);
  for (const char c : escaped) out.append(c == '\'' ? 2 : 1, c);
  return out + "'";
}

}  // namespace dunlin::gateway
