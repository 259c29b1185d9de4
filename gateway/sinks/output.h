#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>

#include "common/base/config/table.h"
#include "common/query/query.h"
#include "common/series/scan/archive.h"
#include "gateway/sinks/selection.h"

namespace dunlin::gateway {

struct SinkLabels;

// One connection to the system that a sink feeds (docs/internals/sinks.md). One thread uses it.
// That thread destroys it after any error, except when write() or replace() returns `exists` or
// `invalid_argument`. Each call ends soon after a stop request, and gives up when the system does
// not answer. Errors say what to do and contain no secret.
class Output {
 public:
  virtual ~Output() = default;

  // Another gateway that feeds the same output.
  struct Writer {
    std::string id;
    bool behind = false;  // that gateway is still working on a backlog
  };
  struct Heartbeat {
    std::vector<Writer> others = {};  // the gateways that called heartbeat() within kWriterTimeout
    bool rewound = false;      // the output has lost writes, for example because of a restore
    std::string problem = {};  // what needs a person, although the output takes all readings
  };
  // Sends a heartbeat that says that this gateway is alive. The sink calls it about once a second.
  // It is the first call on a connection, so it also creates the tables for bookkeeping. Returns
  // `config` if a living gateway feeds the same output with another filter.
  virtual Result<Heartbeat> heartbeat(bool /*behind*/) { return Heartbeat{}; }

  // Returns the cursors of `logs`, or of all logs if `logs` is empty. A cursor says which entries
  // of a log the output holds. Returns nothing if the output keeps no cursors. The sink then trusts
  // its own copy, which it saves every few seconds, so after a crash it sends some entries again.
  virtual Result<std::optional<Entries>> cursors(const std::vector<LogId>& /*logs*/) {
    return {std::nullopt};
  }

  // Readings that the output will never take.
  struct Refused {
    std::uint64_t readings = 0;
    std::string reason = {};
    std::map<LogId, RefusedReadings> by_log = {};

    // Counts refused readings of a block.
    void add(const Block& block, std::uint64_t count, std::string_view why) {
      readings += count;
      reason = why;
      RefusedReadings& of_log = by_log[block.log->log];
      of_log.readings += count;
      of_log.entries.insert(Interval{block.part.seq, block.part.seq});
    }
  };
  // Stores the readings and adds batch.entries to the cursors. Returns `exists`, and stores
  // nothing, if another gateway has delivered one of the entries. Returns `invalid_argument` if the
  // output objects to the contents. The sink then looks for the device at fault, lets its entries
  // wait, and goes on with the others.
  virtual Result<Refused> write(const Batch& batch) = 0;
  // Removes entries from the cursors, and their readings if the output can delete.
  virtual Result<void> erase(const Entries&) { return {}; }
  // Replaces the output's copy of a replicated table.
  virtual Result<void> write_table(const TableCopy&) { return {}; }
  // Deletes the rows with these primary keys from a copy, and adds the given rows, in one step.
  // Returns false if the output cannot. The sink then calls write_table().
  virtual Result<bool> update_table(const TableCopy&, const std::set<SqlValues>& /*keys*/) {
    return false;
  }
  // Removes the copy of a replicated table, if the output has one.
  virtual Result<void> remove_table(const std::string& /*name*/) { return {}; }

  // The next six functions let an output follow corrections (docs/internals/sinks.md). The first
  // three are called only with OutputConfig::replaces.

  // Like write(), for entries that the output has already. Their rows in `streams` go first, also
  // where the batch has none. The batch has `with_deleted`, but no purged readings.
  // Returns `exists` if the cursors lack one of the entries.
  virtual Result<Refused> replace(const Batch&, const std::set<std::string>& /*streams*/) {
    return Refused{};
  }
  // Removes what the output keeps for series that a correction, or its undoing, drops or renames.
  virtual Result<void> end_series(const series::Correction&) { return {}; }
  // Deletes the selected readings, or only some of their fields. Returns false if the output
  // cannot.
  virtual Result<bool> remove(const Selection&, const FieldNames& /*only*/) { return false; }
  // Returns a span with the times of the selected readings, or nothing if the output has none.
  virtual Result<std::optional<TimeSpan>> find(const Selection& selection) {
    return std::optional(selection.times);
  }
  // Each gateway keeps a text in the output that says which corrections it has followed, so that a
  // backup has the text that fits its rows. Returns the texts by Writer::id, or nothing if the
  // output keeps none.
  using Notes = std::map<std::string, std::string>;
  virtual Result<std::optional<Notes>> followed() { return {std::nullopt}; }
  // Replaces this gateway's text. Returns false instead while the output is still changing rows.
  virtual Result<bool> set_followed(const std::string&) { return true; }

  // The next two functions only read. They get a connection of their own, without a heartbeat().

  // Counts the stored readings of these entries, by log. Returns nothing if the output cannot.
  using Counts = std::map<LogId, std::uint64_t>;
  virtual Result<std::optional<Counts>> count(const Entries&) { return {std::nullopt}; }

  using Line = series::Archive::Line;
  // Returns at most Archive::kLinesMax lines in any order, and none for an unknown stream or field.
  virtual Result<std::vector<Line>> series(const series::Archive::Question&) {
    return std::vector<Line>();
  }
};

// A gateway counts as gone when its last heartbeat() is this old, by the output's clock.
inline constexpr std::chrono::seconds kWriterTimeout{5};

// Describes the sink that opens a connection to an output.
struct OutputUser {
  std::string sink;    // the sink's name
  std::string writer;  // identifies this sink of this gateway, also across restarts
  std::string filter;  // a hash of the sink's filter, in hex
  std::string folder;  // exists, and belongs to this sink
  std::stop_token stop;
  std::string log_path = {};  // of the gateway
  // An output whose system cannot keep cursors saves its own progress with these two. The text is
  // in the sink's progress.db, and is empty at first. Saving is durable.
  std::function<Result<std::string>()> load_state = {};
  std::function<Result<void>(std::string_view)> save_state = {};
  // Returns the present labels of devices, or null while they are unknown. It returns the same
  // object until they change. Only heartbeat() and write() may call it.
  std::function<std::shared_ptr<const SinkLabels>()> labels = {};
};

// A configured output, and how it wants to be fed.
struct OutputConfig {
  // Opens a connection. Any thread may call it.
  std::function<Result<std::unique_ptr<Output>>(const OutputUser&)> connect;
  std::size_t batch_readings = 50'000;  // a batch ends with the segment that reaches this number
  Duration gather{0};                   // the least time between two batches that are not full
  bool deletes = false;                 // erase() also removes the readings
  bool takes_tables =
      false;  // the output implements write_table(), and has a table for each stream
  bool answers_series = false;  // the output implements series()
  bool replaces = false;        // the output implements replace()
  // The output shows only present values, so it gets provisional times while the gateway waits for
  // its clock.
  bool live = false;
  // After a failure, the output may have rows of entries that its cursors lack.
  bool keeps_unconfirmed = false;
  // Which values the output keeps of a point that is written again.
  enum class Keeps { last_write, any_write, each_write };
  Keeps keeps = Keeps::last_write;
  // How the output gets the labels of devices: by write_table(), or from OutputUser::labels.
  enum class LabelsAs { nothing, table, series };
  LabelsAs labels_as = LabelsAs::nothing;
};

// A reading counts as dated in the future if its time is more than this ahead of the gateway's
// clock.
inline constexpr UtcMicros kClockLeadMax = 300'000'000;

// Reads the key `settle`: the time after which the output will not lose a write in a crash.
Duration read_settle(config::Table& table);

// Returns the error for two gateways that copy different selections of readings to the same
// destination. `place` is the configuration key that names the destination, such as "database".
Error other_filter(const std::string& place);

}  // namespace dunlin::gateway
