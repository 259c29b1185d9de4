#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/time.h"
#include "common/log/entry.h"
#include "common/log/limits.h"
#include "common/storage/sqlite.h"

namespace dunlin::query {

// The metadata that queries need: a database's streams, their SQL columns, and the logs that hold
// readings. Immutable once loaded. Queries hold pointers into it, so it must outlive them.
class Catalog {
 public:
  struct Column {
    std::string name;  // name in SQL
    std::string type;  // SQL type; NUMERIC when versions or nodes disagree
  };

  // Describes the table `stream_<name>`, which combines the streams of that name from all nodes.
  struct Stream {
    std::string name;
    std::string table;
    // Every field that any node has declared for this stream, listed once. The order is that of the
    // declarations, sorted by (node, epoch, stream version).
    std::vector<Column> columns;
  };

  // One version of a stream's schema. Nodes that declare identical fields share one Shape.
  struct Shape {
    const Stream* stream = nullptr;
    std::vector<Field> fields;
    // Maps an index in Stream::columns to an index in `fields`, or to -1 if this version lacks the
    // field. May be shorter than Stream::columns.
    std::vector<int> field_of_column;

    int field_at(std::size_t column) const {
      return column < field_of_column.size() ? field_of_column[column] : -1;
    }
  };
  using Definitions = std::map<std::uint64_t, const Shape*>;  // schemas, keyed by Define::id
  // Maps a device's boot number to the UTC time of that boot, in microseconds. Derived from the
  // first clock reference (TimeAnchor) logged for the boot.
  using Boots = std::map<std::uint64_t, UtcMicros>;

  struct Log {
    std::int64_t id = 0;  // logs.id
    LogId log;
    std::string node;   // 32 hex digits
    std::string name;   // the node's display name
    std::string epoch;  // 16 hex digits
    const Definitions* definitions = nullptr;
    const Boots* boots = nullptr;
    Seq last = kSeqMax;  // later entries do not count, because the node was revoked
  };

  // Maximum field columns in a `stream_<name>` table. Any others appear only in the table
  // `samples`.
  static constexpr std::size_t kColumnsMax = 1000;

  // Builds the catalog from the tables `streams`, `anchors` and `logs` and the view `nodes`.
  // Returns `corrupt` when a stream definition cannot be decoded.
  static Result<std::unique_ptr<const Catalog>> load(storage::Connection& db);
  Catalog(const Catalog&) = delete;
  Catalog& operator=(const Catalog&) = delete;

  // Returns the streams, keyed by name.
  const std::map<std::string, Stream>& streams() const { return streams_; }
  // Returns the data logs for which stream definitions are known, sorted by (node, epoch, track).
  const std::vector<Log>& logs() const { return logs_; }
  // Returns the stream of a table `stream_<name>`; null if there is none.
  const Stream* stream_of_table(std::string_view table) const;

 private:
  struct Origin {
    NodeId node;
    Epoch epoch;
    auto operator<=>(const Origin&) const = default;
  };
  class Builder;
  Catalog() = default;

  std::map<std::string, Stream> streams_;
  std::deque<Shape> shapes_;
  std::map<Origin, Definitions> definitions_;
  std::map<Origin, Boots> boots_;
  std::vector<Log> logs_;
};

}  // namespace dunlin::query
