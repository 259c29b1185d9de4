#pragma once

#include <sys/types.h>

#include <functional>
#include <map>

#include "tests/bench/figures.h"
#include "tests/bench/trucks.h"

// The systems that `dunlin-bench series` compares, and what they share.

namespace dunlin::bench {

// The figures of one system by their names, such as "newest_of_each". The value of a question that
// has failed is NaN, and its note says why.
struct Measured {
  std::map<std::string, Figure> figures;
  void set(const std::string& name, double value, const char* unit, std::string note = {}) {
    figures[name] = {.figure = name, .value = value, .unit = unit, .note = std::move(note)};
  }
};

// The column `key` of the answer has the truck or fleet; -1 if it has none.
struct SqlQuestion {
  std::string figure, sql;
  int key, value;
  Checksum right;
};
// Returns the questions as plain SQL, which Dunlin and SQLite both understand.
std::vector<SqlQuestion> plain_questions(const TruckOptions& trucks, const TruckAnswers& answers);

Result<Measured> measure_victoria(const TruckOptions& trucks, const TruckAnswers& answers);
Result<Measured> measure_plain_sqlite(const TruckOptions& trucks, const TruckAnswers& answers);
// With `one_agent`, a real agent gets all trucks as line protocol. Otherwise this process plays an
// agent for each truck.
Result<Measured> measure_gateway(const TruckOptions& trucks, const TruckAnswers& answers,
                                 bool one_agent);

// Sends a request to a port of 127.0.0.1, and waits up to ten minutes. With a body, the request is
// a POST. `take` gets the answer in parts instead, if it is set. A status other than 2xx is an
// error.
Result<std::string> request_of(std::uint16_t port, const std::string& path,
                               const std::string& body = {},
                               const std::function<void(std::string_view)>& take = {});
// Returns the shortest of five runs in milliseconds. Stops earlier once they have taken ten
// seconds.
Result<double> shortest_ms(const std::function<Result<void>()>& run);
inline double milliseconds_of(Duration time) {
  return static_cast<double>(time.count()) / 1000;
}
double cpu_seconds_of(pid_t process);
// Returns the bytes that the files in a folder take, without their holes.
double disk_bytes_of(const std::string& folder);

}  // namespace dunlin::bench
