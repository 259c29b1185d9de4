#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/time.h"
#include "common/log/entry.h"
#include "common/log/limits.h"
#include "common/query/replacements.h"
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
    // Lists every field that any node has declared for this stream, once each. The fields are in
    // the order of their declarations: by node, then by log, then by stream version.
    std::vector<Column> columns;
  };

  // One version of a stream's schema. Nodes that declare identical fields share one Shape.
  struct Shape {
    const Stream* stream = nullptr;
    std::vector<Field> fields;
    // For each SQL column of the stream, holds the index of its field in this schema version, or -1
    // if the version lacks that field. The vector may be shorter than the list of columns.
    std::vector<int> field_of_column;

    int field_at(std::size_t column) const {
      return column < field_of_column.size() ? field_of_column[column] : -1;
    }
  };
  // Maps the id of each stream definition to the schema that it declares.
  using Definitions = std::map<std::uint64_t, const Shape*>;
  // Maps a device's boot number to the UTC time of that boot, in microseconds. If the device logged
  // that time more than once, the first record counts.
  using Boots = std::map<std::uint64_t, UtcMicros>;

  struct Log {
    std::int64_t id = 0;  // row id in the SQL table `logs`
    LogId log;
    // 32 hex digits. If the log's author was replaced, `node` and `name` are its successor's.
    std::string node;
    std::string name;   // the node's display name
    std::string epoch;  // 16 hex digits
    const Definitions* definitions = nullptr;
    const Boots* boots = nullptr;
    // If the node's certificate was revoked, queries ignore the entries after this one.
    Seq last = kSeqMax;
  };

  // Maximum field columns in a `stream_<name>` table. Any others appear only in the table
  // `samples`.
  static constexpr std::size_t kColumnsMax = 1000;

  // Builds the catalog from the tables `streams`, `anchors` and `logs` and the view `nodes`.
  // Returns `corrupt` when a stream definition cannot be decoded.
  static Result<std::unique_ptr<const Catalog>> load(storage::Connection& db,
                                                     const Replacements& replaced = {});
  Catalog(const Catalog&) = delete;
  Catalog& operator=(const Catalog&) = delete;

  // Returns the streams, keyed by name.
  const std::map<std::string, Stream>& streams() const { return streams_; }
  // Returns the logs of readings whose stream definitions are known, sorted by their LogId.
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
