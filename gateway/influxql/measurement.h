#pragma once

#include <array>
#include <list>
#include <map>
#include <set>

#include "common/query/aggregate_scan.h"
#include "gateway/influxql/expression.h"
#include "gateway/influxql/session.h"
#include "gateway/influxql/time_range.h"

namespace dunlin::influxql {

// The tag that names the device of each series, whatever other tags it has. Wildcards leave it out.
inline constexpr std::string_view kDeviceTag = "_device";
// The tag with the labels of that device, separated by commas. A comparison tests each of them.
inline constexpr std::string_view kLabelTag = "_label";

// The fields and tags that some expressions read, in the order of their slots.
struct Slots {
  series::ChosenFields fields;
  std::vector<std::string> tags = {};
};

class Measurement;

// The tags of one series, including `_db` and the device. Its views end with the SeriesName.
class SeriesTags {
 public:
  using Pair = std::pair<std::string_view, std::string_view>;
  // Replaces the tags, and adds the name of the device. A series' own tag `device` stays, but gets
  // the prefix "AUTHOR/" if it is the name of another device. So does `device_name`.
  Result<void> read(const series::SeriesName& series, const Measurement& measurement);
  std::string_view value(std::string_view key) const;  // "" if there is no such tag
  // Puts the values of some tags into `out`, for Row::tags.
  void select(const std::vector<std::string>& keys, std::vector<Datum>& out) const;
  const std::vector<Pair>& pairs() const { return pairs_; }  // the device is the last

 private:
  std::vector<Pair> pairs_;
  Tags unescaped_;
  std::list<std::string> prefixed_;
  std::string labels_;
};

// A stream as one database sees it: the points of that database, and all readings of none.
class Measurement {
 public:
  // Returns the measurements that a statement names, sorted by name, or all if it names none. A
  // SHOW covers all policies of the database unless it names one.
  static Result<std::vector<Measurement>> find(const Statement& statement, Session& session);
  // `database` is a value of the tag `_db`. If it is absent, the measurement has all series.
  Measurement(Session& session, const series::Catalog::Stream& stream, std::string name,
              std::optional<std::string> database, bool all_policies);

  const std::string& name() const { return name_; }  // as the statement has written it
  const series::Catalog::Stream& stream() const { return *stream_; }
  const std::string& device_key() const { return device_key_; }  // `device` or `device_name`
  bool has_points() const;                                       // the stream has the tag `_db`
  bool has_nanos() const;                                        // it has the field `_ns`
  bool has_deletions() const;  // a correction may have left series or fields without readings
  // Returns whether a key shows the name of the device in series without such a tag.
  bool names_device(std::string_view key) const { return key == "device" || key == device_key_; }
  bool is_device(std::string_view name) const;  // whether a device has this name
  const series::DeviceLabels& labels() const { return *session_->context.labels; }
  bool is_shared() const;  // another node has declared the stream
  // Returns the types that nodes have declared for a column of the stream, the widest last.
  std::set<Type> types_of(std::size_t column) const;

  // Replaces the names in an expression with slots, which it adds to `slots` as needed. An unknown
  // name counts as a missing tag. With `only_tags`, so does the name of a field.
  void bind(Expr& expr, Slots& slots, bool only_tags = false) const;

  // Returns the column of a field in those points that also have a tag of its name.
  std::optional<std::size_t> column_beside_tag(const std::string& field) const;

  // Returns the label of a series that a request selects, or nothing to leave it out.
  using Label =
      std::function<std::optional<std::string>(const series::SeriesName&, const SeriesTags&)>;
  // Returns a request for the series of this database for which a bound condition may hold.
  // `condition` may be null. It must outlive the request, and so must `slots` and this object.
  query::SeriesRequest request(TimeRange range, const Expr* condition, const Slots& slots,
                               Label label) const;

  // Calls `take` at least once for each series whose tags match, until it returns false.
  using Take = std::function<bool(const series::SeriesName&, const SeriesTags&)>;
  Result<void> for_each_series(const Where& where, const Take& take) const;
  // Does the same for all series of several measurements, and reads the head only once.
  using TakeOf =
      std::function<bool(const Measurement&, const series::SeriesName&, const SeriesTags&)>;
  static Result<void> for_all_series(std::span<const Measurement* const> all, const TakeOf& take);
  // Speeds up for_each_series() without a condition, if it follows for each of many measurements.
  static Result<void> preload_series(std::span<const Measurement> all);
  // Returns the keys of the matching series, with the device if shows_device().
  Result<std::set<std::string>> tag_keys(const Where& where = {}) const;
  Result<std::map<std::string, Type>> field_keys() const;
  // Returns whether another node than the answering one has readings in this measurement.
  Result<bool> shows_device() const;
  // Returns whether the words among the numbers of a column are values here. All databases share
  // its type, so words are missing only if this database alone has numbers. The first call
  // searches.
  bool shows_words(std::size_t column) const;
  // Converts a value that a scan has found in a column.
  Datum datum_of(const series::Value& value, std::size_t column) const;

 private:
  static Result<void> choose_device_keys(std::span<Measurement> all, Session& session);
  bool compare_each_label(Expr& comparison, Slots& slots) const;
  void bind_name(Expr& expr, Slots& slots, bool only_tags, bool beside_string) const;
  void bind_column(Expr& expr, Slots& slots, bool only_tags, bool beside_string) const;
  std::optional<std::size_t> column_named(std::string_view name) const;
  Result<void> for_each_series_left(const Where& where, const Take& take) const;
  bool is_in_database(std::string_view database) const;
  void narrow(const Expr& condition, const Slots& slots, query::SeriesRequest& request) const;

  Session* session_;
  const series::Catalog::Stream* stream_;
  std::string name_, device_key_ = "device";
  std::optional<std::string> database_;
  bool all_policies_;
  mutable std::optional<bool> shared_;
  mutable std::map<std::size_t, bool> shows_words_;  // by column
  // The node, device and tags of each series, if preload_series() had room for them all.
  mutable std::optional<std::set<std::array<std::string, 3>>> preloaded_;
  mutable std::vector<std::size_t> columns_by_name_;  // empty until column_named() needs it
};

// Returns the database that a statement means, or `invalid_argument` if nothing names one.
Result<std::string> database_of(const Statement& statement, const Session& session);

}  // namespace dunlin::influxql
