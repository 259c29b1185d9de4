#pragma once

#include <functional>
#include <map>

#include "common/series/corrections/rewrite.h"
#include "common/series/retention.h"
#include "common/storage/logs/log_store.h"

namespace dunlin::gateway::history {

using series::Keep;

struct Retention {
  // `stream` and `database` (the tag `_db`, or "") are as queries show them. Without a database,
  // the readings may be of any, so return the longest. An empty function keeps everything.
  std::function<Keep(const std::string& stream, std::optional<std::string_view> database, Track)>
      keep = {};
  Duration shortest = {};  // of all durations that `keep` returns, but 0
  // Nothing expires by age while this returns false. It runs after a job has read the corrections.
  std::function<bool()> is_current = [] { return true; };
};

struct Options {
  std::uint64_t bytes_max = 0;  // of the used pages of the file; 0: no limit
  std::map<Track, std::uint64_t> raw_bytes_max = {};
  std::uint64_t writer_series = UINT64_MAX;  // the most series of a token or device in the index
  // Returns whether a node is a gateway, this one included. Each of its tokens is then a writer.
  std::function<bool(const NodeId&)> is_gateway = [](const NodeId&) { return false; };
  bool merges = true;  // tests turn this off to keep chunks apart

  // Runs a task on the thread that owns the store.
  using Task = std::function<Result<void>(storage::LogStore&)>;
  std::function<Result<void>(const Task&)> use_store = {};
  // Deletes segments so that the node's replica learns of it. It need not wait for the disk.
  std::function<Result<void>(std::vector<OldSegment>)> release = {};
  // Returns whether the other gateways have some entries. Truncation waits for that. May be empty.
  std::function<bool(const LogId&, const Interval&)> may_truncate = {};
  // Retention by age keeps entries while this function returns false. May be empty.
  std::function<bool(const LogId&, const Interval&)> may_expire = {};

  // All work pauses this long before `bytes_max` first deletes, so that the status warns before.
  Duration warning_time = {};
  // Learns of a stream in which the writes of a point remain several rows. May be empty.
  std::function<void(const std::string&)> on_split = {};
  // Learns of replaced values of points, at times more than once. May be empty.
  series::OnRewrite on_rewrite = {};
};

}  // namespace dunlin::gateway::history
