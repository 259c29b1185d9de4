#include "gateway/sinks/clickhouse/client.h"

#include <algorithm>
#include <utility>

#include "common/core/codec/varint.h"
#include "gateway/remote_server.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway::clickhouse {

namespace {

// - A Distributed table must not acknowledge rows that only wait in its queue.
// - ClickHouse remembers the blocks that it has stored, and would drop those that we send again
//   after a restore. run_insert() says the same to newer servers.
// - All queries use the same replica of a shard while it lives, so they see our own writes.
// - An error must come as a status, and not in the middle of an answer.
constexpr char kSettings[] =
    "/?insert_distributed_sync=1&insert_deduplicate=0&load_balancing=in_order&wait_end_of_query=1";

std::string in_quotes(std::string_view text, char quote) {
  std::string out(1, quote);
  for (const char c : text) {
    if (c == quote || c == '\\') out += '\\';
    out += c;
  }
  return out + quote;
}

// Returns whether an error is about the rows of an insert. ClickHouse's codes stand for values that
// it cannot parse or convert, a division by zero (153), too little memory (241), NULL in a column
// that forbids it (349), throwIf() (395) and a constraint (469).
bool objects_to_contents(std::string_view answer) {
  constexpr int kCodes[] = {6, 27, 38, 41, 43, 44, 53, 69, 70, 72, 131, 153, 241, 349, 395, 469};
  constexpr std::string_view kStart = "Code: ";
  int code = 0;
  if (answer.starts_with(kStart))
    std::from_chars(answer.data() + kStart.size(), answer.data() + answer.size(), code);
  return std::ranges::find(kCodes, code) != std::end(kCodes);
}

}  // namespace

void NativeBlock::Column::add_text(std::string_view text) {
  append_varint(data, text.size());
  data += text;
}

void NativeBlock::Column::repeat(std::size_t from, std::size_t count) {
  const std::size_t end = from + (data.size() - from) * count;
  while (data.size() < end)
    data.append(data, from, std::min(data.size() - from, end - data.size()));
}

void NativeBlock::Column::pad(std::size_t count) {
  const std::size_t missing = count - nulls.size();
  data.append(missing * (type == "Nullable(String)" ? 1 : 8), '\0');
  nulls.append(missing, '\1');
}

NativeBlock::Column& NativeBlock::add(std::string name, std::string type) {
  Column& column = columns.emplace_back(Column{std::move(name), std::move(type)});
  const auto old = std::ranges::find(recycled, column.name, &Column::name);
  if (old == recycled.end()) return column;
  column.nulls.swap(old->nulls);
  column.data.swap(old->data);
  column.nulls.clear();
  column.data.clear();
  return column;
}

void NativeBlock::encode(std::string& out) {
  std::size_t bytes = out.size();
  for (Column& column : columns) {
    if (column.type.starts_with("Nullable")) column.pad(rows);
    bytes += column.nulls.size() + column.data.size() + 100;
  }
  out.reserve(bytes);
  append_varint(out, columns.size());
  append_varint(out, rows);
  for (const Column& column : columns) {
    Column head;
    head.add_text(column.name);
    head.add_text(column.type);
    out.append(head.data).append(column.nulls).append(column.data);
  }
}

Result<std::string> Row::unhex(std::size_t cell) const {
  std::string digits = cells[cell];
  for (char& c : digits) c = c >= 'A' && c <= 'F' ? static_cast<char>(c - 'A' + 'a') : c;
  DUNLIN_ASSIGN(const Bytes bytes, from_hex(digits));
  return std::string(as_text(bytes));
}

Result<std::vector<Row>> rows_of(std::string_view answer, std::size_t width) {
  std::vector<Row> rows;
  Row row;
  for (std::size_t end; (end = answer.find_first_of("\t\n")) != answer.npos;) {
    row.cells.emplace_back(answer.substr(0, end));
    if ((answer[end] == '\n') != (row.cells.size() == width)) break;
    if (answer[end] == '\n') rows.push_back(std::exchange(row, {}));
    answer.remove_prefix(end + 1);
  }
  if (answer.empty() && row.cells.empty()) return rows;
  return {Errc::malformed, "the answer is not ClickHouse's; let url name its HTTP port, 8123"};
}

std::string literal(std::string_view text) {
  return in_quotes(text, '\'');
}

std::string sql_name(std::string_view name) {
  return in_quotes(name, '`');
}

std::string joined(const std::vector<std::string>& parts, std::string_view separator) {
  std::string out;
  for (const std::string& part : parts) out.append(out.empty() ? "" : separator).append(part);
  return out;
}

std::string Client::table(std::string_view name) const {
  return sql_name(database_) + "." + sql_name(name);
}

Result<std::string> Client::post(std::string_view body,
                                 const std::optional<std::string>& settings) {
  const RemoteServer::Post request{.path = kSettings + settings.value_or(""),
                                   .headers = {"Content-Type: application/octet-stream"},
                                   .body = body,
                                   .answer_bytes_max = 256 << 20};
  Result<RemoteServer::Answer> answer = server_.post(request, stop_);
  // Try the next server if this one is unreachable. After a timeout, do so only for the first
  // request of this client. That request only reads, so it does no harm if it runs twice.
  const auto is_down = [&] {
    return !answer.ok() && (answer.error().code == Errc::not_connected ||
                            (answer.error().code == Errc::timeout && !answered_));
  };
  for (std::size_t tried = 1; !settings && tried < server_.urls() && is_down(); ++tried)
    answer = server_.post(request, stop_);
  if (!answer.ok())
    return {answer.error().code, "no answer from ClickHouse: " + answer.error().context};
  answered_ = true;
  if (answer->status == 200) return std::move(answer->body);
  Error refusal = refusal_of("ClickHouse", *answer);
  if (objects_to_contents(answer->body)) refusal.code = Errc::invalid_argument;
  return refusal;
}

Result<void> Client::run(const std::string& sql) {
  DUNLIN_TRY(post(sql));
  return {};
}

Result<std::vector<Row>> Client::select(const std::string& sql, std::size_t width) {
  DUNLIN_ASSIGN(const std::string answer, post(sql + " FORMAT TabSeparated"));
  return rows_of(answer, width);
}

Result<void> Client::insert(const std::string& name, NativeBlock& block) {
  if (block.rows == 0) return {};
  std::string sql;
  prepare_insert(name, block, sql);
  return run_insert(sql);
}

// Since ClickHouse 26.2, deduplicate_insert overrides insert_deduplicate, and is on by default.
// Older servers refuse that setting. We ask those before each insert, because they may be upgraded.
Result<void> Client::run_insert(const std::string& sql) {
  if (newer_url_ != server_.url()) {
    DUNLIN_ASSIGN(const std::vector<Row> found,
                  select("SELECT name FROM system.settings WHERE name = 'deduplicate_insert'", 1));
    newer_url_ = found.empty() ? std::string() : server_.url();
  }
  const Result<std::string> answer =
      post(sql, std::string(newer_url_.empty() ? "" : "&deduplicate_insert=disable"));
  if (answer.ok()) return {};
  newer_url_.clear();  // an older server may have taken its place
  return answer.error();
}

void Client::prepare_insert(const std::string& name, NativeBlock& block, std::string& sql) const {
  std::vector<std::string> names;
  for (const NativeBlock::Column& column : block.columns) names.push_back(sql_name(column.name));
  sql.assign("INSERT INTO ").append(table(name) + " (" + joined(names) + ") FORMAT Native\n");
  block.encode(sql);
}

}  // namespace dunlin::gateway::clickhouse
