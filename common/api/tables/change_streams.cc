#include "common/api/tables/change_streams.h"

#include <nlohmann/json.hpp>

#include "common/tables/service/sql_json.h"

namespace dunlin::api {

namespace {

// The state of one client that follows the changes of a table.
struct Watcher {
  SharedTables& tables;
  const std::string table;
  std::string cursor;

  // Returns the next events as text. If the client's cursor is too old, the stream starts over.
  Result<std::string> next() {
    Result<RowEvents> read = tables.watch(table, cursor);
    if (!read.ok() && read.error().code == Errc::compacted) read = tables.watch(table, "");
    if (!read.ok()) return read.error();
    cursor = read->cursor;
    std::string text;
    for (const RowEvent& event : read->events) {
      text += "id: " + event.cursor +
              (event.kind == RowEvent::Kind::reset ? "\nevent: reset" : "") +
              "\ndata: " + tables::event_json(event) + "\n\n";
    }
    return text;
  }

  std::string operator()(bool idle) {
    // next() fails temporarily while the node rebuilds its tables from the logs.
    const Result<std::string> news = next();
    const std::string text = news.ok() ? *news : "";
    // Send the current position as the event id of the keep-alive. Changes to other tables advance
    // that position too, so the client's copy would otherwise become outdated.
    return text.empty() && idle ? ": still here\nid: " + cursor + "\n\n" : text;
  }
};

}  // namespace

http::Response ChangeStreams::open(const http::Request& request) {
  const std::optional<std::string> table = request.parameter("table");
  if (!table)
    return http::problem({Errc::invalid_argument, "name a table: /v1/changes?table=NAME"});
  if (tables_ == nullptr) {
    return http::problem(404, "no_tables", "Not Found",
                         "this node keeps no tables; add [tables] to its configuration");
  }
  if (const std::optional<std::string> cursor = request.parameter("after")) {
    const Result<RowEvents> page = tables_->watch(*table, *cursor);
    if (!page.ok()) return http::problem(page.error());
    return {.body = tables::exact_json(*page).dump() + "\n"};
  }
  Watcher watcher{*tables_, *table, request.header("last-event-id")};
  Result<std::string> first = watcher.next();
  if (!first.ok()) return http::problem(first.error());
  return {
      .content_type = "text/event-stream", .body = *std::move(first), .more = std::move(watcher)};
}

}  // namespace dunlin::api
