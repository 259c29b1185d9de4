#pragma once

#include <bit>
#include <charconv>
#include <cstring>
#include <list>
#include <optional>

#include "gateway/remote_server.h"

namespace dunlin::gateway::clickhouse {

// Rows in ClickHouse's format Native, which holds one column after the other. ClickHouse stores the
// rows of one block that go to one partition of one shard atomically.
class NativeBlock {
 public:
  struct Column {
    std::string name, type;
    std::string nulls = {};  // one byte for each row, if the type is Nullable
    std::string data = {};

    template <typename Number>
    void add(Number number) {
      static_assert(std::endian::native == std::endian::little);
      data.append(reinterpret_cast<const char*>(&number), sizeof number);
    }
    // Adds number_of(i) for each i in [begin, end). This is much faster than add().
    template <typename NumberOf>
    void add_each(std::size_t begin, std::size_t end, NumberOf number_of) {
      constexpr std::size_t kSize = sizeof(number_of(begin));
      data.resize(data.size() + (end - begin) * kSize);
      char* out = data.data() + data.size() - (end - begin) * kSize;
      for (std::size_t i = begin; i < end; ++i, out += kSize) {
        const auto number = number_of(i);
        std::memcpy(out, &number, kSize);
      }
    }
    void add_text(std::string_view text);
    // Repeats the last value, which begins at the byte `from` of `data`, until it fills `count`
    // rows.
    void repeat(std::size_t from, std::size_t count);
    // Fills a Nullable column of texts or of 64-bit numbers with NULL until it has `count` rows.
    void pad(std::size_t count);
    // Pads a Nullable column with NULL up to `row`, so that the next added value belongs to `row`.
    Column& at(std::size_t row) {
      if (nulls.size() < row) pad(row);
      nulls += '\0';
      return *this;
    }
  };
  // Adds a column, which lives as long as the block.
  Column& add(std::string name, std::string type);
  // Appends the block's bytes to `out`. Nullable columns that end early are filled with NULL.
  void encode(std::string& out);

  std::list<Column> columns = {};
  std::size_t rows = 0;
  // add() takes over the memory of a column with the same name from this list. Asking the kernel
  // for new memory would take longer than filling it.
  std::list<Column> recycled = {};
};

// The cells of one row of an answer, as ClickHouse prints them in the format TabSeparated.
struct Row {
  std::vector<std::string> cells;

  // Returns `malformed` if the cell is not such a number.
  template <typename Number>
  Result<Number> number(std::size_t cell) const {
    Number out{};
    const char* const end = cells[cell].data() + cells[cell].size();
    const std::from_chars_result read = std::from_chars(cells[cell].data(), end, out);
    if (read.ec == std::errc() && read.ptr == end) return out;
    return {Errc::malformed, "ClickHouse's answer has a text in the place of a number"};
  }
  // Decodes a cell that the query made with hex().
  Result<std::string> unhex(std::size_t cell) const;
};
// Splits an answer into rows. Returns `malformed` unless each row has `width` cells.
Result<std::vector<Row>> rows_of(std::string_view answer, std::size_t width);

// Quotes a text for SQL.
std::string literal(std::string_view text);
// Quotes the name of a table or column for SQL.
std::string sql_name(std::string_view name);
// Returns the parts with `separator` between them.
std::string joined(const std::vector<std::string>& parts, std::string_view separator = ", ");

// Sends SQL to ClickHouse's HTTP interface. A copy has its own connection to the same server.
class Client {
 public:
  Client(const RemoteServer& server, std::string database, std::stop_token stop)
      : server_(server), database_(std::move(database)), stop_(std::move(stop)) {}

  Result<void> run(const std::string& sql);
  Result<std::vector<Row>> select(const std::string& sql, std::size_t width);
  // Returns once each shard has stored its rows. `table` is a name without quotes.
  Result<void> insert(const std::string& table, NativeBlock& block);
  // Replaces `sql` with the statement that insert() would run.
  void prepare_insert(const std::string& table, NativeBlock& block, std::string& sql) const;
  // Runs such a statement, so that ClickHouse stores a block that it has seen before, too.
  Result<void> run_insert(const std::string& sql);

  const std::string& database() const { return database_; }
  // Returns the quoted name of a table with its database.
  std::string table(std::string_view name) const;

 private:
  // `settings` continue the URL's query. They may hold only for the present server, so a request
  // that has them tries no other one.
  Result<std::string> post(std::string_view body, const std::optional<std::string>& settings = {});

  RemoteServer server_;
  const std::string database_;
  const std::stop_token stop_;
  bool answered_ = false;  // some server has answered
  std::string newer_url_;  // of the last server that has known the setting deduplicate_insert
};

}  // namespace dunlin::gateway::clickhouse
