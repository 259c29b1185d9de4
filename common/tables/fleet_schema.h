#pragma once

#include <string_view>

// The built-in tables that hold the management of a fleet (management.md, "The plan"). This header
// has only constants, because every node with tables creates them. fleet_tables.h reads and writes
// the rows.

namespace dunlin::tables {

struct FleetTable {
  std::string_view name;
  // Never change a definition: its hash identifies the table and its columns in the logs.
  std::string_view definition;
  // Devices must not read the settings, rules, commands or alerts of others, so they get no rows.
  bool reaches_devices = false;
  bool replaces_rows = false;  // each write replaces a whole row
  // Only administrators change the rows with SQL. They alone replace or rename devices and give
  // addresses to inputs, and the timeline trusts the rows of corrections.
  bool administered = false;
};

inline constexpr FleetTable kFleetTables[] = {
    {.name = "fleet_settings",
     .definition =
         "CREATE TABLE fleet_settings(scope TEXT, key TEXT, value TEXT, requested_by TEXT,"
         " time INTEGER, PRIMARY KEY(scope, key)) WRITERS operator",
     .administered = true},
    {.name = "fleet_rules",
     .definition =
         "CREATE TABLE fleet_rules(name TEXT PRIMARY KEY, condition TEXT, scope TEXT DEFAULT"
         " 'fleet', notify TEXT, switch TEXT, requested_by TEXT, time INTEGER) WRITERS operator",
     .replaces_rows = true},
    {.name = "fleet_alerts",
     .definition =
         "CREATE TABLE fleet_alerts(rule TEXT, node TEXT, channel TEXT, state TEXT, condition TEXT,"
         " evaluator TEXT, episode INTEGER, count INTEGER, began INTEGER, ended INTEGER, value "
         "TEXT,"
         " gateway TEXT, time INTEGER, PRIMARY KEY(rule, node, channel))"
         " WRITERS operator MERGE versions",
     .replaces_rows = true},  // so the later write wins, whatever its version
    {.name = "fleet_silences",
     .definition = "CREATE TABLE fleet_silences(rule TEXT, device TEXT, tags TEXT, kind TEXT,"
                   " expires INTEGER, reason TEXT, requested_by TEXT, time INTEGER,"
                   " PRIMARY KEY(rule, device, tags, kind)) WRITERS operator",
     .replaces_rows = true},
    {.name = "fleet_replacements",
     .definition = "CREATE TABLE fleet_replacements(old_node TEXT PRIMARY KEY, new_node TEXT,"
                   " name TEXT, requested_by TEXT, time INTEGER) WRITERS operator",
     .reaches_devices = true,
     .administered = true},
    {.name = "fleet_names",
     .definition = "CREATE TABLE fleet_names(node TEXT, time INTEGER, name TEXT,"
                   " requested_by TEXT, PRIMARY KEY(node, time)) WRITERS operator",
     .reaches_devices = true,
     .administered = true},
    {.name = "fleet_corrections",
     .definition = "CREATE TABLE fleet_corrections(id TEXT PRIMARY KEY, time INTEGER, action TEXT,"
                   " streams TEXT, details TEXT, reason TEXT, readings INTEGER, requested_by TEXT)"
                   " WRITERS operator",
     .reaches_devices = true,
     .administered = true},
    {.name = "fleet_retention",
     .definition = "CREATE TABLE fleet_retention(streams TEXT, db TEXT, raw INTEGER,"
                   " hourly INTEGER, strict INTEGER, policy TEXT, default_since INTEGER,"
                   " renames_until INTEGER, requested_by TEXT, time INTEGER,"
                   " PRIMARY KEY(streams, db)) WRITERS operator",
     .replaces_rows = true},
    {.name = "fleet_labels",
     .definition = "CREATE TABLE fleet_labels(node TEXT, label TEXT, attached INTEGER,"
                   " requested_by TEXT, time INTEGER, PRIMARY KEY(node, label)) WRITERS operator",
     .replaces_rows = true},
    {.name = "fleet_metadata",
     .definition = "CREATE TABLE fleet_metadata(stream TEXT, device TEXT, tags TEXT, field TEXT,"
                   " label TEXT, unit TEXT, kind TEXT, states TEXT, position INTEGER,"
                   " requested_by TEXT, time INTEGER, PRIMARY KEY(stream, device, tags, field))"
                   " WRITERS operator",
     .replaces_rows = true},
    {"fleet_dashboards",
     "CREATE TABLE fleet_dashboards(id TEXT PRIMARY KEY, dashboard TEXT, position INTEGER,"
     " kind TEXT, title TEXT, query TEXT, wide INTEGER, requested_by TEXT, time INTEGER)"
     " WRITERS gateways"},
    {"fleet_commands",
     "CREATE TABLE fleet_commands(id TEXT, scope TEXT, name TEXT, argument TEXT, expires INTEGER,"
     " requested_by TEXT, time INTEGER, PRIMARY KEY(id, scope)) WRITERS operator"},
    {"fleet_rollouts",
     "CREATE TABLE fleet_rollouts(id TEXT PRIMARY KEY, scope TEXT, class TEXT, version TEXT,"
     " manifest TEXT, first_percent REAL, failures_percent REAL, healthy_for INTEGER,"
     " rollback_after INTEGER, stopped TEXT, requested_by TEXT, time INTEGER) WRITERS operator"}};

// The node that takes a write fills this column with the user's name, whatever the statement says.
inline constexpr std::string_view kRequestedByColumn = "requested_by";

}  // namespace dunlin::tables
