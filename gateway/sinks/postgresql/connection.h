#pragma once

#include <libpq-fe.h>

#include <memory>
#include <stop_token>
#include <string>
#include <vector>

#include "common/base/os/stop_event.h"
#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin::gateway {

// A connection to PostgreSQL whose calls end at a stop request, or when the server is silent for
// too long. Not thread-safe. After an error of the server, the transaction has been rolled back.
//
// Errors: `invalid_argument` if the server objects to the data, `untrusted` for a missing right,
// `too_large` if a statement ran too long, `not_connected`, `timeout`, `closed`, and `io` for
// everything else.
class PgConnection {
 public:
  // Maps libpq's keywords to values. A later pair overrides an earlier one; `dbname` may be a URL.
  using Parameters = std::vector<std::pair<std::string, std::string>>;
  static Result<std::unique_ptr<PgConnection>> open(const Parameters& parameters, Duration timeout,
                                                    const std::stop_token& stop);

  using Rows = std::vector<std::vector<std::string>>;  // NULL is ""
  // Runs statements, and returns the rows of all of them. If the last one is COPY FROM STDIN, call
  // copy() and end_copy() next.
  Result<Rows> run(const std::string& sql);
  Result<void> copy(std::string_view text);
  Result<void> end_copy();
  // Returns SQL that begins a transaction for changing tables; `schema` is quoted. One gateway at a
  // time makes such changes. The transaction waits only briefly for a reader's lock, because new
  // readers would queue behind it.
  std::string begin_change(const std::string& schema) const;
  // Returns SQL that lets the later statements of a transaction fail before the connection would.
  std::string limit_statements() const;
  // Returns the column that the last error of the server named, or "".
  const std::string& failed_column() const { return failed_column_; }

 private:
  PgConnection(Duration timeout, const std::stop_token& stop) : timeout_(timeout), stop_(stop) {}
  // Waits until the server has sent something. With `writing`, also returns when we can send more.
  Result<void> await(bool writing);
  Result<void> flush();
  Result<Rows> results();
  Error lost() const;

  const Duration timeout_;
  const StopEvent stop_;
  std::unique_ptr<PGconn, decltype(&PQfinish)> connection_{nullptr, PQfinish};
  std::string failed_column_;
};

// Appends text in the form that COPY reads. PostgreSQL cannot store a zero byte or invalid UTF-8,
// so in such a text each byte outside ASCII becomes U+FFFD.
void append_copy_text(std::string& out, std::string_view text);
// Returns text as an SQL literal, with the same replacements.
std::string pg_literal(std::string_view text);
// Quotes a result of identifier() or column_of_field().
inline std::string pg_name(const std::string& name) {
  return '"' + name + '"';
}

}  // namespace dunlin::gateway
