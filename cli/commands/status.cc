// The commands status, nodes, lag and gaps. With --json they print the answer of the HTTP endpoint
// that has the same name.
#include <cmath>
#include <cstdio>

#include "cli/commands/node_command.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/replication/messages.h"
#include "common/daemon/print_sql.h"
#include "common/fleet/desired_state.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

SqlValue value_from(const nlohmann::json& value) {
  const Result<SqlValue> cell = tables::value_in(value);
  return cell.ok() ? *cell : SqlValue();
}

using nlohmann::json;

Result<json> report_of(const NodeArguments& args, const std::string& name) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  return node->ask("/v1/" + name);
}

std::string since(UtcMicros then, UtcMicros now) {
  return age_text((static_cast<double>(now) - static_cast<double>(then)) / 1e6);
}

std::string headline_of(const json& status) {
  const std::int64_t devices = status.at("devices"), reporting = status.at("reporting"),
                     attention = status.at("attention");
  const std::string some = reporting == devices ? "" : std::to_string(reporting) + " of ";
  const std::string report =
      devices == 0
          ? (status.value("has_broker", true) ? "No device has reported yet" : "No readings yet")
          : some + count_of(devices, "device") + (reporting == 1 ? " reports" : " report");
  if (attention == 0) return coloured(Colour::green, report + "; nothing needs attention.");
  return coloured(Colour::yellow, report + "; " + count_of(attention, "device") +
                                      (attention == 1 ? " needs" : " need") + " attention.");
}

// A shell has no page for the events, so name the few that explain missing readings.
std::string events_text(const json& status) {
  constexpr int kShownMax = 3;
  std::string text;
  int count = 0;
  for (const json& each : status.value("notices", json::array())) {
    if ((each.at("code") == "lost" || each.at("code") == "sensor_silent") && ++count <= kShownMax)
      text += "  " + query::printable(each.at("name")) + ": " + query::printable(each.at("cause")) +
              "\n";
  }
  if (count > kShownMax) text += "  --json lists more.\n";
  return text.empty() ? "" : "\nFrom the events:\n" + text;
}

// Only an agent that reaches no gateway has a backlog.
std::string backlog_text(const json& status) {
  if (!status.contains("backlog")) return "";
  const json& backlog = status.at("backlog");
  const std::int64_t readings = backlog.at("readings");
  const json& seconds = backlog.at("room_seconds");
  return "\n" + count_of(readings, "reading") + (readings == 1 ? " waits" : " wait") +
         " for a gateway. " +
         (backlog.at("room_bytes") == 0 ? "The room for them is full.\n"
          : seconds.is_null()           ? "It is too early to say how long the room will last.\n"
                                        : "At the present rate, the room lasts about " +
                                              age_text(seconds.get<double>()) + " more.\n");
}

Result<int> print_status(const NodeArguments& args) {
  DUNLIN_ASSIGN(const json status, report_of(args, "status"));
  if (args.format == "json") {
    daemon::print_line(status.dump());
    return kOk;
  }
  std::string text = headline_of(status) + "\n";
  json shown = status.at("problems");
  // These notices explain why times are off, or why sinks, peers or devices wait.
  for (const json& notice : status.value("notices", json::array())) {
    if (notice.at("code") == "clock_unconfirmed" || notice.at("code") == "no_peers" ||
        notice.at("code") == "offline" || notice.at("code") == "update_failed" ||
        notice.at("code") == "rollout_paused")
      shown.push_back(notice);
  }
  for (const json& problem : shown) {
    const auto said = [&](const char* key) { return query::printable(problem.at(key)); };
    std::string severity = said("severity");
    const Colour colour = severity == "critical" ? Colour::red : Colour::yellow;
    severity.resize(10, ' ');
    const UtcMicros began = problem.at("since_us");
    text += "\n" + coloured(colour, severity) + said(said("name").empty() ? "node" : "name") +
            (began == 0 ? "" : " (for " + since(began, status.at("time_us")) + ")") + ": " +
            said("cause") + "\n          " + said("advice") + "\n";
  }
  const std::int64_t more =
      status.at("problems_total").get<std::int64_t>() - std::ssize(status.at("problems"));
  if (more > 0) text += "\nThis list leaves out " + count_of(more, "less urgent problem") + ".\n";
  text += events_text(status) + backlog_text(status);
  if (const json room = status.value("storage", json::object());
      room.value("days_left", json()) > 0)
    text += std::string("\nAt the present rate, ") +
            (room.at("limit") == "disk" ? "the disk" : "max_bytes") + " has room for " +
            count_of(room.at("days_left").get<std::int64_t>(), "more day") + ".\n";
  DUNLIN_ASSIGN(const std::vector<StatusRow> nodes, nodes_in_status(status));
  for (const StatusRow& each : nodes) {
    if (status.at("self") == each.node)
      text += "\nThe " + query::printable(each.role) + " \"" + query::printable(each.name) +
              "\" answered.\n";
  }
  if (const json group = status.value("group", json::object()); group.value("port", 0) != 0)
    text += "It has links with " + count_of(group.at("links").get<std::int64_t>(), "peer") +
            ", and accepts more on port " + group.at("port").dump() + ".\n";
  std::fputs(text.c_str(), stdout);
  return kOk;
}

// Returns the rest of the node's capability that begins with `prefix`.
std::optional<std::string> capability_of(const json& node, std::string_view prefix) {
  for (const json& each : node.at("capabilities")) {
    if (const std::string text = each; text.starts_with(prefix)) return text.substr(prefix.size());
  }
  return std::nullopt;
}

std::string version_of(const json& node) {
  return capability_of(node, "micro") == "" ? "micro" : capability_of(node, "dunlin/").value_or("");
}

// Returns a number of the node's link, in megabytes.
SqlValue link_megabytes(const json& node, const char* key) {
  const json link = node.value("link", json());
  const json bytes = link.is_object() ? link.value(key, json()) : json();
  return bytes.is_number() ? SqlValue(std::round(bytes.get<double>() / 1e4) / 100) : SqlValue();
}

SqlValue state_of(const json& node) {
  if (node.at("revoked") == true) return "revoked";
  const bool said = capability_of(node, replication::kStopping).has_value();
  return said && node.at("state") == "down" ? SqlValue("stopped") : value_from(node.at("state"));
}

SqlResult node_rows(const json& report) {
  SqlResult table{{"name", "role", "cell", "state", "last_seen", "missing", "used_mb",
                   "forecast_mb", "budget_mb", "version", "addresses", "node"},
                  {}};
  for (const json& node : report.at("nodes")) {
    if (node.at("role") == "authority") continue;
    const auto at = [&](const char* key) { return value_from(node.at(key)); };
    const UtcMicros seen = node.at("last_seen_us");
    table.rows.push_back(
        {at("name"), at("role"), at("cell"), state_of(node),
         seen == 0 ? "" : since(seen, utc_now()) + " ago",
         // Nobody knows how many entries an absent node has.
         node.at("lag_entries") == 0 && node.at("staleness_seconds") >= 1 ? SqlValue("unknown")
                                                                          : at("lag_entries"),
         link_megabytes(node, "used_bytes"), link_megabytes(node, "forecast_bytes"),
         link_megabytes(node, "budget_bytes"), version_of(node),
         capability_of(node, fleet::kAddressesCapability).value_or(""), at("node")});
  }
  std::ranges::sort(table.rows);
  return table;
}

void keep_nodes(const std::string& word, json::array_t& nodes) {
  std::erase_if(nodes, [&](const json& node) {
    return state_of(node) != SqlValue(word) &&
           std::ranges::none_of(std::array{"name", "node", "cell", "role", "state"},
                                [&](const char* key) { return node.at(key) == word; });
  });
}

SqlResult lag_rows(const json& report) {
  SqlResult table{{"cell", "nodes", "most_missing", "lag", "staleness"}, {}};
  for (const json& cell : report.at("cells")) {
    const auto at = [&](const char* key) { return value_from(cell.at(key)); };
    table.rows.push_back({at("cell"), at("nodes"), at("lag_entries_max"),
                          age_text(cell.at("lag_seconds_max")),
                          age_text(cell.at("staleness_seconds_max"))});
  }
  return table;
}

SqlResult gap_rows(const json& report) {
  SqlResult table{{"device", "first", "last", "age", "track", "epoch", "node"}, {}};
  for (const json& gap : report.at("gaps")) {
    const auto at = [&](const char* key) { return value_from(gap.at(key)); };
    table.rows.push_back({gap.value("name", ""), at("first"), at("last"),
                          age_text(gap.at("age_seconds")), gap.at("track").dump(), at("epoch"),
                          at("node")});
  }
  return table;
}

Result<void> print_gone(const json& report, const std::string& format) {
  if (report.contains("gone_error"))
    return {Errc::io, "cannot list the readings that are gone: " + report.value("gone_error", "")};
  if (!report.contains("gone")) return {};
  if (format != "text") {
    std::fputs("Some readings are gone. The formats text and json list them.\n", stderr);
    return {};
  }
  SqlResult table{{"stream", "device", "from", "to", "readings", "reason", "left"}, {}};
  for (const json& gap : report.at("gone")) {
    const auto at = [&](const char* key) { return value_from(gap.at(key)); };
    const auto time = [&](const char* key) {
      return gap.at(key).is_null() ? "unknown" : utc_second_text(gap.at(key));
    };
    table.rows.push_back({gap.at("stream") == "" ? "*" : at("stream"),
                          at(gap.at("name") == "" ? "node" : "name"), time("first_us"),
                          time("last_us"), at("readings"), at("reason"),
                          gap.at("rolled_up") == true ? "rollups" : "nothing"});
  }
  std::puts(report.contains("gone_truncated") ? "\nThese readings are gone, among others:"
                                              : "\nThese readings are gone:");
  return daemon::print_result(table, format);
}

}  // namespace

void add_status_commands(CLI::App& app, Command& chosen) {
  NodeCommand(app, chosen, "status", "Show how the fleet is doing, and what needs attention",
              print_status)
      .with_json();
  const auto add = [&](CLI::App& parent, const char* verb, const char* name, const char* help,
                       SqlResult (*rows_of)(const json&), const char* if_empty) {
    const auto run = [=](const NodeArguments& args) -> Result<int> {
      DUNLIN_ASSIGN(json report, report_of(args, name));
      if (args.text) keep_nodes(*args.text, report.at("nodes").get_ref<json::array_t&>());
      if (args.format == "json") {
        daemon::print_line(report.dump());
        return kOk;
      }
      const SqlResult table = rows_of(report);
      if (table.rows.empty() && args.format == "text") {
        if (!report.contains("lost") && !report.contains("dropped")) std::puts(if_empty);
      } else {
        DUNLIN_TRY(daemon::print_result(table, args.format));
      }
      for (const json& each : report.value("reduced", json::array())) {
        std::fprintf(
            args.format == "text" ? stdout : stderr, "%s has reduced %s to summaries.\n",
            query::printable(each.at("name")).c_str(),
            count_of(each.at("readings").get<std::uint64_t>(), "withheld reading").c_str());
      }
      for (const json& each : report.value("dropped", json::array())) {
        std::fprintf(args.format == "text" ? stdout : stderr,
                     "%s has dropped %s that had not arrived here.\n",
                     query::printable(each.at("name")).c_str(),
                     count_of(each.at("readings").get<std::uint64_t>(), "reading").c_str());
      }
      for (const json& each : report.value("lost", json::array())) {
        std::fprintf(
            args.format == "text" ? stdout : stderr,
            "Readings of %s are lost: no node has %s any more.\n",
            query::printable(each.at("name")).c_str(),
            count_of(each.at("entries").get<std::uint64_t>(), "log entry", "log entries").c_str());
      }
      DUNLIN_TRY(print_gone(report, args.format));
      return kOk;
    };
    return NodeCommand(parent, chosen, verb, help, run).with_format();
  };
  add(noun(app, "device"), "list", "nodes",
      "List the devices and gateways that have reported. `dunlin fleet show` lists all members. "
      "`missing` counts the log entries of a node that have not "
      "arrived yet. The megabytes are those of its link in this month",
      node_rows, "No node matches.")
      .with_text("which", "List only the nodes with this name, cell, role or state");
  add(noun(app, "fleet"), "lag", "lag",
      "Show how far each cell is behind. A row gives the most log entries that are missing of one "
      "node, and the longest wait for one",
      lag_rows, "No other node has reported yet.");
  add(noun(app, "fleet"), "gaps", "gaps",
      "List the log entries that have not arrived yet, and the readings that are gone. The node "
      "fetches the entries by itself",
      gap_rows, "No entries are missing.");
}

}  // namespace dunlin::cli
