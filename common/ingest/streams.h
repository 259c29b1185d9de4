#pragma once

#include <cstddef>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/formats/line_cursor.h"
#include "common/formats/reading.h"
#include "common/ingest/batch_sink.h"
#include "common/ingest/repeated_hour.h"
#include "common/ingest/series_cache.h"

namespace dunlin::ingest {

// The reason of the error with which SelfDefiningStreams refuses a new stream for lack of room.
inline constexpr char kTooManyStreams[] = "too_many_streams";
// The reason of the error for a client's reading that could pass for one of an input's sensor.
inline constexpr char kSensorOfInput[] = "sensor_of_input";

// Derives the schemas of streams from their readings, and collects the readings in one batch per
// stream until flush(). New fields are added at the end, omitted fields get a missing value, and a
// field may change its type. The same holds for tags, in any order. For one thread.
//
// The first reading that gives a field a unit, kind, label or states sets them for this run. So
// sensors that disagree do not fill the log with definitions.
//
// A tag keeps its name. Once a stream has had the tag `x`, a field `x` is stored as `x_1`. In a
// point (log/points.h) it is `x::field`, and only beside such a tag, whatever the batch has.
//
// If the source's clock is evidently not set, a reading gets the current time instead. Its field
// `device_time` keeps the source's time, in microseconds since 1970. This applies to times more
// than 90 days ahead or before 2001. A recording never gets the current time: add() refuses its
// times that are more than 90 days ahead, or after midnight on 1 January 1970.
class SelfDefiningStreams {
 public:
  enum class Times { live, recorded, believed };
  explicit SelfDefiningStreams(Times times = Times::live)
      : times_(times), refuses_long_texts_(times != Times::live) {}
  // Names the source, such as a file, whose read position (Reading::reached) is saved in the log.
  // Afterwards add() and flush() return the sink's errors instead of only logging them, because the
  // caller can read the source again.
  void set_source(std::string name) { source_ = std::move(name); }

  // Sets whether subsequent readings may duplicate stored ones; see BatchSink::append_new().
  void set_repeated(bool repeated) { repeated_ = repeated; }
  // Sets a function that sees each cleaned reading. It may remove values, and returns false to
  // drop the reading.
  void keep_if(std::function<bool(formats::Reading&)> keeps) { keeps_ = std::move(keeps); }
  RepeatedHour& repeated_hour() { return repeated_hour_; }

  static constexpr std::size_t kTextBytesMax = 16 * 1024;  // limit for the text of one reading
  static constexpr std::size_t kBatchRowsMax = 1000;
  static constexpr std::size_t kBatchTextBytesMax = 32 * 1024;

  // Returns `too_large` if a reading has more than kTextBytesMax of text.
  static Result<void> check_text(const formats::Reading& reading);
  // Makes add() refuse such a reading whole, as it does unless the times are `live`. Call it if a
  // live sender learns of the refusal. Other sensors keep the rest of their only copy.
  void refuse_long_texts() { refuses_long_texts_ = true; }

  // Cleans one reading, adds it to its stream's batch, and passes full batches to the sink (see
  // flush()). A reading without a time gets the time `stamp`.
  //
  // Drops values that have an invalid name or exceed a limit, and says so in `reading.complaint`.
  // Returns `too_large` or `malformed` if no field is left, if a tag would be dropped, or if the
  // stream is refused.
  Result<void> add(formats::Reading& reading, const Stamp& stamp, BatchSink& sink);

  // Does what formats::parse_line() and add() would do with a line, but several times faster.
  // Returns false and adds nothing if the line needs them, as for a new field or an error. If the
  // line has no time and `now` is set, its result replaces `stamp`.
  bool add_known_line(std::string_view line, const formats::LineDialect& dialect,
                      const Stamp& stamp, const BatchSink& sink,
                      const std::function<Stamp()>& now = {});

  // Returns whether add() would keep the time that the source has given to a reading.
  bool has_own_time(const formats::Reading& reading, const Stamp& stamp) const;

  // Returns the sink's last refusal of a batch since the last call. Without a source, add() and
  // flush() only report it.
  std::optional<Error> take_refusal() { return std::exchange(refusal_, {}); }

  // Returns how many readings add() has kept with the time `stamp`.
  std::uint64_t stamped() const { return stamped_; }

  // Passes all batches to the sink. Logs and drops any batch that the sink refuses. The only error
  // it returns is `closed`.
  Result<void> flush(BatchSink& sink);
  // Like flush(), but lets small batches grow while they take at most 128 KiB together. Call it
  // instead if more readings follow soon, because each batch has a fixed cost in the log.
  Result<void> flush_large(BatchSink& sink);
  // Flushes and forgets all streams if they take much of the quota. Only the log's quota then
  // bounds a caller.
  Result<void> make_room(BatchSink& sink);

 private:
  // The name of a field as a line has written it, with its equals sign.
  struct Spelling {
    std::string bytes;
    std::size_t position = 0;
  };

  struct Stream {
    StreamSchema schema;
    // The positions of the fields by their names. Empty while a search is faster.
    std::unordered_map<std::string, std::size_t> index = {};
    std::vector<Spelling> spellings = {};  // of the latest lines' fields, in their order
    Rows rows = {};
    std::size_t last_rows = 0, last_row_text_bytes = 0;  // of the last batch
    bool provisional = false;
    bool dated = false;           // a row has the time of its source
    std::int64_t arrival_us = 0;  // of the last row
    bool queued = false;          // whether this stream is in the list of streams to flush
    bool sparse = false;          // it has had more fields than one batch can have

    // Returns the position of a tag or a field, or kNowhere.
    std::size_t find(std::string_view name) const;
    // Also returns kNowhere if the name is of the other sort.
    std::size_t find(std::string_view name, bool is_tag) const;
    void add_fields(std::vector<Field> fields);
  };

  // Where the tags of the series with one Series::names_id go.
  struct Layout {
    Stream* stream = nullptr;
    std::vector<std::uint16_t> tags = {};
    bool is_point = false;
  };

  // What a reading changes in the schema of its stream.
  struct Changes {
    std::vector<Field> added;
    std::vector<std::size_t> tagged;  // positions of fields that become tags
    bool empty() const { return added.empty() && tagged.empty(); }
  };

  static constexpr std::size_t kNowhere = static_cast<std::size_t>(-1);

  Result<void> add_clean(formats::Reading& reading, const Stamp& stamp, BatchSink& sink);
  bool believes(std::int64_t said, const Stamp& stamp) const;
  void check_time(formats::Reading& reading, const Stamp& stamp) const;
  bool fits_in_order(const Stream& stream, const formats::Reading& reading);
  Result<void> place(const Stream& stream, formats::Reading& reading, Changes& changes);
  static Result<std::size_t> place(const Stream& stream, const Field& field, Changes& changes);
  static bool overflows(const Stream& stream, const formats::Reading& reading);
  static bool has_tag_as_field(const Stream& stream, const formats::Reading& reading);
  static Field renamed_beside_tags(const Stream& stream, const formats::Reading& reading,
                                   Field field);
  Result<void> charge(const Stream& stream, const Changes& changes);
  Result<void> learn_metadata(Stream& stream, formats::Reading& reading, BatchSink& sink);
  static bool is_full(const Stream& stream);
  void grow(Stream& stream) const;
  void append_row(Stream& stream, const formats::Reading& reading, const Stamp& stamp);
  void note_row(Stream& stream, std::uint64_t key, bool has_time, const Stamp& stamp);
  void forget_positions(Stream& stream);
  Result<void> flush(Stream& stream, BatchSink& sink);

  const Layout* layout_of(const SeriesCache::Series& series);
  static std::size_t take_field_name(Stream& stream, std::size_t n, formats::LineCursor& line);
  static bool take_fields(const Layout& layout, formats::LineCursor& line,
                          formats::TimeUnit precision, std::span<Cell> cells,
                          std::optional<std::int64_t>& time_us);

  const Times times_;
  bool refuses_long_texts_;
  std::string source_;
  bool repeated_ = false;
  std::function<bool(formats::Reading&)> keeps_;
  std::optional<Error> refusal_;
  std::uint64_t stamped_ = 0;
  RepeatedHour repeated_hour_;
  std::size_t defined_ = 0;  // the definition_cost() of all versions of all streams
  std::unordered_map<std::string, Stream> streams_;
  std::vector<Stream*> pending_;  // streams with unflushed rows, in order of arrival
  // For each value of the current reading, the index of its field in the stream.
  std::vector<std::size_t> positions_;
  // For each field of the stream, its value in the current reading.
  std::vector<const formats::NamedValue*> slots_;
  formats::Reading cleaned_;  // the copy that add() cleans; it keeps its memory
  SeriesCache::Reader series_;
  std::unordered_map<std::uint64_t, Layout> layouts_;  // by Series::names_id
};

}  // namespace dunlin::ingest
