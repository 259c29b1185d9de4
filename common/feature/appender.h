#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <stop_token>
#include <vector>

#include "common/node/log_database.h"

namespace dunlin::feature {

// Readings that a client posted.
struct PostedReadings {
  StreamSchema schema;
  Rows rows;
  bool provisional = false;  // the times come from a Now that was provisional
  bool skip_known = false;   // do not store readings that the log has already
  // For each row, the number of identical rows in earlier batches; see LogDatabase::append_new().
  std::vector<std::uint32_t> copies = {};
  std::int64_t import = 0;  // if not 0, the id with which the log marks them (log/import_marks.h)
  std::uint64_t* uncertain = nullptr;  // for `skip_known`; see new_rows()
  std::string token = {};  // the name of the client's access token, whose quota they take
  bool flushes = false;    // as in node::AppendOptions
  // If false, an append that would wait for a thread or a file returns `backpressure` instead, and
  // has done nothing.
  bool waits = true;
};

// Stores the readings that clients post in the node's own log. Tests and fuzzers implement it
// without a node. Thread-safe.
class Appender {
 public:
  virtual ~Appender() = default;

  struct Now {
    std::int64_t time_us = 0;
    bool provisional = false;  // the boot's anchor may still move the time
  };
  // Returns the time for readings without one. No two calls return the same time.
  virtual Now now() = 0;
  // Returns `invalid_argument` if a field is a tag in the node's stream.
  virtual Result<void> check_tags(const PostedReadings& posted) = 0;
  // Returns `storage_full` if an import could push out readings that no gateway has yet.
  virtual Result<void> check_room() = 0;
  // Returns how many readings were new. Only flush() saves them from a power cut. Errors: those of
  // LogDatabase::append(), `storage_full` at the token's quota, and `backpressure` while another
  // append is stuck.
  virtual Result<std::size_t> append(PostedReadings posted) = 0;
  // Waits until all appended readings are durable. Errors: `storage_full`, `timeout` after 20 s,
  // and `closed`. The readings may still reach the disk then.
  virtual Result<void> flush() = 0;
  // Returns a number that changes if the node has lost readings that were not flushed.
  virtual std::uint64_t journal_id() const { return 0; }
  // Like flush(), but passes the result to `done`, maybe later and on another thread. `done` may
  // run after this object has ended, and must not block. With `uses_disk` it may write a file after
  // a success, because it then runs on the disk's thread.
  using OnFlushed = std::function<void(const Result<void>&)>;
  virtual void after_flush(OnFlushed done, bool /*uses_disk*/) { done(flush()); }
};

// `on_readings` may be empty. It sees the readings before they are stored. All references
// must outlive the result.
using OnPosted =
    std::function<void(const StreamSchema&, const Rows&, bool provisional, bool imported)>;
std::unique_ptr<Appender> make_appender(LogDatabase& database, node::Node& node,
                                        const LogDatabaseOptions& options, OnPosted on_readings,
                                        std::stop_token stop);

}  // namespace dunlin::feature
