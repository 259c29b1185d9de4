#include "common/api/queries.h"

#include <malloc.h>

#include <algorithm>
#include <future>
#include <nlohmann/json.hpp>
#include <set>
#include <sstream>

#include "common/api/replaced_nodes.h"
#include "common/base/background_thread.h"
#include "common/base/time_parser.h"
#include "common/base/wall_clock.h"
#include "common/formats/format_table.h"
#include "common/query/day_totals.h"
#include "common/query/inspect.h"
#include "common/query/series_table.h"
#include "common/table/service/sql_json.h"
#include "common/table/service/table_endpoints.h"

namespace dunlin::api {

namespace {

using nlohmann::json;
using query::Value;

constexpr auto kWaitForQuery = std::chrono::seconds(1);
constexpr std::size_t kLargeAnswerBytes = 128 << 10;
constexpr std::size_t kWritesMax = 2;
constexpr std::size_t kCurrentReadsMax = 2;
constexpr std::size_t kSeriesRowsMax = 100'000;

std::string in_list(const char* column, const std::vector<std::string>& texts,
                    std::vector<Value>& values) {
  std::string list;
  for (const std::string& text : texts) {
    list += list.empty() ? "?" : ", ?";
    values.emplace_back(text);
  }
  return list.empty() ? "" : std::string(" AND ") + column + " IN (" + list + ")";
}

// Returns the range of time that a request asks for; by default that of all readings.
Result<query::Reader::Span> range_of(query::Reader& reader, const http::Request& request,
                                     const std::string& stream) {
  const auto from = request.parameter("from"), to = request.parameter("to");
  query::Reader::Span range;
  if (!from || !to) {
    DUNLIN_ASSIGN(const auto all, reader.span_of(stream));
    range = all.value_or(query::Reader::Span{0, from ? utc_now() : 0});
  }
  if (from) {
    DUNLIN_ASSIGN(range.first, parse_time_argument(*from));
  }
  if (to) {
    DUNLIN_ASSIGN(range.last, parse_time_argument(*to));
  }
  // Refuse times more than 73,000 years from 1970, so that their differences cannot overflow.
  constexpr std::int64_t kFarthest = std::int64_t{1} << 61;
  if (std::max(std::abs(range.first), std::abs(range.last)) > kFarthest)
    return {Errc::invalid_argument, "from or to is too far from 1970"};
  return range;
}

// Returns a bucket length that divides `range` into at most `points` buckets.
Result<std::string> bucket_for(const std::string& points, const query::Reader::Span& range) {
  constexpr std::int64_t kPointsMax = 10'000;
  const std::int64_t count = std::strtoll(points.c_str(), nullptr, 10);
  if (count < 2 || count > kPointsMax)
    return {Errc::invalid_argument, "points must be a number from 2 to 10000"};
  // Buckets begin at multiples of their length, so the range may overlap one extra bucket.
  const std::int64_t micros = std::max<std::int64_t>(range.last - range.first, 0) / (count - 1) + 1;
  // Round buckets above an hour up to whole hours, so that precomputed hourly summaries can be
  // used.
  const std::int64_t unit = micros > query::kHourMicros ? query::kHourMicros : 1000;
  return std::to_string((micros + unit - 1) / unit * (unit / 1000)) + "ms";
}

// Returns the aggregates (count, mean, ...) that the request selects for each time bucket.
Result<std::string> values_of(const http::Request& request) {
  static const std::set<std::string, std::less<>> kKnown = {"count", "mean",  "min", "max",
                                                            "sum",   "first", "last"};
  const std::string wanted = request.parameter("values").value_or("count,mean,min,max");
  for (std::size_t begin = 0, end = 0; end != std::string::npos; begin = end + 1) {
    end = wanted.find(',', begin);
    const std::string_view name = std::string_view(wanted).substr(begin, end - begin);
    if (!kKnown.contains(name))
      return {Errc::invalid_argument, "values are count, mean, min, max, sum, first and last"};
  }
  return wanted;
}

// Splits a list at its commas, and removes the blanks around each item.
std::vector<std::string> items_of(const std::string& list) {
  std::vector<std::string> items;
  std::istringstream in(list);
  for (std::string item; std::getline(in >> std::ws, item, ',');)
    items.push_back(item.substr(0, item.find_last_not_of(" \t") + 1));
  return items;
}

std::vector<std::string> parameters_named(const http::Request& request, const char* name) {
  std::vector<std::string> values;
  for (const auto& [key, value] : request.query)
    if (key == name) values.push_back(value);
  return values;
}

// Keeps the first four columns of a series, and then those that `wanted` lists.
void select_values(query::Table& table, const std::string& wanted) {
  std::vector<std::size_t> kept{0, 1, 2, 3};
  for (const std::string& name : items_of(wanted))
    kept.push_back(
        static_cast<std::size_t>(std::ranges::find(table.columns, name) - table.columns.begin()));
  const auto select = [&](auto& row) {
    const auto all = std::exchange(row, {});
    for (const std::size_t index : kept) row.push_back(all[index]);
  };
  select(table.columns);
  for (SqlValues& row : table.rows) select(row);
}

}  // namespace

// A lock that lets one query run at a time. (ThreadSanitizer does not support std::timed_mutex.)
class Queries::Turn {
 public:
  explicit Turn(Queries& queries) : queries_(queries) {}
  ~Turn() {
    const std::lock_guard lock(queries_.mutex_);
    queries_.busy_ = false;
    queries_.free_.notify_one();
  }
  Turn(const Turn&) = delete;
  Turn& operator=(const Turn&) = delete;

 private:
  Queries& queries_;
};

http::Response Queries::answer(const Ask& ask, bool csv) {
  // Run one query at a time. Wait only briefly for the running one, so that waiting queries do not
  // keep the server's threads from answering health checks.
  {
    std::unique_lock lock(mutex_);
    if (!free_.wait_for(lock, kWaitForQuery, [this] { return !busy_; }))
      return http::problem(503, "busy", "Busy", "another query is running; try again");
    busy_ = true;
  }
  const Turn turn(*this);
  std::packaged_task<http::Response()> work([&] {
    http::Response made = run(ask, csv);
    // Return the memory of a large result to the operating system.
    if (made.body.size() > kLargeAnswerBytes) ::malloc_trim(0);
    return made;
  });
  std::future<http::Response> response = work.get_future();
  const std::jthread thread = background_thread([&](const std::stop_token&) { work(); });
  return response.get();
}

http::Response Queries::run(const Ask& ask, bool csv) {
  if (!reader_) {
    Result<query::Reader> opened = query::Reader::open(path_);
    if (!opened.ok()) return http::problem(opened.error());
    reader_ = *std::move(opened);
    reader_->stop_at(stop_);
  }
  const Result<query::Table> table = ask(*reader_);
  if (!table.ok()) return http::problem(table.error());
  // CSV cannot say that rows are missing.
  if (csv && table->truncated)
    return http::problem({Errc::too_large, "the answer has more than " +
                                               std::to_string(table->rows.size()) +
                                               " rows; ask for a shorter time or longer buckets"});
  if (csv) return {.content_type = "text/csv; charset=utf-8", .body = query::format_csv(*table)};
  return {.body = query::format_json(*table) + "\n"};
}

http::Response Queries::no_tables() {
  return http::problem(404, table::kNoTables, "Not Found",
                       "this node keeps no tables; add [tables] to its configuration");
}

http::Response Queries::write(const std::function<http::Response()>& handler) {
  {
    const std::lock_guard lock(mutex_);
    if (writes_ == kWritesMax + agreed_writes_max_)
      return http::problem(
          {Errc::backpressure, "other writes are under way; try again", http::kBusy});
    writes_ += 1;
  }
  http::Response response = handler();
  const std::lock_guard lock(mutex_);
  writes_ -= 1;
  return response;
}

Result<void> Queries::refresh(SharedTables& tables) {
  {
    const std::lock_guard lock(mutex_);
    // A refresh also counts as a write, so that both together leave threads for other requests.
    if (refreshes_ == kCurrentReadsMax || writes_ == kWritesMax + agreed_writes_max_)
      return {Errc::backpressure, "other current reads or writes are under way; try again"};
    refreshes_ += 1;
    writes_ += 1;
  }
  const Result<SharedTables::Written> refreshed = tables.write("CONSENSUS REFRESH");
  const std::lock_guard lock(mutex_);
  refreshes_ -= 1;
  writes_ -= 1;
  return refreshed.ok() ? Result<void>() : refreshed.error();
}

http::Response Queries::sql(const http::Request& request, Guard& guard, SharedTables* tables) {
  const Result<table::SqlRequest> sql = table::read_sql_request(request);
  if (!sql.ok()) return http::problem(sql.error());
  if (sql->writes) {
    // Ask for the name first: a session that has expired by then is also refused below.
    const std::string user = guard.writer_of(request).value_or("anonymous");
    if (std::optional<http::Response> refused = guard.write_refusal(request)) return *refused;
    if (tables == nullptr) return no_tables();
    return write([&] { return table::answer_write(*tables, user, *sql); });
  }
  if (sql->current) {
    if (tables == nullptr) return no_tables();
    const Result<void> refreshed = refresh(*tables);
    if (!refreshed.ok()) return http::problem(refreshed.error());
  }
  return answer([&](query::Reader& reader) { return reader.query(sql->sql, sql->values); });
}

http::Response Queries::fields(const http::Request& request) {
  const std::string node = request.parameter("node").value_or("");
  return answer([&](query::Reader& reader) { return query::inspect_streams(reader, node); });
}

http::Response Queries::series(const http::Request& request) {
  const std::string stream = request.parameter("stream").value_or("");
  const std::string format = request.parameter("format").value_or("json");
  const auto bucket = request.parameter("bucket"), points = request.parameter("points");
  if (stream.empty() || (format != "json" && format != "csv") || (bucket && points))
    return http::problem(400, "invalid_argument", "Bad Request",
                         "name a stream; give bucket or points, not both; format is json or csv");
  std::string incomplete;
  http::Response response =
      answer([&](query::Reader& reader) { return read_series(reader, request, incomplete); },
             format == "csv");
  if (incomplete.empty() || response.status != 200) return response;
  std::ranges::replace_if(
      incomplete, [](unsigned char c) { return c < ' ' || c > '~'; }, '?');
  response.headers.emplace_back("Dunlin-Incomplete", incomplete);
  if (format == "json") response.body.insert(1, "\"incomplete\":" + json(incomplete).dump() + ",");
  return response;
}

Result<query::Table> Queries::read_series(query::Reader& reader, const http::Request& request,
                                          std::string& incomplete) const {
  const std::string stream = *request.parameter("stream");
  const std::string fields = request.parameter("fields").value_or("*");
  const auto points = request.parameter("points"), fill = request.parameter("fill");
  const auto nodes = parameters_named(request, "node"), names = parameters_named(request, "name");
  DUNLIN_ASSIGN(const query::Reader::Span range, range_of(reader, request, stream));
  std::string length = request.parameter("bucket").value_or("1h");
  if (points) {
    DUNLIN_ASSIGN(length, bucket_for(*points, range));
  }
  DUNLIN_ASSIGN(const std::string wanted, values_of(request));
  const bool ends = wanted.find("first") != wanted.npos || wanted.find("last") != wanted.npos;
  const bool merges = history_ && !fill && !ends;
  std::vector<Value> values{stream, fields, length};
  if (fill) values.emplace_back(*fill);
  // series() selects time buckets by their start. Begin one bucket early, to include the bucket
  // in which the requested range begins.
  DUNLIN_ASSIGN(const std::int64_t micros, query::bucket_length(length));
  values.emplace_back(range.first - micros);
  values.emplace_back(range.last);
  std::string sql = "SELECT time, node, name, field, " +
                    (merges ? "count, mean, min, max, sum" : wanted) + " FROM series(?, ?, ?" +
                    (fill ? ", ?" : "") + ") WHERE time > ? AND time <= ?";
  sql += in_list("node", nodes, values);
  sql += in_list("name", names, values) + " ORDER BY time, name, node";
  DUNLIN_ASSIGN(query::Table table, reader.query(sql, values, {.rows_max = kSeriesRowsMax}));
  if (!history_) return table;
  const UtcMicros from = request.parameter("from") || points ? range.first : 0;
  if (!merges) {
    DUNLIN_ASSIGN(const UtcMicros complete, query::complete_since(reader));
    if (from < complete) incomplete = "first, last and fill cover only the gateway's own readings";
    return table;
  }
  const query::HistoryQuestion question{
      stream,
      fields == "*" ? std::vector<std::string>() : items_of(fields),
      nodes,
      micros,
      from,
      (request.parameter("to") || points ? range.last : std::max(range.last, utc_now())) + 1,
      kSeriesRowsMax};
  const Result<void> added =
      query::add_history(table, reader, history_, replacements_of(path_), question, names);
  if (!added.ok()) incomplete = "older readings may be missing, because " + added.error().context;
  select_values(table, wanted);
  return table;
}

}  // namespace dunlin::api
