#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/sha256.h"
#include "common/base/time/time_span.h"
#include "common/feature/appender.h"
#include "common/formats/gunzip.h"
#include "common/formats/line_protocol.h"
#include "common/http/message.h"
#include "common/ingest/streams.h"

namespace dunlin::api {

// Appends the readings in the body of one request while it arrives: line protocol, or else JSON of
// up to 1 MiB. Its memory does not depend on the size of line protocol. For one thread at a time.
class PostedBody final : private ingest::BatchSink {
 public:
  struct Options {
    bool gzip = false;
    bool lines = true, json = false;  // the accepted formats; JSON begins with a bracket
    std::string database = {};        // if not empty, the lines are points of it
    std::string precision = {};       // of the lines' times, as InfluxDB names it; empty: by size
    bool all_or_none = false;         // holds up to 10 MiB of lines, and stores none if one is bad
    bool skip_known = false;          // leave out the lines that the log has already
    decltype(http::Request::query) json_settings = {};  // the keys of an [[input]], and `stream`
    std::int64_t import = 0;                            // as in PostedReadings
    std::string token = {};                             // as in PostedReadings
    bool flushes = true;                                // as in PostedReadings
    bool may_read = true;  // else the counts must not tell which readings the log had
  };
  struct Refusal {
    std::uint64_t line;  // from 1; 0 if it is unknown
    std::string error;
  };
  struct Counts {
    std::uint64_t stored = 0;
    std::uint64_t refused = 0;    // readings that were not stored, or not with all their values
    std::vector<Refusal> errors;  // the first of them
    bool refused_all = false;     // Options::all_or_none has kept the good lines out, too
    std::uint64_t uncertain = 0;  // left out, because a rollup may count them
    bool includes_known = false;  // `stored` also counts the readings that were left out
    TimeSpan times = {};          // of all readings
    bool hit_input = false;  // a reading was refused because it could pass for that of an input
  };

  // Returns `invalid_argument` for an unknown precision. `appender` must outlive the result.
  static Result<std::shared_ptr<PostedBody>> open(feature::Appender& appender, Options options);

  // Returns an error that concerns the whole body, such as `storage_full`. Do not go on after it.
  // Earlier readings may be stored, and all are only after the `last` piece. The caller must flush
  // the appender.
  Result<void> feed(std::string_view piece, bool last);
  const Counts& counts() const { return counts_; }
  bool is_import() const { return options_.import != 0; }
  bool is_json() const { return format_ == Format::json; }

 private:
  enum class Format { unknown, lines, json };

  PostedBody(feature::Appender& appender, Options options, formats::TimeUnit unit,
             std::int64_t factor);
  void take(std::string_view text, bool last);
  void take_all_or_none();
  bool take_known_line(std::string_view line, const formats::LineDialect& dialect);
  bool begin_line();
  void take_line(std::uint64_t line, Result<formats::Reading*> reading);
  void add(std::uint64_t line, formats::Reading& reading);
  Result<void> take_json();
  Result<void> take_columns(feature::PostedReadings posted, bool timed);
  Result<std::size_t> hand_to_log(feature::PostedReadings posted);
  Result<void> store(const StreamSchema& schema, Rows rows, bool provisional);
  std::vector<std::uint32_t> count_copies(const StreamSchema& schema, const Rows& rows);
  void refuse(std::uint64_t line, const std::string& error);

  Result<void> append(const StreamSchema& schema, Rows rows, bool provisional) override;
  void report(const std::string&, const Error&, std::uint64_t) override {}

  feature::Appender& appender_;
  const Options options_;
  const std::int64_t factor_;  // multiplies the times of lines, for minutes and hours
  ingest::Stamp stamp_;
  std::optional<formats::Gunzip> gunzip_;
  Format format_;
  std::string text_;  // the JSON or the held lines so far, or the blanks before the format is known
  enum class Pass { hold, check, store };  // only Options::all_or_none needs the first two
  Pass pass_ = options_.all_or_none ? Pass::hold : Pass::store;
  formats::LineProtocolReader lines_;
  ingest::SelfDefiningStreams streams_{ingest::SelfDefiningStreams::Times::believed};
  static constexpr std::size_t kRoomCheckBytes = 1 << 20;
  std::size_t unchecked_ = kRoomCheckBytes;  // bytes since all batches were flushed
  std::map<Hash, std::uint32_t> copies_;     // counts the recent readings, for `skip_known`
  Counts counts_;
  Result<void> state_;
};

}  // namespace dunlin::api
