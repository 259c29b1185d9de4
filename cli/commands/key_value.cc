// The commands put, get, del and keys (docs/guides/tables.md, "Keys and values").
#include <unistd.h>

#include <cstdio>

#include "cli/commands/node_command.h"
#include "common/daemon/print_sql.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

Result<int> put_value(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto tables, open_tables(args.node));
  DUNLIN_ASSIGN(const std::string value, text_or_input(args));
  DUNLIN_ASSIGN(const SharedTables::Written written, tables->put(args.key, value));
  DUNLIN_TRY(wait_if_requested(args, *tables, written));
  return kOk;
}

Result<int> delete_key(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto tables, open_tables(args.node));
  DUNLIN_ASSIGN(const SharedTables::Written written, tables->del(args.key));
  DUNLIN_TRY(wait_if_requested(args, *tables, written));
  return kOk;
}

// Prints a key's value. Text output is byte-exact unless it goes to a terminal.
Result<int> print_value(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto tables, open_tables(args.node));
  DUNLIN_ASSIGN(const auto value, tables->get(args.key));
  if (!value && ::isatty(STDERR_FILENO) != 0)
    return {Errc::not_found,
            "the key " + args.key +
                " has no value; see `dunlin kv list`, or `dunlin device list` for the fleet"};
  if (!value) return kFailure;
  if (args.format != "text") {
    const SqlValue cell =
        SharedTables::is_text(*value) ? SqlValue(*value) : Bytes(value->begin(), value->end());
    DUNLIN_TRY(daemon::print_result(SqlResult{{"key", "value"}, {{args.key, cell}}}, args.format));
  } else if (::isatty(STDOUT_FILENO) != 0) {
    std::puts(query::printable(*value).c_str());
  } else {
    std::fwrite(value->data(), 1, value->size(), stdout);
  }
  return kOk;
}

Result<int> print_keys(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto tables, open_tables(args.node));
  const auto list = [&](query::RowSink& sink) -> Result<void> {
    if (args.format != "text") sink.begin({"key"});
    for (std::string last;;) {
      DUNLIN_ASSIGN(const std::vector<std::string> keys,
                    tables->keys(args.text.value_or(""), last));
      if (keys.empty()) return {};
      for (const std::string& key : keys) {
        const query::ValueView row[] = {key};
        if (args.format == "text") {
          std::puts(query::printable(key).c_str());
        } else {
          DUNLIN_TRY(sink.add(row));
        }
      }
      last = keys.back();
    }
  };
  DUNLIN_TRY(daemon::print_rows(args.format, list));
  return kOk;
}

}  // namespace

void add_key_value_commands(CLI::App& app, Command& chosen) {
  constexpr const char* kKey = "Key, such as config/interval";
  NodeCommand(noun(app, "kv"), chosen, "put", "Set the value of a key in the whole fleet",
              put_value)
      .with("key", &NodeArguments::key, kKey)
      .with_text("value", "Value (default: standard input)")
      .with_wait();
  NodeCommand(noun(app, "kv"), chosen, "get",
              "Print the value of a key; exit with 1 if there is none", print_value)
      .with("key", &NodeArguments::key, kKey)
      .with_format();
  NodeCommand(noun(app, "kv"), chosen, "delete", "Delete a key in the whole fleet", delete_key)
      .with("key", &NodeArguments::key, kKey)
      .with_wait();
  NodeCommand(noun(app, "kv"), chosen, "list", "List the keys that have a value", print_keys)
      .with_text("prefix", "List only keys that begin like this, such as config/")
      .with_format();
}

}  // namespace dunlin::cli
