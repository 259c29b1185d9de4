// The output that feeds ClickHouse (docs/reference/sinks.md).
#include <algorithm>
#include <fstream>

#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "common/query/output/format_table.h"
#include "gateway/remote_server.h"
#include "gateway/sinks/clickhouse/cursors.h"
#include "gateway/sinks/clickhouse/readings.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway {

namespace clickhouse {
namespace {

// The pause before the sink retries a server that has failed doubles within these bounds.
constexpr std::uint32_t kProbeSecondsMin = 2, kProbeSecondsMax = 120;
// Each shard keeps this many heartbeats of a gateway. With only one, the sink would miss a restore
// between the read of a heartbeat and the write of the next.
constexpr std::uint32_t kBeatsKept = 2;
constexpr char kLayoutLine[] = "shards: ";

// Returns whether two values of Clock::started differ by more than their rounding.
bool is_other_start(std::uint32_t a, std::uint32_t b) {
  return std::max(a, b) - std::min(a, b) > 1;
}

// Gives the columns the types that they have in the tables of readings, because old versions join
// only equal types.
NativeBlock block_of_labels(const TableCopy& table) {
  NativeBlock block;
  block.rows = table.rows.size();
  for (std::size_t i = 0; i < table.columns.size(); ++i) {
    const bool is_id = table.columns[i].name == "node";
    NativeBlock::Column& column =
        block.add(table.columns[i].name, is_id ? "FixedString(32)" : "String");
    for (const SqlValues& row : table.rows) {
      const std::string text = query::plain_text(row[i]);
      if (is_id) {
        column.data += text;
      } else {
        column.add_text(text);
      }
    }
  }
  return block;
}

// Fails if a user's table or view has this name. `columns` has the definitions of ours.
Result<void> check_own_table(Client& server, const std::string& name,
                             const std::vector<std::string>& columns) {
  DUNLIN_ASSIGN(const std::vector<Row> rows,
                server.select("SELECT name, type FROM system.columns WHERE database = " +
                                  literal(server.database()) + " AND table = " + literal(name),
                              2));
  std::set<std::string> found;
  for (const Row& row : rows) found.insert(sql_name(row.cells[0]) + " " + row.cells[1]);
  if (found.empty() || found == std::set(columns.begin(), columns.end())) return {};
  return {Errc::invalid_argument,
          "the database has another table or view of this name; rename or drop it"};
}

NativeBlock block_of(const TableCopy& table) {
  NativeBlock block;
  block.rows = table.rows.size();
  for (std::size_t i = 0; i < table.columns.size(); ++i) {
    const TableCopy::Type type = table.columns[i].type;
    NativeBlock::Column& column = block.add(safe_column(identifier(table.columns[i].name)),
                                            type == TableCopy::Type::integer ? "Nullable(Int64)"
                                            : type == TableCopy::Type::real  ? "Nullable(Float64)"
                                                                             : "Nullable(String)");
    for (std::size_t row = 0; row < block.rows; ++row) {
      const SqlValue& value = table.rows[row][i];
      if (std::holds_alternative<std::monostate>(value)) continue;
      if (type == TableCopy::Type::integer) {
        column.at(row).add(std::get<std::int64_t>(value));
      } else if (type == TableCopy::Type::real) {
        column.at(row).add(std::get<double>(value));
      } else {
        const Bytes* const blob = std::get_if<Bytes>(&value);
        column.at(row).add_text(blob ? std::string(as_text(*blob)) : query::plain_text(value));
      }
    }
  }
  return block;
}

class ClickHouse final : public Output {
 public:
  ClickHouse(const Options& options, const OutputUser& user)
      : user_(user),
        cluster_(options.cluster),
        urls_(options.server.urls()),
        client_(options.server, options.database, user.stop),
        schema_(options, user.sink, user.stop),
        cursors_(client_, schema_.all(kCursors), options.settle) {}

  Result<Heartbeat> heartbeat(bool behind) override {
    const bool first = slots_.empty();
    if (first) DUNLIN_TRY(read_cluster());
    const std::uint32_t started = clock_.started;
    DUNLIN_ASSIGN(clock_, read_clock());
    Heartbeat heartbeat{.rewound = !first && is_other_start(clock_.started, started)};
    if (!schema_.skips_a_server()) {
      probed_ = clock_.now;
      probe_seconds_ = kProbeSecondsMin;
    } else if (clock_.now - probed_ >= probe_seconds_) {
      heartbeat.rewound |= schema_.server_returned();
      probed_ = clock_.now;
      probe_seconds_ = std::min(2 * probe_seconds_, kProbeSecondsMax);
    }
    if (first || heartbeat.rewound || clock_.now - surveyed_ >= cursors_.window()) {
      if (!first) DUNLIN_TRY(read_cluster());
      // Look before the repair, which skips a new replica while ZooKeeper lists the old one.
      DUNLIN_ASSIGN(const bool blank, check_topology());
      heartbeat.rewound |= blank && !first;
      surveyed_ = blank ? 0 : clock_.now;
    }
    heartbeat.problem = topology_problem_;
    if (first || heartbeat.rewound) DUNLIN_TRY(schema_.repair());
    DUNLIN_ASSIGN(const bool lost, read_writers(heartbeat));
    if (lost) DUNLIN_TRY(cursors_.distrust());
    heartbeat.rewound |= lost;
    if (heartbeat.rewound) readings_.forget_units();
    DUNLIN_TRY(write_writer(behind, lost || serial_ == 0 ? kBeatsKept : 1));
    const auto is_before = [&](const Writer& other) { return other.id < user_.writer; };
    if (clock_.now - settled_ >= cursors_.window() &&
        std::ranges::none_of(heartbeat.others, is_before)) {
      DUNLIN_TRY(cursors_.settle(clock_));
      settled_ = clock_.now;
    }
    return heartbeat;
  }

  Result<std::optional<Entries>> cursors(const std::vector<LogId>& logs) override {
    if (slots_.empty()) {
      DUNLIN_ASSIGN(clock_, read_clock());
    }
    DUNLIN_ASSIGN(Entries held, cursors_.read(logs, clock_));
    return {std::move(held)};
  }

  // A reading that two gateways deliver counts once, so this function never returns `exists`.
  Result<Refused> write(const Batch& batch) override {
    DUNLIN_ASSIGN(Refused refused, readings_.write(batch));
    // Read the clock again for the record in the cursors. If that record were dated before its
    // readings were inserted, it would become permanent before they are safely on disk.
    DUNLIN_ASSIGN(const Clock after, read_clock());
    if (is_other_start(after.started, clock_.started))
      return {Errc::not_connected, "a server of ClickHouse restarted during a write"};
    DUNLIN_TRY(cursors_.add(batch.entries, after));
    return refused;
  }

  Result<void> erase(const Entries& entries) override {
    if (entries.empty()) return {};
    DUNLIN_TRY(cursors_.erase(entries));
    DUNLIN_TRY(readings_.erase(entries));
    // Erase the cursors a second time. Another gateway may have sent the entries again meanwhile,
    // and we may just have deleted its rows.
    return cursors_.erase(entries);
  }

  // If this ends early, the cursors lack the entries, and the sink sends them as a backlog. The
  // rows of other streams stay, and merge with their copies.
  Result<Refused> replace(const Batch& batch, const std::set<std::string>& streams) override {
    DUNLIN_TRY(cursors_.erase(batch.entries));
    DUNLIN_TRY(readings_.erase(batch.entries, &streams));
    return write(batch);
  }

  Result<bool> remove(const Selection& selection, const FieldNames& only) override {
    return readings_.remove(selection, only);
  }

  Result<std::optional<TimeSpan>> find(const Selection& selection) override {
    return readings_.find(selection);
  }

  // Each shard has a copy of the text. The oldest counts, because its shard was restored.
  Result<std::optional<Notes>> followed() override {
    DUNLIN_ASSIGN(
        const std::vector<Row> rows,
        client_.select(
            "SELECT hex(feeder), hex(argMin(text, version)), count(), max(version) FROM"
            " (SELECT feeder, slot, max(serial) AS version, argMax(followed, serial) AS text"
            " FROM " +
                client_.table(schema_.all(kFollowed)) + " GROUP BY feeder, slot) GROUP BY feeder",
            4));
    Notes notes;
    for (const Row& row : rows) {
      DUNLIN_ASSIGN(const std::string feeder, row.unhex(0));
      DUNLIN_ASSIGN(const auto shards, row.number<std::size_t>(2));
      DUNLIN_ASSIGN(const auto serial, row.number<std::uint64_t>(3));
      if (feeder == user_.writer) followed_serial_ = std::max(followed_serial_, serial);
      if (shards < slots_.size()) continue;
      DUNLIN_ASSIGN(notes[feeder], row.unhex(1));
    }
    return std::optional(std::move(notes));
  }

  Result<bool> set_followed(const std::string& text) override {
    DUNLIN_ASSIGN(const bool changing, readings_.is_changing());
    if (changing) return false;
    NativeBlock block;
    auto &feeder = block.add("feeder", "String"), &slots = block.add("slot", "UInt32"),
         &serial = block.add("serial", "UInt64"), &texts = block.add("followed", "String");
    followed_serial_ = std::max(followed_serial_ + 1, std::uint64_t{clock_.now} << 16);
    for (const std::uint32_t slot : slots_) {
      feeder.add_text(user_.writer);
      slots.add(slot);
      serial.add(followed_serial_);
      texts.add_text(text);
    }
    block.rows = slots_.size();
    DUNLIN_TRY(client_.insert(schema_.all(kFollowed), block));
    return true;
  }

  // Each server gets a whole copy of the table, so that queries can join it with local readings.
  Result<void> write_table(const TableCopy& table) override {
    NativeBlock block = table.replicated ? block_of(table) : block_of_labels(table);
    std::vector<std::string> columns;
    for (const auto& column : block.columns)
      columns.push_back(sql_name(column.name) + " " + column.type);
    const std::string layout = " (" + joined(columns) + ") ENGINE = MergeTree ORDER BY tuple()";
    // A server that dies in a DROP or a RENAME may keep the folder of a table that it no longer
    // knows, and then refuses that name. So temporary tables always get new names.
    const std::string name = name_of_copy(table),
                      suffix = identifier(user_.writer) + "__" + std::to_string(utc_now()),
                      draft = "dunlin_new_" + suffix;
    // Ask only one server, because change_copies() would give up on each that fails.
    if (!table.replicated) DUNLIN_TRY(check_own_table(client_, name, columns));
    return change_copies([&](Client& server) -> Result<void> {
      const std::string present = server.table(name), next = server.table(draft),
                        old = server.table("dunlin_old_" + suffix);
      DUNLIN_TRY(drop_temporary_tables(server));
      DUNLIN_TRY(server.run("CREATE TABLE " + next + layout));
      DUNLIN_TRY(server.insert(draft, block));
      // If such a folder has the name of the copy itself, ATTACH makes a table of it again.
      Result<void> created = server.run("CREATE TABLE IF NOT EXISTS " + present + layout);
      if (!created.ok() && !server.run("ATTACH TABLE " + present + layout).ok()) return created;
      DUNLIN_TRY(
          server.run("RENAME TABLE " + present + " TO " + old + ", " + next + " TO " + present));
      return server.run("DROP TABLE " + old);
    });
  }

  Result<void> remove_table(const std::string& name) override {
    return change_copies([&](Client& server) {
      return server.run("DROP TABLE IF EXISTS " + server.table("table_" + identifier(name)));
    });
  }

  Result<std::optional<Counts>> count(const Entries& entries) override {
    DUNLIN_ASSIGN(Counts counts, readings_.count(entries));
    return {std::move(counts)};
  }

  Result<std::vector<Line>> series(const series::Archive::Question& question) override {
    return readings_.series(question);
  }

 private:
  // Drops the tables that an interrupted write_table() of this gateway has left.
  Result<void> drop_temporary_tables(Client& server) const {
    const std::string pattern = "^dunlin_(new|old)_" + identifier(user_.writer) + "(__[0-9]+)?$";
    DUNLIN_ASSIGN(
        const std::vector<Row> left,
        server.select("SELECT name FROM system.tables WHERE database = " +
                          literal(server.database()) + " AND match(name, " + literal(pattern) + ")",
                      1));
    for (const Row& row : left)
      DUNLIN_TRY(server.run("DROP TABLE IF EXISTS " + server.table(row.cells[0])));
    return {};
  }

  // Changes the copy of a table on each server. Fails with `invalid_argument`, so that the sink
  // goes on sending readings. If the connection is at fault, the next heartbeat() fails anyway.
  Result<void> change_copies(const std::function<Result<void>(Client&)>& change) {
    const Result<void> changed = schema_.on_each_server(change);
    if (changed.ok() || changed.error().code == Errc::closed) return changed;
    return {Errc::invalid_argument, changed.error().context};
  }

  // Fills `slots_` with one sharding key for each shard. A Distributed table gives each shard as
  // many consecutive keys as the shard's weight says.
  Result<void> read_cluster() {
    if (cluster_.empty()) {
      slots_ = {0};
      return {};
    }
    DUNLIN_ASSIGN(
        const std::vector<Row> shards,
        client_.select("SELECT any(shard_weight), count(), sum(cityHash64(host_name, port))"
                       " FROM system.clusters WHERE cluster = " +
                           literal(cluster_) + " GROUP BY shard_num ORDER BY shard_num",
                       3));
    slots_.clear();
    topology_ = kLayoutLine;
    std::uint32_t slot = 0;
    std::size_t servers = 0;
    for (const Row& shard : shards) {
      DUNLIN_ASSIGN(const auto weight, shard.number<std::uint32_t>(0));
      DUNLIN_ASSIGN(const auto replicas, shard.number<std::uint16_t>(1));
      if (weight > 0) slots_.push_back(slot);
      slot += weight;
      servers += replicas;
      topology_ +=
          std::to_string(weight) + "x" + std::to_string(replicas) + "@" + shard.cells[2] + " ";
    }
    total_weight_ = slot;
    has_replicas_ = servers > shards.size();
    if (slots_.empty())
      return {Errc::config, "ClickHouse has no cluster " + cluster_ + "; see system.clusters"};
    if (servers == urls_) return {};
    return {Errc::config, "the cluster " + cluster_ + " has " + std::to_string(servers) +
                              " servers; let url name each of them once"};
  }

  // Sets `topology_problem_`, and returns whether a replica lacks the sink's tables.
  //
  // A file has a line for each layout of the cluster and for each replica that the sink has seen.
  // The time at which a replica has created the cursors tells it from a successor of the same name.
  // A server without replicas needs no line, because it loses its cursors with its readings.
  Result<bool> check_topology() {
    if (cluster_.empty()) return false;
    const std::string path = user_.folder + "/topology";
    std::set<std::string> seen;
    std::ifstream file(path);
    for (std::string line; std::getline(file, line);) seen.insert(line);
    const std::size_t known = seen.size(), expected = 1 + (has_replicas_ ? urls_ : 0);
    seen.insert(topology_);
    bool blank = false;
    const std::string identity =
        "SELECT (SELECT arraySort(groupArray(concat(macro, '=', substitution))) FROM system.macros"
        " WHERE macro IN ('shard', 'replica')), toUInt32(metadata_modification_time)"
        " FROM system.tables WHERE name = 'dunlin_cursors__local' AND database = " +
        literal(client_.database());
    const auto identify = [&](Client& server) -> Result<void> {
      DUNLIN_ASSIGN(const std::vector<Row> rows, server.select(identity, 2));
      blank |= rows.empty();
      if (!rows.empty()) seen.insert(joined(rows[0].cells));
      return {};
    };
    if (has_replicas_) DUNLIN_TRY(schema_.on_each_server(identify));
    if (blank && known >= expected) seen.insert("a blank replica");
    if (seen.size() > known)
      DUNLIN_TRY(
          overwrite_small_file(path, joined(std::vector(seen.begin(), seen.end()), "\n") + "\n"));
    const auto is_layout = [](const std::string& line) { return line.starts_with(kLayoutLine); };
    topology_problem_.clear();
    if (seen.size() > expected || std::ranges::count_if(seen, is_layout) > 1)
      topology_problem_ =
          "the shards or replicas have changed, which can lose or double rows; check the sink, and "
          "then delete " +
          path;
    return blank;
  }

  Result<Clock> read_clock() {
    const std::string from =
        cluster_.empty() ? "system.one" : "cluster(" + literal(cluster_) + ", system.one)";
    DUNLIN_ASSIGN(const std::vector<Row> rows,
                  client_.select("SELECT toUInt32(now()), min(uptime()) FROM " + from, 2));
    if (rows.empty()) return {Errc::malformed, "ClickHouse does not tell its time"};
    Clock clock;
    DUNLIN_ASSIGN(clock.now, rows[0].number<std::uint32_t>(0));
    DUNLIN_ASSIGN(const auto uptime, rows[0].number<std::uint32_t>(1));
    clock.started = clock.now - uptime;
    // The server's clock has whole seconds. Right after a start, a new write could get the same
    // time as one from before the start, so we wait.
    if (uptime < 2) return {Errc::not_connected, "a server of ClickHouse has only just started"};
    return clock;
  }

  // Lists the other living gateways in `heartbeat`. Returns whether ClickHouse may have lost
  // writes: a shard lacks our last heartbeats, or the start time has changed, as when another
  // replica answers. A file keeps the number and the start time of our last heartbeat, so the check
  // also works on a new connection.
  Result<bool> read_writers(Heartbeat& heartbeat) {
    // With FINAL and ORDER BY, old versions of ClickHouse fail unless the query selects the whole
    // key.
    DUNLIN_ASSIGN(
        const std::vector<Row> rows,
        client_.select("SELECT hex(feeder), serial, filter, behind, toUInt32(time), slot FROM " +
                           client_.table(schema_.all(kWritersTable)) +
                           " FINAL ORDER BY feeder, serial DESC",
                       6));
    std::uint64_t last = 0;
    std::uint32_t started = clock_.started;
    std::ifstream(user_.folder + "/beat") >> last >> started;
    serial_ = last;
    std::size_t kept = 0;
    for (const Row& row : rows) {
      DUNLIN_ASSIGN(const std::string id, row.unhex(0));
      DUNLIN_ASSIGN(const auto serial, row.number<std::uint64_t>(1));
      DUNLIN_ASSIGN(const auto time, row.number<std::uint32_t>(4));
      if (id == user_.writer) {
        kept += serial + kBeatsKept > last ? 1 : 0;
        serial_ = std::max(serial_, serial);
      } else if (std::int64_t{clock_.now} - time <= kWriterTimeout.count() &&
                 (heartbeat.others.empty() || heartbeat.others.back().id != id)) {
        if (row.cells[2] != user_.filter) return other_filter("database");
        heartbeat.others.push_back({id, row.cells[3] == "1"});
      }
    }
    return last > 0 &&
           (kept < kBeatsKept * slots_.size() || is_other_start(started, clock_.started));
  }

  Result<void> write_writer(bool behind, std::uint32_t beats) {
    NativeBlock block;
    auto &feeder = block.add("feeder", "String"), &slots = block.add("slot", "UInt32"),
         &serial = block.add("serial", "UInt64"), &filter = block.add("filter", "String"),
         &flag = block.add("behind", "UInt8"), &time = block.add("time", "DateTime");
    for (std::uint64_t beat = serial_ + 1; beat <= serial_ + beats; ++beat) {
      for (const std::uint32_t slot : slots_) {
        feeder.add_text(user_.writer);
        slots.add(slot + static_cast<std::uint32_t>(beat % kBeatsKept) * total_weight_);
        serial.add(beat);
        filter.add_text(user_.filter);
        flag.add(behind);
        time.add(clock_.now);
      }
    }
    block.rows = beats * slots_.size();
    DUNLIN_TRY(client_.insert(schema_.all(kWritersTable), block));
    return overwrite_small_file(user_.folder + "/beat", std::to_string(serial_ + beats) + " " +
                                                            std::to_string(clock_.started) + "\n");
  }

  const OutputUser user_;
  const std::string cluster_;
  const std::size_t urls_;
  Client client_;
  Schema schema_;
  Cursors cursors_;
  Readings readings_{client_, schema_};
  std::vector<std::uint32_t> slots_;  // for each shard, a sharding key that selects it
  std::uint32_t total_weight_ = 1;    // keys that differ by this select the same shard
  std::string topology_;              // the weight and the servers of each shard
  std::string topology_problem_;
  bool has_replicas_ = false;
  std::uint32_t surveyed_ = 0;  // the time of the last check_topology()
  Clock clock_;                 // ClickHouse's clock at the last heartbeat()
  std::uint32_t settled_ = 0, probed_ = 0, probe_seconds_ = kProbeSecondsMin;
  std::uint64_t serial_ = 0, followed_serial_ = 0;
};

}  // namespace
}  // namespace clickhouse

OutputConfig read_clickhouse(config::Table& table, Duration timeout) {
  const clickhouse::Options options{RemoteServer(table, "http", timeout),
                                    table.text("database", "dunlin"), table.text("cluster"),
                                    read_settle(table)};
  if (identifier(options.database) != options.database)
    table.add_error("database", "should have at most 48 letters, digits, '_' and '-'");
  return {.connect = [options](const OutputUser& user) -> Result<std::unique_ptr<Output>> {
            return {std::make_unique<clickhouse::ClickHouse>(options, user)};
          },
          .batch_readings = 1'000'000,
          .gather = std::chrono::seconds(1),  // each insert makes files that ClickHouse must merge
          .deletes = true,
          .takes_tables = true,
          .answers_series = true,
          .replaces = true,
          .keeps_unconfirmed = true,
          .keeps = OutputConfig::Keeps::each_write,
          .labels_as = OutputConfig::LabelsAs::table};
}

}  // namespace dunlin::gateway
