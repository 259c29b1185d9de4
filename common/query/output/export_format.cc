#include "common/query/output/export_format.h"

#define ZLIB_CONST
#include <zlib.h>
#include <zstd.h>

#include <algorithm>
#include <cmath>
#include <utility>

#include "common/base/check.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"

namespace dunlin::query {

namespace {

// In a name, a backslash is an ordinary character unless a delimiter follows. So the protocol
// cannot hold one at the end, and we add an underscore. It cannot hold a line break either.
std::string escaped_name(std::string_view text, std::string_view delimiters) {
  std::string out;
  for (const char c : text) {
    if (c == '\n' || std::ranges::find(delimiters, c) != delimiters.end()) out += '\\';
    out += c == '\n' ? 'n' : c;
  }
  if (text.ends_with('\\')) out += '_';
  return out;
}

std::string line_value(const SqlValue& value, FieldType type) {
  const std::string text = plain_text(value);
  if (std::holds_alternative<std::string>(value)) return quoted_line_text(text);
  if (std::holds_alternative<double>(value)) return text;
  if (type == FieldType::boolean) return text == "0" ? "false" : "true";
  return type == FieldType::int64 ? text + "i" : text;
}

constexpr int kGzipWindow = 15 + 16;
constexpr std::size_t kMemberTextMax = 64 << 20;

std::string gzip_member(std::string_view text) {
  z_stream stream{};
  DUNLIN_CHECK(deflateInit2(&stream, Z_DEFAULT_COMPRESSION, Z_DEFLATED, kGzipWindow, 8,
                            Z_DEFAULT_STRATEGY) == Z_OK);
  std::string out(deflateBound(&stream, text.size()), '\0');
  stream.next_in = as_bytes(text).data();
  stream.avail_in = static_cast<uInt>(text.size());
  stream.next_out = reinterpret_cast<Bytef*>(out.data());
  stream.avail_out = static_cast<uInt>(out.size());
  DUNLIN_CHECK(deflate(&stream, Z_FINISH) == Z_STREAM_END);
  out.resize(stream.total_out);
  deflateEnd(&stream);
  return out;
}

std::string zstd_frame(std::string_view text) {
  std::string out(ZSTD_compressBound(text.size()), '\0');
  const std::size_t size =
      ZSTD_compress(out.data(), out.size(), text.data(), text.size(), ZSTD_CLEVEL_DEFAULT);
  DUNLIN_CHECK(!ZSTD_isError(size));
  out.resize(size);
  return out;
}

std::optional<std::string> take_gzip_member(std::string_view& bytes) {
  z_stream stream{};
  DUNLIN_CHECK(inflateInit2(&stream, kGzipWindow) == Z_OK);
  stream.next_in = as_bytes(bytes).data();
  stream.avail_in = static_cast<uInt>(bytes.size());
  std::string out;
  int state = Z_OK;
  while (state == Z_OK && out.size() < kMemberTextMax) {
    constexpr uInt kStep = 64 * 1024;
    out.resize(stream.total_out + kStep);
    stream.next_out = reinterpret_cast<Bytef*>(out.data()) + stream.total_out;
    stream.avail_out = kStep;
    state = inflate(&stream, Z_NO_FLUSH);
  }
  out.resize(stream.total_out);
  bytes.remove_prefix(stream.total_in);
  inflateEnd(&stream);
  return state == Z_STREAM_END ? std::optional(std::move(out)) : std::nullopt;
}

std::optional<std::string> take_zstd_frame(std::string_view& bytes) {
  const std::size_t packed = ZSTD_findFrameCompressedSize(bytes.data(), bytes.size());
  const unsigned long long size = ZSTD_getFrameContentSize(bytes.data(), bytes.size());
  if (ZSTD_isError(packed) || size > kMemberTextMax) return std::nullopt;
  std::string out(static_cast<std::size_t>(size), '\0');
  if (ZSTD_isError(ZSTD_decompress(out.data(), out.size(), bytes.data(), packed)))
    return std::nullopt;
  bytes.remove_prefix(packed);
  return out;
}

}  // namespace

std::string csv_time(UtcMicros time, const std::optional<TimeZone>& zone) {
  if (zone) time += zone->offset_at(time / 1'000'000) * 1'000'000;
  std::string text = utc_text(time);
  text.insert(text.size() - 1, std::to_string(1000 + (time % 1000 + 1000) % 1000).substr(1));
  if (zone) {
    text.erase(text.find(time % 1'000'000 == 0 ? '.' : 'Z'));
    std::ranges::replace(text, 'T', ' ');
  }
  return text;
}

void CsvDialect::append(std::string& out, const ValueView& value) const {
  const auto* const text = std::get_if<std::string_view>(&value);
  if (text != nullptr && delimiter != ',' && text->find(delimiter) != text->npos) {
    out += double_quoted(escape_formula(*text));
  } else if (decimal != '.' && std::holds_alternative<double>(value)) {
    append_number(out, plain_text(std::get<double>(value)));
  } else {
    append_csv(out, value);
  }
}

void CsvDialect::append_number(std::string& out, std::string number) const {
  std::ranges::replace(number, '.', decimal);
  out += number;
}

std::string escaped_measurement(std::string_view name) {
  // A line that begins with '#' would be a comment.
  return (name.starts_with('#') ? "\\" : "") + escaped_name(name, ", \"");
}

std::string escaped_line_key(std::string_view name) {
  return escaped_name(name, ",= ");
}

std::string escaped_field_key(std::string_view name) {
  return escaped_name(name, ",= \"");
}

std::string quoted_line_text(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  return out + '"';
}

ExportFormat::ExportFormat(std::string format, std::vector<Field> fields,
                           std::optional<TimeZone> zone, CsvDialect dialect)
    : format_(std::move(format)),
      fields_(std::move(fields)),
      zone_(std::move(zone)),
      dialect_(dialect) {
  for (const Field& field : fields_) positions_.emplace(field.name, positions_.size());
  if (!has_field("name")) return;
  if (format_ != "line" && fields_[positions_.at("name")].type != FieldType::tag) return;
  device_key_ = "device_name";
  while (has_field(device_key_)) device_key_ += "_2";
}

std::size_t ExportFormat::position_of(const std::string& name, std::size_t guess) const {
  if (guess < fields_.size() && fields_[guess].name == name) return guess;
  const auto found = positions_.find(name);
  return found == positions_.end() ? fields_.size() : found->second;
}

bool ExportFormat::has_all_of(const Reading& reading) const {
  std::size_t next = 0;
  const auto is_known = [&](const auto& named) {
    next = position_of(named.first, next) + 1;
    return next <= fields_.size();
  };
  return std::ranges::all_of(reading.tags, is_known) &&
         std::ranges::all_of(reading.fields, is_known);
}

std::string ExportFormat::header() const {
  if (format_ != "csv") return "";
  std::string line = std::string("time") + dialect_.delimiter + device_key_;
  for (const Field& field : fields_) {
    std::string column = field.name;
    if (column == device_key_ || column == "time") {
      while (has_field(column)) column += "_2";
    }
    dialect_.append(line += dialect_.delimiter, column);
  }
  return line + "\r\n";
}

std::string ExportFormat::line(const Reading& reading) const {
  if (format_ == "csv") return csv(reading);
  return format_ == "line" ? line_protocol(reading) : format_json(reading) + "\n";
}

std::string ExportFormat::csv(const Reading& reading) const {
  std::vector<ValueView> cells(fields_.size());
  std::size_t next = 0;
  const auto place = [&](const std::string& name, const ValueView& value) {
    const std::size_t position = position_of(name, next);
    cells.at(position) = value;
    next = position + 1;
  };
  for (const auto& [key, value] : reading.tags) place(key, value);
  for (const auto& [name, value] : reading.fields) place(name, view_of(value));
  std::string line;
  line.reserve(64 + 16 * cells.size());
  if (const auto* time = std::get_if<std::int64_t>(&reading.time))
    append_csv(line, csv_time(*time, zone_));
  dialect_.append(line += dialect_.delimiter, reading.name.empty() ? reading.node : reading.name);
  for (const ValueView& cell : cells) dialect_.append(line += dialect_.delimiter, cell);
  line += "\r\n";
  return line;
}

std::string ExportFormat::line_protocol(const Reading& reading) const {
  const bool is_point =
      std::ranges::any_of(reading.tags, [](const auto& tag) { return tag.first == kDatabaseTag; });
  std::string values;
  std::int64_t nanos = 0;
  for (const auto& [name, value] : reading.fields) {
    if (name == kNanosField && (is_point || value == SqlValue(std::int64_t{0}))) {
      if (const auto* rest = std::get_if<std::int64_t>(&value))
        nanos = std::clamp<std::int64_t>(*rest, 0, 999);
      continue;
    }
    if (const auto* real = std::get_if<double>(&value); real != nullptr && !std::isfinite(*real))
      continue;
    values += (values.empty() ? " " : ",") +
              escaped_field_key(is_point ? written_field_name(name) : name) + "=" +
              line_value(value, fields_[positions_.at(name)].type);
  }
  if (values.empty()) return "";
  std::string line = escaped_measurement(reading.stream);
  const bool has_device = !reading.name.empty() || !reading.node.empty();  // a group has none
  if (has_device && (names_points_ || !is_point))
    line += "," + device_key_ + "=" +
            escaped_line_key(reading.name.empty() ? reading.node : reading.name);
  for (const auto& [key, value] : reading.tags)
    line += "," + escaped_line_key(key) + "=" + escaped_line_key(value);
  line += values;
  if (const auto* micros = std::get_if<std::int64_t>(&reading.time)) {
    std::int64_t time = 0;
    const bool fits = !__builtin_mul_overflow(*micros, 1000, &time) &&
                      !__builtin_add_overflow(time, nanos, &time);
    line += " " + (fits ? std::to_string(time) : std::to_string(*micros) + "000");
  }
  return line + "\n";
}

std::string compressed(std::string_view text, const std::string& method) {
  if (method == "gzip") return gzip_member(text);
  return method == "zstd" ? zstd_frame(text) : std::string(text);
}

std::optional<std::string> take_decompressed(std::string_view& bytes, const std::string& method) {
  if (method == "gzip") return take_gzip_member(bytes);
  if (method == "zstd") return take_zstd_frame(bytes);
  return std::string(std::exchange(bytes, {}));
}

}  // namespace dunlin::query
