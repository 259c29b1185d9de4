// The commands `snapshot`, `node export` and `node import` (docs/guides/operate.md).
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <map>

#include "cli/commands/node_command.h"
#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/text/text.h"
#include "common/core/codec/log_state_codec.h"
#include "common/http/message.h"
#include "common/node/local_socket.h"
#include "common/security/bundle.h"
#include "common/storage/file_version.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/repair/backup.h"
#include "common/storage/row_values.h"
#include "common/storage/sandbox/sandbox.h"
#include "gateway/server/setup/backup.h"

namespace dunlin::cli {

namespace {

namespace fs = std::filesystem;

// ---- snapshots ----

Result<int> save_snapshot(const NodeArguments& args) {
  // A gateway has only one kind of backup.
  if (server::is_of_gateway(args.node.data_dir)) {
    DUNLIN_TRY(
        server::back_up(server::Installation::of(args.node.data_dir, args.node.config), args.file));
    return kOk;
  }
  DUNLIN_TRY(
      server::check_room_for_backup(args.node.config, args.node.data_dir, args.file, Role::agent));
  DUNLIN_TRY(storage::save_snapshot(args.node.data_dir, args.file));
  std::printf("Saved a snapshot in %s, and verified it. It contains the node's secret key.\n",
              args.file.c_str());
  return kOk;
}

bool counts_link(const std::string& snapshot) {
  auto db = storage::Connection::open(log_file_in(snapshot), SQLITE_OPEN_READONLY);
  if (!db.ok()) return false;
  const auto rows = db->query_integer("SELECT count(*) FROM meta WHERE key = 'link'");
  return rows.ok() && *rows > 0;
}

Result<int> restore_snapshot(const NodeArguments& args) {
  const bool of_gateway = ::access(log_file_in(args.file + "/gateway").c_str(), F_OK) == 0;
  const std::string data = of_gateway ? args.file + "/gateway" : args.file;
  DUNLIN_TRY(server::restore_data(data, args.node.data_dir, args.node.config));
  if (counts_link(data))
    std::puts(
        "The count of the link's bytes goes back to the snapshot. If this agent has a budget, "
        "lower it for this month by the bytes used since.");
  std::fputs(storage::restore_warning(data).c_str(), stdout);
  if (of_gateway) std::puts("`dunlin server restore` also restores configuration and authority.");
  std::printf("Restored %s. You can start the program now.\n", args.node.data_dir.c_str());
  return kOk;
}

// ---- segments (docs/reference/log_format.md, "Exported segments") ----

using storage::kSegmentsFormat;

Result<std::size_t> write_segments(const std::string& data_dir, const std::string& path) {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(log_file_in(data_dir)));
  DUNLIN_ASSIGN(const auto membership, security::load_membership(data_dir));
  DUNLIN_ASSIGN(auto out,
                storage::Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  DUNLIN_TRY(
      out.execute("PRAGMA journal_mode = OFF; BEGIN;"
                  " CREATE TABLE segments(id INTEGER PRIMARY KEY, body BLOB, certificate BLOB)"));
  DUNLIN_TRY(storage::write_version(out, kSegmentsFormat, kSegmentsFormat.newest));
  DUNLIN_ASSIGN(auto insert, out.prepare("INSERT INTO segments(body, certificate) VALUES(?1, ?2)"));
  // Export the logs with keys and stream definitions (track 0) first, because the importing gateway
  // needs them to read the other logs. Export the authority's log of revocations last, because the
  // gateway refuses the certificates of revoked nodes once it has read that log.
  DUNLIN_ASSIGN(auto logs,
                db.prepare("SELECT l.id, iif(l.node = ?1, ?2, n.certificate) FROM logs l "
                           "LEFT JOIN nodes n ON n.node = lower(hex(l.node))"
                           " ORDER BY l.node IS ?3, l.track <> 0"));
  const NodeId self = membership ? membership->certificate.node() : NodeId{};
  const NodeId authority = membership ? membership->authority.node() : NodeId{};
  const Bytes own = membership ? membership->certificate.der() : Bytes();
  logs.bind(1, ByteView(self.bytes)).bind(2, ByteView(own)).bind(3, ByteView(authority.bytes));
  DUNLIN_ASSIGN(auto segments,
                db.prepare("SELECT body FROM segments WHERE log = ?1 ORDER BY first"));
  std::size_t count = 0;
  while (true) {
    DUNLIN_ASSIGN(const bool more_logs, logs.step());
    if (!more_logs) break;
    segments.bind(1, logs.integer(0));
    for (ByteView certificate = logs.blob(1);; certificate = {}, ++count) {
      DUNLIN_ASSIGN(const bool more, segments.step());
      if (!more) break;
      DUNLIN_TRY(insert.bind(1, segments.blob(0)).bind(2, certificate).run());
    }
  }
  DUNLIN_TRY(out.execute("COMMIT"));
  return count;
}

// Returns the number of entries that only a gateway's history has.
Result<std::uint64_t> count_truncated(const std::string& data_dir) {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(log_file_in(data_dir)));
  DUNLIN_ASSIGN(const bool is_gateway, storage::has_history(db));
  std::uint64_t count = 0;
  if (!is_gateway) return count;
  DUNLIN_ASSIGN(auto logs, db.prepare("SELECT node, epoch, track, state, id FROM logs"));
  DUNLIN_FOR_EACH_ROW(logs) {
    DUNLIN_ASSIGN(const LogId log, storage::read_log_id(logs, 0));
    DUNLIN_ASSIGN(const LogState state, decode_log_state(log, logs.blob(3)));
    DUNLIN_ASSIGN(storage::Coverage covered, storage::History(db).coverage(logs.integer(4)));
    covered.entries.erase(state.held());
    count += covered.entries.count();
  }
  return count;
}

Result<int> export_segments(const NodeArguments& args) {
  if (::access(args.file.c_str(), F_OK) == 0)
    return {Errc::exists, args.file + " exists; delete it, or name another file"};
  const std::string unfinished = args.file + ".unfinished";
  ::unlink(unfinished.c_str());
  const Result<std::size_t> count = write_segments(args.node.data_dir, unfinished);
  if (!count.ok()) {
    ::unlink(unfinished.c_str());
    return count.error();
  }
  DUNLIN_TRY(storage::put_in_place(unfinished, args.file));
  std::printf("%s exported\n", count_of(*count, "segment").c_str());
  DUNLIN_ASSIGN(const std::uint64_t truncated, count_truncated(args.node.data_dir));
  if (truncated > 0) {
    std::fprintf(stderr,
                 "The file lacks %s, which this gateway no longer has with signatures. "
                 "`dunlin server backup` saves all readings.\n",
                 count_of(truncated, "older entry", "older entries").c_str());
  }
  return kOk;
}

Result<storage::Connection> open_export(const std::string& path) {
  if (std::error_code ignored; !fs::is_regular_file(path, ignored))
    return {Errc::not_found, path + " is not a file"};
  DUNLIN_ASSIGN(auto file, storage::Connection::open(path, SQLITE_OPEN_READONLY));
  // The schema of the file is foreign SQL.
  DUNLIN_ASSIGN(storage::Connection db,
                storage::Sandbox::enter(std::move(file), {.value_bytes_max = 128 << 10}));
  sqlite3_db_config(db.raw(), SQLITE_DBCONFIG_ENABLE_VIEW, 0, nullptr);
  const Result<std::int64_t> id = db.query_integer("PRAGMA application_id");
  if (!id.ok() || *id != kSegmentsFormat.application_id)
    return {Errc::malformed, path + " is damaged, or `dunlin node export` did not make it"};
  DUNLIN_TRY(storage::read_version(db, path, kSegmentsFormat));
  return db;
}

// Uploads segments from an exported file to the gateway, and tallies the results.
struct SegmentImport {
  const NodeClient& gateway;
  std::size_t stored = 0, known = 0;
  // Why the gateway refused each segment, by the segment's id.
  std::map<std::int64_t, std::string, std::greater<>> refused = {};

  Result<void> send(storage::Statement& rows) {
    while (true) {
      DUNLIN_ASSIGN(const bool more, rows.step());
      if (!more) return {};
      const Result<nlohmann::json> answer =
          gateway.ask("/v1/segments",
                      {{"segment", to_hex(rows.blob(1))}, {"certificate", to_hex(rows.blob(2))}});
      if (answer.ok()) {
        ++(answer->at("stored") == true ? stored : known);
      } else if (answer.error().reason == http::kNoRoute) {
        return {Errc::invalid_argument, "only a gateway can import segments"};
      } else if (answer.error().reason != node::kSegmentRefused) {
        return answer.error();
      } else {
        refused[rows.integer(0)] = answer.error().context;
      }
    }
  }
};

Result<int> import_segments(const NodeArguments& args) {
  DUNLIN_ASSIGN(storage::Connection db, open_export(args.file));
  DUNLIN_ASSIGN(auto all, db.prepare("SELECT id, body, certificate FROM segments ORDER BY id"));
  DUNLIN_ASSIGN(auto one, db.prepare("SELECT id, body, certificate FROM segments WHERE id = ?1"));
  DUNLIN_ASSIGN(const auto gateway, open_node(args.node));
  SegmentImport job{*gateway};
  DUNLIN_TRY(job.send(all));
  // The gateway accepts a revoked node's segments only newest first, but the file has them oldest
  // first. Resend the refused segments until a round stores nothing new.
  for (std::size_t before = 0; std::exchange(before, job.stored) < job.stored;) {
    for (const auto& each : std::exchange(job.refused, {}))
      DUNLIN_TRY(job.send(one.bind(1, each.first)));
  }
  int lines = 10;
  for (auto it = job.refused.rbegin(); it != job.refused.rend() && lines-- > 0; ++it)
    std::fprintf(stderr, "segment %lld: %s\n", static_cast<long long>(it->first),
                 it->second.c_str());
  std::printf("%s stored, %zu known before, %zu refused\n", count_of(job.stored, "segment").c_str(),
              job.known, job.refused.size());
  return job.refused.empty() ? kOk : kFailure;
}

}  // namespace

void add_backup_commands(CLI::App& app, Command& chosen) {
  CLI::App& snapshot = noun(app, "snapshot");
  NodeCommand(snapshot, chosen, "save",
              "Copy the key and the data of an agent, which may be running", save_snapshot,
              Needs::files)
      .with("folder", &NodeArguments::file, "New folder for the snapshot");
  NodeCommand(snapshot, chosen, "restore", "Fill an empty data directory from a snapshot",
              restore_snapshot, Needs::files)
      .with("folder", &NodeArguments::file, "Folder of the snapshot");
  CLI::App& node = noun(app, "node");
  NodeCommand(node, chosen, "export",
              "Write the logs of a node into a file. Carry it to a gateway if there is no network",
              export_segments, Needs::files)
      .with("file", &NodeArguments::file, "New file");
  NodeCommand(node, chosen, "import", "Let the running gateway verify and store the logs of a file",
              import_segments, Needs::files)
      .with("file", &NodeArguments::file, "File that `dunlin node export` wrote");
}

}  // namespace dunlin::cli
