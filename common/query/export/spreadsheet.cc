#include "common/query/export/spreadsheet.h"

#include <charconv>

#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/core/log/points.h"
#include "common/query/computed.h"
#include "common/query/declared_names.h"
#include "common/query/export/labelled.h"
#include "common/query/field_kinds.h"
#include "common/query/sql/statement.h"
#include "common/query/views.h"

namespace dunlin::query {

namespace {

using nlohmann::json;
using Words = std::vector<std::string>;

constexpr std::size_t kSheetRowsMax = 1'000'000, kSheetCellsMax = 5'000'000,
                      kSheetWidthMax = 16'000;
constexpr char kByteOrderMark[] = "\xef\xbb\xbf";  // without it, Excel does not read UTF-8
const QueryLimits kSheetLimits{kSheetRowsMax, 64 << 20, std::chrono::seconds(20)};

Error too_large_sheet() {
  return {Errc::too_large,
          "the table is too large for a spreadsheet; choose longer periods, a shorter time or "
          "fewer sensors"};
}

Error unreadable(const json::exception& error) {
  return {Errc::invalid_argument, std::string("cannot read the request: ") + error.what()};
}

Result<std::optional<TimeZone>> zone_in(const json& request) {
  const std::string name = request.value("timezone", "");
  if (name.empty()) return std::optional<TimeZone>();
  DUNLIN_ASSIGN(const TimeZone zone, TimeZone::from(name));
  return std::optional(zone);
}

// Writes all digits of a number, and an exponent only if the number is huge or tiny.
std::string decimal_text(double number) {
  if (number == 0) return "0";
  if (!std::isfinite(number) || std::abs(number) >= 1e15 || std::abs(number) < 1e-12)
    return plain_text(number);
  char text[64];
  return {text, std::to_chars(text, std::end(text), number, std::chars_format::fixed).ptr};
}

// Returns the digits before the point. The result is 0 for 0.5, and -1 for 0.05.
int whole_digits(double number) {
  if (number == 0 || !std::isfinite(number)) return 1;
  return static_cast<int>(std::floor(std::log10(std::abs(number)))) + 1;
}

double with_digits(double number, int digits) {
  char text[32];
  std::from_chars(
      text, std::to_chars(text, std::end(text), number, std::chars_format::general, digits).ptr,
      number);
  return number;
}

// Returns how many decimals a reading has. One that came as a float has only those of the float.
int decimals_in(double reading) {
  const bool was_float = std::abs(reading) < 1e6 &&
                         static_cast<double>(static_cast<float>(reading)) == reading &&
                         with_digits(reading, 12) != reading;
  const double clean = was_float ? with_digits(reading, 7) : without_noise(reading);
  char text[32];
  const char* const end =
      std::to_chars(text, std::end(text), std::abs(clean), std::chars_format::scientific).ptr;
  // The text is like 5e+00 or 2.14e+01.
  const auto length = static_cast<int>(std::string_view(text, end).find('e'));
  return std::max(0, std::max(1, length - 1) - whole_digits(clean));
}

// One field of one sensor.
struct SheetColumn {
  std::string stream, device, node, field, aggregate, every;
  Tags tags;
  int decimals = 0;    // the most that its readings have
  double largest = 0;  // among its readings, without the sign
  std::map<UtcMicros, Value> values = {};
  std::string sensor = {}, quantity = {}, unit = {};

  // Readings stay as they are. All else gets one decimal more than they have, or a few digits.
  std::string text_of(double number) const {
    if (aggregate == "first" || aggregate == "last" || aggregate == "min" || aggregate == "max")
      return decimal_text(without_noise(number));
    if (std::abs(number) < 1e-12 && largest > 1e-3) return "0";  // as 0.1 + 0.2 - 0.3 should be
    const bool adds_up = aggregate == "sum" || aggregate == "increase" || aggregate == "integral";
    const int digits = std::clamp(whole_digits(number) + decimals + 1, adds_up ? 6 : 4, 17);
    return decimal_text(without_noise(with_digits(number, digits)));
  }
};

std::string unit_of(const std::string& unit, const std::string& aggregate) {
  const std::string symbol = symbol_of_unit(unit);
  if (aggregate == "count") return "";
  if (aggregate.starts_with("duration")) return "s";
  if (aggregate == "rate") return symbol + "/s";
  // A bare "h" would pass an amount of something unknown off as a length of time.
  if (aggregate != "integral" || symbol.empty()) return symbol;
  return symbol + (symbol.ends_with('W') || symbol.ends_with('A') ? "h" : "·h");
}

// Turns a period such as "300000ms" or "1mo" into "5 minutes" or "1 month".
std::string period_in_words(const std::string& every) {
  for (const auto& [suffix, name] : {std::pair{"mo", "month"}, {"y", "year"}}) {
    const auto number = number_from<int>(every.substr(0, every.rfind(suffix)));
    if (number) return count_of(*number, name);
  }
  const std::int64_t micros = parse_duration(every).value_or(Duration()).count();
  constexpr std::pair<std::int64_t, const char*> kLengths[] = {
      {604'800'000'000, "week"}, {86'400'000'000, "day"}, {3'600'000'000, "hour"},
      {60'000'000, "minute"},    {1'000'000, "second"},   {1000, "millisecond"}};
  for (const auto& [length, name] : kLengths) {
    if (micros > 0 && micros % length == 0) return count_of(micros / length, name);
  }
  return every;
}

// Says what a column's values are, such as "mean of 5 minutes".
std::string meaning_of(const SheetColumn& column, bool with_period) {
  if (column.aggregate == "last" && column.every == "1ms") return "";  // the readings themselves
  std::string words = column.aggregate;
  std::ranges::replace(words, '_', ' ');
  return with_period ? words + " of " + period_in_words(column.every) : words;
}

class WideExport {
 public:
  explicit WideExport(Reader& reader) : reader_(reader) {}

  Result<Spreadsheet> run(const json& request) {
    DUNLIN_ASSIGN(zone_, zone_in(request));
    DUNLIN_ASSIGN(const CsvDialect dialect, dialect_in(request));
    DUNLIN_TRY(reader_.show_originals(request.value("original", false)));
    DUNLIN_ASSIGN(const DeclaredNames names, read_declared_names(reader_));
    reader_.read_set() = {};
    const json selections = request.value("columns", json::array({json::object()}));
    if (!selections.is_array() || selections.size() > 100)
      return {Errc::invalid_argument, "columns is a list of at most 100 selections"};
    std::vector<json> merged(selections.size(), request);
    for (std::size_t i = 0; i < merged.size(); ++i) {
      merged[i].update(selections[i]);
      if (!zone_) DUNLIN_TRY(take_zone(merged[i]));
    }
    for (const json& each : merged) DUNLIN_TRY(add_columns(each));
    DUNLIN_TRY(reader_.scan(kSheetLimits.time_max, [&](Snapshot& context) {
      for (SheetColumn& each : columns_) describe(context, names, each);
      return Result<void>();
    }));
    return write(dialect);
  }

 private:
  // All columns share their times, so the first zone among them serves for all.
  Result<void> take_zone(const json& asked) {
    SeriesRequest request;
    request.stream = asked.at("stream").get<std::string>();
    DUNLIN_TRY(read_arguments("1d", asked.value("options", Words()), request));
    zone_ = request.local;
    DUNLIN_ASSIGN(const std::string own, own_zone(reader_, request.stream));
    if (!zone_ && !own.empty()) {
      DUNLIN_ASSIGN(zone_, TimeZone::from(own));
    }
    return {};
  }

  Result<void> prepare(Snapshot& context, const json& asked, SeriesRequest& request) {
    if (!request.local) request.set_zone(zone_);
    for (const std::string& device : asked.value("devices", Words())) {
      const auto logs = context.catalog->logs_of_device(context.catalog->present_name(device));
      const Result<NodeId> id = NodeId::from_string(device);
      const auto own = id.ok() ? context.catalog->logs_of(*id) : std::span<const Catalog::Log>();
      if (logs.empty() && own.empty())
        return {Errc::invalid_argument, "no device with readings is called " + device};
      request.nodes.push_back(own.empty() ? logs[0]->node : own[0].node);
    }
    DUNLIN_ASSIGN(const auto labelled,
                  LabelledDevices::of(context, asked.value("labels", Words())));
    labelled.narrow(request.nodes);
    return {};
  }

  Result<void> add_columns(const json& asked) {
    SeriesRequest request;
    request.stream = asked.at("stream").get<std::string>();
    request.fields = asked.value("fields", Words());
    for (const auto& [key, values] : asked.value("tags", std::map<std::string, Words>()))
      request.where.push_back({key, values});
    const std::string every = asked.value("every", "");
    if (every.empty())
      return {Errc::invalid_argument, "the format wide needs periods, such as --every 1h"};
    DUNLIN_TRY(read_arguments(every, asked.value("options", Words()), request));
    request.default_to_auto();
    DUNLIN_TRY(reader_.scan(kSheetLimits.time_max,
                            [&](Snapshot& context) { return prepare(context, asked, request); }));
    const auto time = [&](const char* key, UtcMicros open) {
      return std::clamp(asked.value(key, open), -kAnyDistance, kAnyDistance);
    };
    request.time_min = request.start_of(time("from", -kAnyDistance));
    request.time_max = request.bucket_at(time("to", kAnyDistance) - 1).last;
    // They tell how many decimals the readings have.
    for (const char* const extreme : {"min", "max"})
      request.aggregates.push_back(*parse_aggregate(extreme));
    DUNLIN_ASSIGN(const std::optional<View> view, find_view(reader_, request.stream));
    Result<Table> table =
        view ? series_of_view(reader_, *view, request) : reader_.series(request, kSheetLimits);
    if (!table.ok())
      return table.error().code == Errc::too_large ? too_large_sheet() : table.error();
    cells_ += table->rows.size();
    if (cells_ > kSheetRowsMax) return too_large_sheet();
    return add_rows(*table, request, every);
  }

  Result<void> add_rows(Table& table, const SeriesRequest& request, const std::string& every) {
    using Of = SeriesColumn;
    std::map<std::array<std::string, 4>, SheetColumn> found;
    for (SqlValues& row : table.rows) {
      if (row[Of::values].index() == 0) continue;
      const std::array key{plain_text(row[Of::name]), plain_text(row[Of::tags]),
                           plain_text(row[Of::field]), plain_text(row[Of::node])};
      const auto [entry, is_new] = found.try_emplace(key);
      SheetColumn& column = entry->second;
      if (is_new) {
        const Aggregate& named = request.aggregates[0];
        column = {request.stream,
                  key[0],
                  key[3],
                  key[2],
                  named.is_auto() ? plain_text(row.back()) : named.type->name,
                  every,
                  {}};
        if (named.is_auto() && column.aggregate == "time_mean") column.aggregate = "mean";
        DUNLIN_ASSIGN(column.tags, tags_from_json(key[1]));
      }
      for (const std::size_t extreme : {Of::values + 1, Of::values + 2}) {
        const double reading = Datum::of(row[extreme]).as_number().value_or(0);
        column.decimals = std::max(column.decimals, decimals_in(reading));
        column.largest = std::max(column.largest, std::abs(reading));
      }
      column.values[std::get<std::int64_t>(row[Of::time])] = std::move(row[Of::values]);
    }
    for (auto& [key, column] : found) columns_.push_back(std::move(column));
    return {};
  }

  static void describe(Snapshot& context, const DeclaredNames& names, SheetColumn& column) {
    Field declared{column.field};
    const auto stream = context.catalog->streams().find(column.stream);
    if (stream != context.catalog->streams().end()) {
      declared = declared_field(*context.catalog, stream->second, column.node, column.field);
    } else if (const auto* value = ComputedValues::find(context, column.stream).value_or(nullptr)) {
      declared.unit = value->traits(context).value_or(ComputedValue::Traits()).unit;
    }
    const Field field =
        context.metadata->describe(column.stream, column.device, column.tags, declared);
    const Metadata::Sensor said =
        context.metadata->sensor(column.stream, column.device, column.tags);
    const auto own = names.find({column.stream, "", column.device, column.tags});
    Words words{!said.label.empty() || own == names.end() ? said.label : own->second, said.room};
    for (const auto& [key, value] : words[0].empty() ? column.tags : Tags()) {
      if (key != kDatabaseTag && value != said.room) words.push_back(value);
    }
    std::erase(words, "");
    column.sensor = joined(words, " ");
    column.quantity = !field.label.empty()             ? field.label
                      : column.field == kComputedField ? column.stream
                                                       : column.field;
    column.unit = unit_of(field.unit, column.aggregate);
  }

  // A heading names the stream, the device and the tags only where that tells columns apart.
  Words headings() const {
    const auto differ = [this](std::string SheetColumn::* member) {
      return std::ranges::any_of(
          columns_, [&](const auto& each) { return each.*member != columns_[0].*member; });
    };
    const bool devices = differ(&SheetColumn::device), periods = differ(&SheetColumn::every),
               aggregates = periods || differ(&SheetColumn::aggregate);
    const bool databases = std::ranges::any_of(columns_, [this](const SheetColumn& each) {
      return tag_value(each.tags, kDatabaseTag) != tag_value(columns_[0].tags, kDatabaseTag);
    });
    Words all(columns_.size());
    for (int detail = 0; detail < 3; ++detail) {
      const std::multiset<std::string> former(all.begin(), all.end());
      for (std::size_t i = 0; i < all.size(); ++i) {
        const SheetColumn& each = columns_[i];
        if (detail > 0 && former.count(all[i]) == 1) continue;
        Words sensor{devices ? each.device : "", detail > 0 ? each.stream : "", each.sensor};
        for (const auto& [key, value] : detail > 1 ? each.tags : Tags()) {
          if (key != kDatabaseTag || databases)
            sensor.push_back((key == kDatabaseTag ? "database" : key) + "=" + value);
        }
        Words notes{each.unit, aggregates ? meaning_of(each, periods) : ""};
        std::erase(sensor, "");
        std::erase(notes, "");
        all[i] = joined(sensor, " ") + (sensor.empty() ? "" : ": ") + each.quantity +
                 (notes.empty() ? "" : " (" + joined(notes) + ")");
      }
    }
    return all;
  }

  Result<Spreadsheet> write(const CsvDialect& dialect) const {
    std::set<UtcMicros> times;
    for (const SheetColumn& column : columns_) {
      for (const auto& [time, value] : column.values) times.insert(time);
    }
    if (columns_.size() > kSheetWidthMax || times.size() * columns_.size() > kSheetCellsMax)
      return too_large_sheet();
    Spreadsheet out{kByteOrderMark + std::string("time"), std::ssize(times)};
    for (const std::string& each : headings()) dialect.append(out.text += dialect.delimiter, each);
    for (const UtcMicros time : times) {
      out.text += "\r\n" + csv_time(time, zone_.value_or(TimeZone()));
      for (const SheetColumn& column : columns_) {
        out.text += dialect.delimiter;
        const auto value = column.values.find(time);
        if (value == column.values.end()) continue;
        if (const auto* const real = std::get_if<double>(&value->second)) {
          dialect.append_number(out.text, column.text_of(*real));
        } else {
          dialect.append(out.text, view_of(value->second));
        }
      }
    }
    out.text += "\r\n";
    return out;
  }

  Reader& reader_;
  std::optional<TimeZone> zone_;
  std::vector<SheetColumn> columns_;
  std::size_t cells_ = 0;
};

}  // namespace

double without_noise(double number) {
  if (!(std::abs(number) < 1e9) || with_digits(number, 12) == number) return number;
  // A difference of large numbers has noise in more digits, such as 8.199999999953434.
  const double brief = with_digits(number, 7);
  return brief == with_digits(number, 11) ? brief : with_digits(number, 13);
}

Result<CsvDialect> dialect_in(const json& request) {
  const std::string decimal = request.value("decimal", ".");
  const std::string delimiter = request.value("delimiter", decimal == "," ? ";" : ",");
  if ((decimal != "." && decimal != ",") || delimiter == decimal ||
      (delimiter != "," && delimiter != ";" && delimiter != "\t"))
    return {
        Errc::invalid_argument,
        "the decimal sign is a point or a comma, and the delimiter is a comma, a semicolon or a "
        "tab; they must differ"};
  return CsvDialect{delimiter[0], decimal[0]};
}

Result<Spreadsheet> export_wide(Reader& reader, const json& request) try {
  return WideExport(reader).run(request);
} catch (const json::exception& error) {
  return unreadable(error);
}

Result<Spreadsheet> export_query(Reader& reader, const json& request) try {
  if (!request.value("labels", Words()).empty())
    return {Errc::invalid_argument, "labels cannot filter a query; join the table device_labels"};
  DUNLIN_ASSIGN(const std::optional<TimeZone> zone, zone_in(request));
  DUNLIN_ASSIGN(const CsvDialect dialect, dialect_in(request));
  DUNLIN_TRY(reader.show_originals(request.value("original", false)));
  const auto time = [&](const char* key) {
    return request.contains(key) ? std::optional(request[key].get<UtcMicros>()) : std::nullopt;
  };
  reader.read_set() = {};
  reader.use_zone(request.value("timezone", ""));
  DUNLIN_ASSIGN(const Table table, reader.query(with_time_range(request["sql"].get<std::string>(),
                                                                time("from"), time("to")),
                                                {}, kSheetLimits));
  if (table.truncated) return too_large_sheet();
  // The start of a local bucket keeps its own zone, so that a day keeps its date.
  std::vector<std::optional<TimeZone>> zones;
  for (const ColumnType& type : reader.column_types()) {
    zones.emplace_back();
    if (type.name == "time")
      zones.back() = type.zone.empty() ? zone.value_or(TimeZone())
                                       : TimeZone::from(type.zone).value_or(TimeZone());
  }
  Spreadsheet out{kByteOrderMark, std::ssize(table.rows)};
  for (const std::string& name : table.columns) {
    dialect.append(out.text, name);
    out.text +=
        &name == &table.columns.back() ? std::string("\r\n") : std::string(1, dialect.delimiter);
  }
  for (const SqlValues& row : table.rows) {
    for (std::size_t i = 0; i < row.size(); ++i) {
      const auto* const whole = std::get_if<std::int64_t>(&row[i]);
      const auto* const real = std::get_if<double>(&row[i]);
      if (zones[i] && whole != nullptr && !is_open_end(*whole)) {
        out.text += csv_time(*whole, zones[i]);
      } else if (real != nullptr) {
        dialect.append_number(out.text, decimal_text(without_noise(*real)));
      } else {
        dialect.append(out.text, view_of(row[i]));
      }
      out.text += i + 1 == row.size() ? std::string("\r\n") : std::string(1, dialect.delimiter);
    }
  }
  return out;
} catch (const json::exception& error) {
  return unreadable(error);
}

}  // namespace dunlin::query
