#include "common/storage/logs/expired.h"

#include <sstream>

#include "common/core/codec/cbor.h"
#include "common/core/codec/column_reader.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/tags.h"
#include "common/storage/meta.h"

namespace dunlin::storage {

namespace {

std::string expired_key(std::int64_t log) {
  return "expired " + std::to_string(log);
}

Result<std::uint64_t> bits_of_streams(ByteView ids) {
  CborReader reader(ids);
  DUNLIN_ASSIGN(const std::uint64_t count, reader.array());
  std::uint64_t bits = 0;
  for (std::uint64_t i = 0; i < count; ++i) {
    DUNLIN_ASSIGN(const std::uint64_t id, reader.uint());
    bits |= ExpiredReadings::bit_of(id);
  }
  return bits;
}

constexpr std::string_view kUnknownFields = "*";
constexpr std::size_t kExpiredBytesMax = 32 << 10;  // for each stream of a node

// The stream "" stands for all streams.
std::string expired_key(const NodeId& node, const std::string& stream) {
  return "expired_fields " + node.to_string() + " " + stream;
}

ExpiredFields parse_expired(const std::string& text) {
  ExpiredFields all;
  std::set<std::string>* fields = nullptr;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with('{')) fields = &all[line];
    if (line.starts_with(' ') && fields != nullptr) fields->insert(line.substr(1));
  }
  return all;
}

std::string expired_text(const ExpiredFields& all) {
  std::string text;
  for (const auto& [tags, fields] : all) {
    text += tags + '\n';
    for (const std::string& field : fields) text += ' ' + field + '\n';
  }
  return text.size() > kExpiredBytesMax ? std::string(kUnknownFields) : text;
}

// Reads the columns of one schema, and adds its series and fields to an expired_text().
Result<std::string> add_expired(const std::string& known, const std::vector<Field>& fields,
                                std::size_t rows, ColumnReader& in) {
  std::vector<CellColumn> columns(fields.size());
  std::vector<std::size_t> next_text(fields.size());
  for (CellColumn& column : columns) DUNLIN_TRY(in.field(rows, column));
  ExpiredFields all = parse_expired(known);
  std::set<std::string> seen;  // the tags of a row, and which values it has
  std::vector<std::string_view> texts(fields.size());
  std::string pattern;
  for (std::size_t row = 0, bytes = 0; row < rows && bytes <= kExpiredBytesMax; ++row) {
    pattern.clear();
    for (std::size_t i = 0; i < fields.size(); ++i) {
      const CellColumn& column = columns[i];
      texts[i] = {};
      if (fields[i].type == FieldType::tag && column.tag(row) == CellTag::text)
        pattern += texts[i] =
            column.dictionary[static_cast<std::size_t>(column.texts[next_text[i]++])];
      pattern += column.tag(row) == CellTag::missing ? '\xfe' : '\xff';  // neither is in UTF-8
    }
    if (!seen.insert(pattern).second) continue;
    Tags tags;
    for (std::size_t i = 0; i < fields.size(); ++i) {
      if (!texts[i].empty()) tags.emplace_back(fields[i].name, texts[i]);
    }
    std::ranges::sort(tags);
    const auto [series, fresh] = all.try_emplace(tags_json(tags));
    if (fresh) bytes += series->first.size();
    for (std::size_t i = 0; i < fields.size(); ++i) {
      if (fields[i].type != FieldType::tag && columns[i].tag(row) != CellTag::missing &&
          series->second.insert(fields[i].name).second)
        bytes += fields[i].name.size();
    }
  }
  return expired_text(all);
}

// Adds the fields of a segment to `changed`, which has new values for the table `meta`.
Result<void> find_expired_fields(Connection& db, const LogId& log, std::int64_t segment,
                                 std::map<std::string, std::string>& changed) {
  DUNLIN_ASSIGN(Statement body, db.prepare("SELECT body FROM segments WHERE id = ?1", segment));
  DUNLIN_TRY(body.step());
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(body.blob(0)));
  DUNLIN_ASSIGN(const Bytes payload, payload_of(header));
  ColumnReader in(payload, static_cast<std::size_t>(header.last - header.first + 1));
  DUNLIN_TRY(in.operations());
  for (std::size_t i = 0; i < in.shapes().size(); ++i) {
    const ColumnShape& shape = in.shapes()[i];
    ColumnReader::SamplesColumns samples;
    DUNLIN_TRY(in.samples(i, samples, false));
    DUNLIN_ASSIGN(
        Statement select,
        db.cached("SELECT definition FROM streams WHERE node = ?1 AND epoch = ?2 AND id = ?3"));
    DUNLIN_TRY(select.with(log.node.bytes, log.epoch.value, shape.stream).step());
    DUNLIN_ASSIGN(const Op op, decode_op(select.blob(0)));
    const auto* const define = std::get_if<Define>(&op);
    if (define == nullptr || define->schema.fields.size() != shape.fields)
      return {Errc::corrupt, "readings do not match their definition"};
    const std::string key = expired_key(log.node, define->schema.name);
    DUNLIN_ASSIGN(std::string known, read_meta(db, key));
    if (changed.contains(key)) known = changed[key];
    if (known == kUnknownFields || is_internal_stream(define->schema.name)) {
      for (std::uint64_t n = 0; n < shape.fields; ++n) DUNLIN_TRY(in.skip_field(samples.rows));
      continue;
    }
    DUNLIN_ASSIGN(std::string text, add_expired(known, define->schema.fields, samples.rows, in));
    if (text != known) changed[key] = std::move(text);
  }
  return {};
}

}  // namespace

Result<std::optional<ExpiredFields>> read_expired_fields(Connection& db, const NodeId& node,
                                                         const std::string& stream) {
  DUNLIN_ASSIGN(const std::string of_all, read_meta(db, expired_key(node, "")));
  DUNLIN_ASSIGN(const std::string text, read_meta(db, expired_key(node, stream)));
  if (of_all == kUnknownFields || text == kUnknownFields) return std::optional<ExpiredFields>();
  return std::optional(parse_expired(text));
}

Result<ExpiredReadings> read_expired(Connection& db, std::int64_t log) {
  DUNLIN_ASSIGN(const std::string text, read_meta(db, expired_key(log)));
  ExpiredReadings out;
  if (!text.empty()) std::istringstream(text) >> out.times.first >> out.times.last >> out.streams;
  return out;
}

Result<void> note_expired(Connection& db, std::int64_t log, const LogId& id, Interval entries) {
  DUNLIN_ASSIGN(ExpiredReadings all, read_expired(db, log));
  DUNLIN_ASSIGN(Statement rows, db.cached(R"sql(
SELECT streams, time_min, time_max,
  (SELECT ifnull(min(time_min), 1) FROM anchored_spans WHERE segment = gone.id),
  (SELECT ifnull(max(time_max), 0) FROM anchored_spans WHERE segment = gone.id), id
FROM segments gone WHERE log = ?1 AND first BETWEEN ?2 AND ?3 AND last <= ?3 AND readings > 0)sql"));
  std::map<std::string, std::string> changed;
  rows.with(log, entries.first, entries.last);
  DUNLIN_FOR_EACH_ROW(rows) {
    const Result<std::uint64_t> bits = bits_of_streams(rows.blob(0));
    all.streams |= bits.ok() ? *bits : ~std::uint64_t{0};  // damage must not stop retention
    if (const Result<void> found = find_expired_fields(db, id, rows.integer(5), changed);
        !found.ok()) {
      if (sqlite3_get_autocommit(db.raw()) != 0) return found;  // SQLite has rolled back
      changed[expired_key(id.node, "")] = kUnknownFields;
    }
    TimeSpan times;
    times.extend({rows.integer(1), rows.integer(2)});
    times.extend({rows.integer(3), rows.integer(4)});
    all.times.extend(times.empty() ? TimeSpan{kAllTimes.first, kAllTimes.first} : times);
  }
  for (const auto& [key, text] : changed) DUNLIN_TRY(write_meta(db, key, text));
  if (all.times.empty()) return {};
  return write_meta(db, expired_key(log),
                    std::to_string(all.times.first) + " " + std::to_string(all.times.last) + " " +
                        std::to_string(all.streams));
}

}  // namespace dunlin::storage
