#pragma once

#include <string_view>

#include "common/base/problems/problem.h"

namespace dunlin {

// One row of the table of problems. Causes with the same remedy share a row.
struct ProblemKind {
  std::string_view code;
  Problem::Severity severity;
  std::string_view advice;             // api::problems_of() fills in NODE_ID
  std::string_view micro_advice = {};  // replaces `advice` for a microcontroller
};

namespace problem_table {

using enum Problem::Severity;

inline constexpr char kRenewMicro[] =
    "Run `dunlin device renew NAME.credentials`, and write the new file to the device.";

// After a change, run `dunlin __reference problems > docs/reference/problems.md`. Each command in
// the advice needs a line in tests/system/advice/tests.txt.
inline constexpr ProblemKind kRows[] = {
    {"store_not_writable", critical,
     "Make room, lower `min_free_bytes` in [storage], or replace the disk. A gateway makes room "
     "after `dunlin retention set`, or after `dunlin reading delete` and `dunlin correction "
     "purge`."},
    {"database_needs_repair", critical,
     "Restart Dunlin, which repairs it. The disk needs room for a second log.db."},
    {"tables_behind", critical,
     "Check the disk. If it is sound, stop Dunlin and delete tables.db. Dunlin rebuilds that "
     "file."},
    {"broker_not_connected", critical,
     "Check that the broker runs, and that it admits this device. Devices keep their readings "
     "while "
     "they have room."},
    {"consensus_halted", critical,
     "Start all gateways, and then run `dunlin sql \"CONSENSUS RECOVER\"` on one."},
    {"rule_firing", critical,
     "Look at what the device measures. `dunlin rule list` shows all rules."},
    {"revocation_incomplete", critical, "Start another gateway, or run `dunlin fleet publish`."},
    {"cloned", critical,
     "Stop one of the machines, delete its data directory, and add it as a new device. The problem "
     "ends an hour later.",
     "Give each board its own credentials with `dunlin device add NAME --micro`. Then run `dunlin "
     "device revoke NODE_ID`."},
    {"turned_away", critical, "Give the device a data directory that survives a restart.",
     "Keep the firmware from erasing the flash of the log."},
    {"certificate_expired", critical,
     "If the device is still yours, run `dunlin device readmit NODE_ID` on the server. Without a "
     "server, run `dunlin device renew BUNDLE`, and restart Dunlin with that bundle.",
     kRenewMicro},

    // Devices and their links.
    {"offline", warning,
     "Check its power and its network. When it returns, it sends its stored readings, and the "
     "events say why it was away."},
    {"crashing", warning,
     "`dunlin device log DEVICE` shows what Dunlin did before. The problem ends after a day "
     "without a crash, or when you restart Dunlin."},
    {"behind", warning,
     "A slow link catches up by itself. Otherwise check the broker, and the device's quota.",
     "Keep the device connected until it has caught up. A gap that remains closes only from "
     "another gateway or a newer backup. See `dunlin fleet gaps`."},
    {"no_gateway", warning,
     "Start a gateway for this fleet and cell. Devices that should need none can be peers in a "
     "group instead."},
    {"peer_unreachable", warning,
     "Check that the peer runs with the same key, and that its firewall admits that TCP port."},
    {"not_acknowledged", warning,
     "Check that a gateway serves this cell and that this device is not revoked. Then check the "
     "rights and size limits of the broker.",
     "Start such a gateway. Or run `dunlin device renew NAME.credentials`, and write the new file "
     "to the device."},
    {"budget_low", warning,
     "Raise `budget` in [link], or add to this month with `dunlin command run DEVICE allow SIZE`."},
    {"clock_skew", warning, "Check that both machines reach a time server.",
     "Check the firmware's `clock_ms` and `woke`, also across deep sleep, and any time that it "
     "sets."},
    {"version_mismatch", warning,
     "Run the same version of Dunlin on both devices. The guide \"Install\" describes upgrades."},
    {"input_failing", warning,
     "Press Test on the tab Sensors of the device in the console. It shows what the source sends, "
     "or the error."},
    {"bad_configuration", warning,
     "Correct the device's configuration, and reload it. `dunlin doctor` checks it."},
    {"reported", warning, "Run `dunlin doctor` on the device.",
     "Its firmware gets the details from the calls of the library."},

    // Membership and access.
    {"certificate_expiring", warning, "Run `dunlin node renew` on the device.", kRenewMicro},
    {"renewal_failed", warning,
     "Check that the device reaches the server's HTTPS port. The device keeps asking."},
    {"authority_failing", warning,
     "Check that the authority and the broker run, and read their logs."},
    {"server_unusable", warning,
     "Open its ports in the firewall, or run `dunlin server --host NAME` there."},
    {"device_refused", warning,
     "The console's page Devices lists the refused devices with the reasons."},
    {"device_copied", warning,
     "Run `dunlin device approve` on the server, or give the device a new join code or bundle."},
    {"former_key", warning,
     "Wait for entries that may still arrive. If the device cannot send them, run `dunlin reading "
     "export` on the device and `dunlin reading import` on the gateway, and repeat the changes of "
     "tables."},
    {"name_shared", warning, "Give one of the devices another `name` in [node], and restart it."},
    {"writes_refused", warning,
     "If the client is yours, give it a token from `dunlin token add NAME --write` as its "
     "password. If you cannot change the client, add --ask-password or --from ADDRESS."},
    {"reads_refused", warning,
     "If the program is yours, give it a token from `dunlin token add NAME --read` as its "
     "password."},
    {"tables_not_granted", warning,
     "If the device may read the tables and the corrections of all customers, run `dunlin table "
     "grant NODE_ID`. Otherwise remove [tables] from its configuration."},
    {"password_guessing", warning,
     "If that is a stranger, block the address, and replace short passwords."},
    {"share_exceeded", warning, "Make the client send less, or revoke its credential."},
    {"quarantine", warning,
     "Look at the senders and reasons, then release or discard each segment."},

    // Management.
    {"settings_refused", warning,
     "Run `dunlin setting diff` to see the settings, and correct or remove the wrong one."},
    {"not_managed", warning,
     "Run `dunlin setting diff` to see what waits. The device's cell needs a gateway with the "
     "right to manage."},
    {"class_not_certified", warning,
     "If the class is right, run `dunlin device renew FILE --class NAME` on the device's bundle or "
     "node.crt, and restart the device with that file."},
    {"changes_lost", warning,
     "Repeat the changes with `dunlin setting`, `dunlin rule` or `dunlin label`."},
    {"update_failed", warning, "Remove the cause, and run `dunlin rollout start` again."},
    {"rule_problem", warning,
     "An alarm may be missed. `dunlin rule list` and the console's page Alerts show the rules and "
     "channels."},

    // Storage.
    {"disk_low", warning,
     "Make room on the disk. A gateway keeps less after `dunlin retention set`, or with "
     "`max_bytes` in [storage]."},
    {"max_bytes_near", warning,
     "Raise `max_bytes`, or keep less with `dunlin retention set`. `dunlin stream list` has the "
     "sizes."},
    {"over_quota", warning, "Raise that quota, or revoke the writer if its data is junk."},
    {"storage_failed", warning,
     "Check the disk. If it has room, restart Dunlin, which checks its files.",
     "Check the flash, its driver and the power supply, or replace the board."},
    {"database_damaged", warning,
     "Check or replace the disk. `dunlin fleet gaps` lists what is missing, and an older backup "
     "may still have it."},
    {"file_damaged", warning, "Restore the file from a backup, or delete it. Then restart Dunlin."},
    {"backup_failed", warning,
     "Check that the folder of [backup] has room, and that only root may change it. The gateway "
     "tries again each hour."},
    {"gateway_missing", warning,
     "Check the broker and the other gateways, and revoke gateways that are gone."},
    {"retention_renamed", warning, "Confirm or change the policy with `dunlin retention set`."},

    // Data.
    {"lines_refused", warning,
     "Check what the client sends. The other lines of its requests are stored."},
    {"readings_refused", warning,
     "Press Test on the tab Sensors of the device in the console, and compare the messages with "
     "the settings."},
    {"too_many_series", warning,
     "If that tag does not name a sensor, store it as a field, or leave it out."},
    {"readings_repeated", warning, "Find the copies, and delete them by their epoch."},
    {"correction_broken", warning,
     "Undo it under Events or with `dunlin correction undo`, and make one that fits."},
    {"table_problem", warning, "Check the definitions with `dunlin table schema`."},
    {"consensus_unavailable", warning,
     "Check that most servers of etcd run, and the url in [consensus]."},
    {"sink_down", warning,
     "Check the sink's output and its settings. The readings wait as long as the disk has room."},
    {"sink_problem", warning, "Run `dunlin sink check` to see which devices this concerns."},

    // These are never more than notices.
    {"lost", notice, "Raise `max_bytes` in [storage] to keep readings longer.",
     "Give its log more flash, so that it can stay offline longer. A new key or an old image of "
     "the flash also drops the readings that wait."},
    {"readings_cut", notice, "Raise `max_bytes` in [storage] to keep readings longer."},
    {"forked", notice,
     "Check its data from around the restore. If nobody restored or copied its database, revoke "
     "the device."},
    {"points_split", notice, "Write all fields of such a point again in one line."},
    {"times_uncertain", notice,
     "Let the sensors send their time in UTC, and set `time` in the [[input]]."},
    {"clock_unconfirmed", notice,
     "Let the machine reach a time server, set its clock, or fit a clock battery. If its clock is "
     "always right, start it with the environment variable DUNLIN_TRUST_CLOCK=1."},
    {"no_peers", notice,
     "Start another peer with the same key. On one network, firewalls must admit TCP and UDP on "
     "port 7382. Name a peer of another network with `--peer`, or `peers` in [group]."},
    {"sensor_silent", notice,
     "If that is unusual, check the sensor, and press Test on the tab Sensors of the device."},
    {"no_effect", notice, "Compare the names with those of `dunlin stream list`."},
    {"tables_merged", notice,
     "Check the rows that this concerns, and the tables conflicts and orphans."},
    {"sink_not_corrected", notice,
     "Ask the gateway for these readings, or correct the output by hand."},
    {"sink_lost", notice,
     "`dunlin sink check` names the devices, and `dunlin fleet gaps` the cause. If the readings "
     "are back, run `dunlin sink replay --from TIME --again`."},
    {"servers_unknown", notice,
     "Keep the former addresses working until `dunlin server list` shows that all devices know "
     "the new ones."},
    {"history_copying", notice, "Keep the other gateways running until the copy has finished."},
    {"sending_summaries", notice, "`dunlin reading fetch` gets the raw readings of a time range."},
    {"rollout_paused", notice, "No further device updates until you resume the rollout."},
};

// Returns the row with this code, or null.
constexpr const ProblemKind* find(std::string_view code) {
  for (const ProblemKind& row : kRows) {
    if (row.code == code) return &row;
  }
  return nullptr;
}

}  // namespace problem_table

// Names a row of the table. A literal that the table lacks does not compile.
struct ProblemCode {
  consteval ProblemCode(const char* code) : kind(*problem_table::find(code)) {}
  ProblemCode(const ProblemKind& row) : kind(row) {}
  ProblemKind kind;
};

struct ProblemDetails {
  UtcMicros since = 0;              // as in Problem
  std::optional<NodeId> node = {};  // as in Problem
  std::string advice = {};          // replaces the table's, where this cause needs exact steps
  std::string subject = {};         // as in Problem
};

// Makes a problem with the severity and the advice of its code. `cause` has whole sentences.
Problem make_problem(ProblemCode code, std::string cause, ProblemDetails details = {});
// Turns a problem into a notice, unless somebody should act on it now.
Problem notice_unless(bool needs_action, Problem problem);
// Makes a notice with any code.
Problem make_notice(ProblemCode code, std::string cause, ProblemDetails details = {});

}  // namespace dunlin
