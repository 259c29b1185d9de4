#include "common/core/replication/origin/stream_mapping.h"

#include <algorithm>
#include <array>
#include <bitset>
#include <cstring>
#include <set>
#include <span>

#include "common/base/row_parts.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/core/codec/cbor.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/limits.h"
#include "common/core/log/points.h"
#include "common/core/log/stream_quota.h"

namespace dunlin::replication {

namespace {

// The maximum number of bytes for a row's array header and timestamp.
constexpr std::size_t kRowOverhead = 12;

// The maximum number of bytes that a decimal number takes in an entry after it is scaled to its
// field's number of decimal places. A number that overflows an int64 is stored as text.
constexpr std::size_t kScaledBytesMax = 24;

// Ranks field types. A field's type changes only to a higher rank when a value does not fit. Text
// ranks lowest, because a field of any type may hold text.
constexpr int rank(FieldType type) {
  switch (type) {
    case FieldType::text:
    case FieldType::tag:
      return 0;
    case FieldType::boolean:
      return 1;
    case FieldType::int64:
      return 2;
    case FieldType::float64:
      return 3;
    case FieldType::decimal:
      break;
  }
  return 4;
}

void widen(Field& field, FieldType type, int decimals) {
  if (rank(type) > rank(field.type)) field.type = type;
  if (decimals > field.decimals) field.decimals = static_cast<std::uint8_t>(decimals);
}

// Widens the type of `field` so that it can represent the value `cell`. `decimals` is the number of
// decimal places in the schema with which the value arrived.
void widen(Field& field, const Cell& cell, int decimals) {
  switch (cell.kind) {
    case Cell::Kind::missing:
    case Cell::Kind::text:
      return;
    case Cell::Kind::integer:
      decimals += cell.decimals;
      return widen(field, decimals > 0 ? FieldType::decimal : FieldType::int64, decimals);
    case Cell::Kind::real:
      return widen(field, FieldType::float64, 0);
    case Cell::Kind::boolean:
      return widen(field, FieldType::boolean, 0);
  }
}

// Returns mantissa / 10^decimals as text.
std::string decimal_text(std::int64_t mantissa, int decimals) {
  std::string digits = std::to_string(mantissa);
  if (decimals < 0) return digits + "e" + std::to_string(-decimals);
  const std::size_t sign = mantissa < 0 ? 1 : 0;
  const auto places = static_cast<std::size_t>(decimals);
  if (digits.size() - sign <= places) digits.insert(sign, places + 1 + sign - digits.size(), '0');
  if (places > 0) digits.insert(digits.size() - places, 1, '.');
  return digits;
}

// Makes `cell` a text, which it appends to the `buffer` of the cell's batch.
void store_text(Cell& cell, std::string& buffer, std::string_view text) {
  cell.kind = Cell::Kind::text;
  cell.text_offset = buffer.size();
  cell.text_size = static_cast<std::uint32_t>(text.size());
  buffer.append(text);
}

// Multiplies a cell's integer by 10^shift. Returns false, and changes nothing, if that overflows.
bool scale_cell(Cell& cell, int shift) {
  std::int64_t scaled = cell.integer;
  for (int i = 0; i < shift; ++i) {
    if (__builtin_mul_overflow(scaled, std::int64_t{10}, &scaled)) return false;
  }
  cell.integer = scaled;
  return true;
}

bool has_only_ascii(std::string_view text) {
  std::uint64_t bits = 0, word = 0;
  for (; text.size() >= sizeof word; text.remove_prefix(sizeof word)) {
    std::memcpy(&word, text.data(), sizeof word);
    bits |= word;
  }
  for (const char c : text) bits |= static_cast<unsigned char>(c);
  return (bits & 0x8080'8080'8080'8080) == 0;
}

// Copies the part of the buffer `from` that has the texts of `cells`, and returns what to add to
// their offsets, modulo 2^64. Does nothing if that part is larger than the texts are one by one.
std::optional<std::uint64_t> copy_texts_at_once(std::span<const Cell> cells,
                                                const std::string& from, std::string& to) {
  std::uint64_t low = from.size(), high = 0, sum = 0;
  for (const Cell& cell : cells) {
    if (cell.kind != Cell::Kind::text) continue;
    low = std::min(low, cell.text_offset);
    high = std::max(high, cell.text_offset + cell.text_size);
    sum += cell.text_size;
  }
  if (high < low || high - low > sum) return std::nullopt;
  const std::uint64_t distance = to.size() - low;
  to.append(from, static_cast<std::size_t>(low), static_cast<std::size_t>(high - low));
  return distance;
}

StreamMapping::Column column_for(const Field& field, const std::vector<Field>& stored,
                                 std::size_t position) {
  static_assert(kFieldsMax <= 256);
  return {static_cast<std::uint8_t>(position), stored[position].type,
          static_cast<std::int16_t>(stored[position].decimals - field.decimals)};
}

// Returns whether map_stream() accepts `field` and keeps `stored`, for any values that fit.
bool adds_nothing(const Field& field, const Field& stored) {
  if (field.type == FieldType::tag || stored.type == FieldType::tag)
    return field == stored && !has_metadata(field) && field.unit.empty() && field.decimals == 0;
  // Only decimals have places. Any other type that claims some is refused or widens.
  const bool has_places = stored.decimals > 0;
  if ((has_places && stored.type != FieldType::decimal) ||
      (field.decimals > 0 && field.type == FieldType::text))
    return false;
  return rank(field.type) <= rank(stored.type) && field.decimals <= stored.decimals &&
         (field.unit.empty() || field.unit == stored.unit) &&
         (!has_metadata(field) ||
          ((field.kind == FieldKind::unknown || field.kind == stored.kind) &&
           (field.label.empty() || field.label == stored.label) &&
           (field.states.empty() || field.states == stored.states) && check_metadata(field).ok()));
}

// Records a cell that is no UTF-8, or that its column cannot hold.
[[gnu::cold]] void note_odd_cell(RowCheck& check, const StreamSchema& schema, std::size_t index,
                                 const Cell& cell) {
  const Field& field = schema.fields[index];
  const bool text = cell.kind == Cell::Kind::text;
  if (!text && field.type != FieldType::tag) {
    check.fits = false;
  } else if (!check.error) {
    check.error = Error{Errc::invalid_argument,
                        (text ? "field " : "tag ") + field.name + " of stream " + schema.name +
                            (text ? " has text that is not UTF-8" : " is not text")};
  }
}

Result<void> check_schema(const StreamSchema& incoming) {
  if (incoming.fields.empty())
    return {Errc::invalid_argument, "stream " + incoming.name + " has no fields"};
  for (std::size_t i = 0; i < incoming.fields.size(); ++i) {
    DUNLIN_TRY(check_metadata(incoming.fields[i]));
    for (std::size_t j = 0; j < i; ++j) {
      if (incoming.fields[i].name == incoming.fields[j].name) {
        return {Errc::invalid_argument,
                "stream " + incoming.name + " has two fields " + incoming.fields[i].name};
      }
    }
  }
  return {};
}

Result<void> check_limits(const StreamSchema& next) {
  const bool named = !next.name.empty() && next.name.size() <= kNameBytesMax;
  const bool sane = std::all_of(next.fields.begin(), next.fields.end(), [](const Field& f) {
    return !f.name.empty() && f.name.size() <= kNameBytesMax && f.unit.size() <= kNameBytesMax &&
           f.decimals <= 18;
  });
  if (!named || !sane || next.fields.size() > kFieldsMax) {
    return {Errc::invalid_argument, "stream " + next.name +
                                        ": names have 1 to 128 bytes, and there are at most 256 "
                                        "fields of at most 18 decimals"};
  }
  return {};
}

// Drops the labels and states for which an entry has no room, so that they never cost a reading.
// Returns whether it has dropped any.
bool shed_labels(StreamSchema& schema) {
  bool dropped = false;
  std::size_t bytes = 1024;  // an upper bound of the definition's size
  for (const Field& field : schema.fields) bytes += 12 + field.name.size() + field.unit.size();
  for (Field& field : schema.fields) {
    bytes += field.label.size();
    for (const StateName& state : field.states) bytes += 5 + state.value.size() + state.name.size();
    if (bytes <= kEntryOpsBytesMax) continue;
    dropped = dropped || !field.label.empty() || !field.states.empty();
    field.label.clear();
    field.states.clear();
  }
  return dropped;
}

std::set<std::string_view> field_names_of(const StreamSchema& schema) {
  std::set<std::string_view> names;
  for (const Field& field : schema.fields) names.insert(field.name);
  return names;
}

bool is_adopted(const Define& define, std::size_t place) {
  return std::ranges::binary_search(define.adopted, static_cast<std::uint8_t>(place));
}

void add_adopted(Define& define, const Field& field) {
  define.adopted.push_back(static_cast<std::uint8_t>(define.schema.fields.size()));
  define.schema.fields.push_back(without_metadata(field));
}

// Keeps the adopted fields that are still `offered` and leave room. The incoming ones become own.
// The room goes first to the `preferred` fields, in their order, even if they are not adopted yet.
Define review_adopted(const Define& latest, const StreamSchema& incoming,
                      const std::set<std::string_view>& offered,
                      const std::vector<const Field*>& preferred) {
  const std::vector<Field>& fields = latest.schema.fields;
  std::set<std::string_view> own = field_names_of(incoming);
  for (std::size_t i = 0; i < fields.size(); ++i) {
    if (!is_adopted(latest, i)) own.insert(fields[i].name);
  }
  std::set<std::string_view> kept = own;
  for (const Field* const field : preferred) {
    if (kept.size() < kFieldsMax) kept.insert(field->name);
  }
  Define out{latest.id, latest.version, {latest.schema.name, {}}, latest.token};
  for (std::size_t i = 0; i < fields.size(); ++i) {
    if (is_adopted(latest, i) && !offered.contains(fields[i].name)) continue;
    if (own.contains(fields[i].name)) {
      out.schema.fields.push_back(fields[i]);
    } else if (kept.contains(fields[i].name) || kept.size() < kFieldsMax) {
      kept.insert(fields[i].name);
      add_adopted(out, fields[i]);
    }
  }
  return out;
}

}  // namespace

Result<StreamMapping> map_stream(const StreamSchema& incoming, const Rows& rows,
                                 const Define& latest, std::uint64_t next_id) {
  DUNLIN_TRY(check_schema(incoming));
  if (rows.fields() != incoming.fields.size()) {
    return {Errc::invalid_argument,
            "rows of stream " + incoming.name + " have " + std::to_string(rows.fields()) +
                " cells, but its schema has " + std::to_string(incoming.fields.size())};
  }
  const bool known = latest.id != 0;
  StreamMapping mapping{.incoming = incoming, .latest = latest};
  std::vector<std::size_t> positions;
  StreamSchema& next = mapping.latest.schema;
  next.name = incoming.name;
  for (std::size_t i = 0; i < incoming.fields.size(); ++i) {
    const Field& field = incoming.fields[i];
    if (field.type == FieldType::text && field.decimals > 0)
      return {Errc::invalid_argument, "the text field " + field.name + " cannot have decimals"};
    auto same = std::find_if(next.fields.begin(), next.fields.end(),
                             [&](const Field& f) { return f.name == field.name; });
    positions.push_back(static_cast<std::size_t>(same - next.fields.begin()));
    if (same == next.fields.end()) same = next.fields.insert(same, field);
    if (field.type == FieldType::tag) {
      *same = {field.name, FieldType::tag, "", 0};
      continue;
    }
    if (same->type == FieldType::tag) *same = field;
    merge_metadata(*same, field);
    widen(*same, field.type, field.decimals);
    for (std::size_t row = 0; row < rows.size(); ++row) {
      widen(*same, rows.cell(row, i), field.decimals);
    }
  }
  DUNLIN_TRY(check_limits(next));
  mapping.labels_dropped = shed_labels(next);
  next.fields.shrink_to_fit();
  mapping.defines = !known || next != latest.schema;
  if (mapping.defines) {
    mapping.latest.id = next_id;
    mapping.latest.version = known ? latest.version + 1 : 1;
    Bytes canonical;
    CborWriter writer(canonical);
    encode_op(writer, mapping.latest);
    if (canonical.size() > kEntryOpsBytesMax) {
      return {Errc::too_large, "the schema of stream " + incoming.name + " does not fit an entry"};
    }
  }
  for (std::size_t i = 0; i < positions.size(); ++i)
    mapping.columns.push_back(column_for(incoming.fields[i], next.fields, positions[i]));
  return mapping;
}

Result<StreamMapping> map_shared_stream(const StreamSchema& incoming, const Rows& rows,
                                        const Define& latest, std::uint64_t next_id,
                                        std::vector<const Define*> others, bool adopts) {
  constexpr std::size_t kCostMax = 32 * 1024;  // enough for all fields, unless their names are long
  constexpr std::uint8_t kAdoptedDecimalsMax = 6;  // with more, ordinary numbers would overflow
  if (others.empty() && latest.adopted.empty()) return map_stream(incoming, rows, latest, next_id);
  // Small schemas go first, so that a wide one does not crowd them out.
  std::ranges::stable_sort(others, {}, [](const Define* each) {
    return each->schema.fields.size() - each->adopted.size();
  });
  std::vector<const Field*> offers;
  std::set<std::string_view> offered;
  for (const Define* const other : others) {
    for (std::size_t i = 0; i < other->schema.fields.size(); ++i) {
      const Field& field = other->schema.fields[i];
      if (field.type != FieldType::tag && !is_adopted(*other, i) &&
          offered.insert(field.name).second)
        offers.push_back(&field);
    }
  }
  if (!adopts) offers.clear();
  DUNLIN_ASSIGN(
      StreamMapping mapping,
      map_stream(incoming, rows, review_adopted(latest, incoming, offered, offers), next_id));
  Define& next = mapping.latest;
  for (const Field& field : next.schema.fields) offered.erase(field.name);
  if (std::ranges::count(next.schema.fields, kDatabaseTag, &Field::name) > 0) {
    std::size_t cost = definition_cost(next.schema);
    for (const Field* const field : offers) {
      if (!offered.contains(field->name)) continue;
      cost += definition_cost(*field);
      if (cost > kCostMax || next.schema.fields.size() >= kFieldsMax) break;
      // Such a name would stay ambiguous in SQL after a purge of the other writer's readings.
      const auto is_twin = [field](const Field& own) {
        return own.name.size() == field->name.size() && lower(own.name) == lower(field->name);
      };
      if (std::ranges::any_of(next.schema.fields, is_twin)) continue;
      add_adopted(next, *field);
      next.schema.fields.back().decimals = std::min(field->decimals, kAdoptedDecimalsMax);
    }
  }
  if (!mapping.defines && next.schema != latest.schema) {
    mapping.defines = true;
    next.id = next_id;
    next.version += 1;
  }
  return mapping;
}

void reuse_definition(StreamMapping& mapping, const std::vector<Define>& earlier) {
  constexpr int kCopiesMax = 3;
  Define& next = mapping.latest;
  const Define *same = nullptr, *newest = nullptr;
  int copies = 0;
  for (const Define& define : earlier) {
    if (define.schema.name != next.schema.name || define.token != next.token) continue;
    next.version = std::max(next.version, define.version + 1);
    if (newest == nullptr || define.version > newest->version) newest = &define;
    if (define.schema != next.schema) continue;
    same = &define;
    copies += 1;
  }
  if (same == nullptr) return;
  // Queries believe the highest version, so a return to earlier metadata needs a new one.
  const auto agree = [](const Field& a, const Field& b) {
    return a.kind == b.kind && a.label == b.label && a.states == b.states;
  };
  const auto rest = std::ranges::mismatch(same->schema.fields, newest->schema.fields, agree);
  if (copies < kCopiesMax && rest.in1 != same->schema.fields.end() &&
      rest.in2 != newest->schema.fields.end())
    return;
  next = *same;
  mapping.defines = false;
}

bool remap_fields(StreamMapping& mapping, const StreamSchema& incoming) {
  const std::vector<Field>& stored = mapping.latest.schema.fields;
  // Without incoming fields, the definition comes from the disk, and may lack an id.
  if (mapping.incoming.fields.empty() || !mapping.latest.adopted.empty() || incoming.fields.empty())
    return false;
  std::array<StreamMapping::Column, kFieldsMax> columns;
  std::bitset<kFieldsMax> seen;
  std::size_t count = 0;
  auto after = stored.begin();  // most writers keep the order, so the search begins here
  for (const Field& field : incoming.fields) {
    auto same = std::ranges::find(after, stored.end(), field.name, &Field::name);
    if (same == stored.end()) same = std::ranges::find(stored, field.name, &Field::name);
    const auto position = static_cast<std::size_t>(same - stored.begin());
    if (same == stored.end() || seen[position] || !adds_nothing(field, *same)) return false;
    seen[position] = true;
    columns[count++] = column_for(field, stored, position);
    after = same + 1;
  }
  mapping.incoming.fields = incoming.fields;
  mapping.columns.assign(columns.data(), columns.data() + count);
  return true;
}

RowCheck check_rows(const StreamMapping& mapping, const Rows& rows) {
  const std::span<const StreamMapping::Column> columns = mapping.columns;
  if (rows.fields() != columns.size()) return {.fits = false};
  // Fields that these rows do not have are stored as missing: one byte each.
  const std::size_t absent = mapping.latest.schema.fields.size() - columns.size();
  const bool ascii = has_only_ascii(RowParts::text(rows));
  RowCheck check;
  check.sizes.resize(rows.size());
  const Cell* cell = RowParts::cells(rows).data();
  for (std::uint32_t& size : check.sizes) {
    std::uint64_t bytes = kRowOverhead + absent;
    for (std::size_t f = 0; f < columns.size(); ++f, ++cell) {
      const StreamMapping::Column column = columns[f];
      bool sound = true;
      if (cell->kind == Cell::Kind::text) {
        bytes += cell->text_size + std::uint64_t{5};
        sound = ascii || is_utf8(rows.text(*cell));
      } else if (cell->kind == Cell::Kind::integer) {
        // An exponent of three digits makes the text of an overflowing number longer.
        bytes += cell->decimals == column.shift
                     ? cbor_size(cell->integer)
                     : kScaledBytesMax + (cell->decimals < -99 ? 2U : 0U);
        sound = rank(column.type) >= rank(FieldType::int64) && cell->decimals <= column.shift;
      } else if (cell->kind == Cell::Kind::real) {
        bytes += 9;
        sound = rank(column.type) >= rank(FieldType::float64);
      } else {
        bytes += 1;
        sound = cell->kind == Cell::Kind::missing || rank(column.type) >= rank(FieldType::boolean);
      }
      if (!sound) note_odd_cell(check, mapping.incoming, f, *cell);
    }
    if (bytes > kEntryOpsBytesMax && !check.error) {
      check.error = Error{Errc::too_large, "a reading of stream " + mapping.incoming.name +
                                               " does not fit an entry"};
    }
    size = static_cast<std::uint32_t>(bytes);
  }
  return check;
}

void add_rows(const StreamMapping& mapping, const Rows& rows, std::size_t begin, std::size_t end,
              Samples& samples) {
  Rows& out = samples.rows;
  const std::size_t before = out.size(), count = end - begin, width = out.fields();
  if (before == 0) samples.base = rows.time(begin);
  const auto append_range = [&](auto& to, const auto& from) {
    to.insert(to.end(), from.data() + begin, from.data() + end);
  };
  if (RowParts::series(out).size() == before && RowParts::series(rows).size() == rows.size())
    append_range(RowParts::series(out), RowParts::series(rows));
  append_range(RowParts::times(out), rows.times());

  const std::span<const StreamMapping::Column> columns = mapping.columns;
  const std::span<const Cell> cells(&rows.cell(begin, 0), count * columns.size());
  std::string& text = RowParts::text(out);
  const std::optional<std::uint64_t> distance =
      copy_texts_at_once(cells, RowParts::text(rows), text);
  RowParts::cells(out).resize((before + count) * width);  // absent fields stay missing
  Cell* row = RowParts::cells(out).data() + before * width;
  for (const Cell* from = cells.data(); from != cells.data() + cells.size(); row += width) {
    for (std::size_t f = 0; f < columns.size(); ++f, ++from) {
      const StreamMapping::Column column = columns[f];
      Cell& to = row[column.position];
      to = *from;
      to.decimals = 0;
      if (from->kind == Cell::Kind::text && distance) {
        to.text_offset = from->text_offset + *distance;
      } else if (from->kind == Cell::Kind::text) {
        store_text(to, text, rows.text(*from));
      } else if (from->kind == Cell::Kind::integer && column.shift > from->decimals &&
                 !scale_cell(to, column.shift - from->decimals)) {
        const int decimals = mapping.incoming.fields[f].decimals + from->decimals;
        store_text(to, text, decimal_text(from->integer, decimals));
      }
    }
  }
}

}  // namespace dunlin::replication
