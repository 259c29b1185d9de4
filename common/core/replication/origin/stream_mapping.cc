#include "common/core/replication/origin/stream_mapping.h"

#include <algorithm>
#include <array>
#include <set>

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

std::size_t cell_bytes(const Cell& cell) {
  switch (cell.kind) {
    case Cell::Kind::text:
      return cell.text_size + std::size_t{5};
    case Cell::Kind::integer:
      return cbor_size(cell.integer);
    case Cell::Kind::real:
      return 9;
    case Cell::Kind::boolean:
    case Cell::Kind::missing:
      break;
  }
  return 1;
}

// The maximum number of bytes that a decimal number takes in an entry after it is scaled to its
// field's number of decimal places. A number that overflows an int64 is stored as text.
constexpr std::size_t kScaledBytesMax = 24;

// Ranks field types. A field's type changes only to a higher rank when a value does not fit. Text
// ranks lowest, because a field of any type may hold text.
int rank(FieldType type) {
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
  const std::size_t sign = mantissa < 0 ? 1 : 0;
  const auto places = static_cast<std::size_t>(decimals);
  if (digits.size() - sign <= places) digits.insert(sign, places + 1 + sign - digits.size(), '0');
  if (places > 0) digits.insert(digits.size() - places, 1, '.');
  return digits;
}

// Appends a decimal number to `out`, with its mantissa scaled by 10^shift. If that overflows an
// int64, appends the number as text, with `decimals` digits after the point.
void add_scaled(Rows& out, std::int64_t mantissa, int shift, int decimals) {
  std::int64_t scaled = mantissa;
  bool fits = true;
  for (int i = 0; i < shift && fits; ++i) {
    fits = !__builtin_mul_overflow(scaled, std::int64_t{10}, &scaled);
  }
  fits ? out.add_integer(scaled) : out.add_text(decimal_text(mantissa, decimals));
}

bool has_own_decimals(const Rows& rows, std::size_t row) {
  for (std::size_t f = 0; f < rows.fields(); ++f) {
    if (rows.cell(row, f).decimals != 0) return true;
  }
  return false;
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
  StreamMapping mapping{.incoming = incoming, .latest = latest, .positions = {}, .shifts = {}};
  StreamSchema& next = mapping.latest.schema;
  next.name = incoming.name;
  for (std::size_t i = 0; i < incoming.fields.size(); ++i) {
    const Field& field = incoming.fields[i];
    if (field.type == FieldType::text && field.decimals > 0)
      return {Errc::invalid_argument, "the text field " + field.name + " cannot have decimals"};
    auto same = std::find_if(next.fields.begin(), next.fields.end(),
                             [&](const Field& f) { return f.name == field.name; });
    mapping.positions.push_back(static_cast<std::size_t>(same - next.fields.begin()));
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
  mapping.identity = incoming.fields.size() == next.fields.size();
  for (std::size_t i = 0; i < incoming.fields.size(); ++i) {
    const int shift = next.fields[mapping.positions[i]].decimals - incoming.fields[i].decimals;
    mapping.shifts.push_back(shift);
    mapping.identity = mapping.identity && mapping.positions[i] == i && shift == 0;
  }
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
      mapping.identity = false;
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

bool holds(const StreamMapping& mapping, const Rows& rows) {
  const std::vector<Field>& incoming = mapping.incoming.fields;
  if (rows.fields() != incoming.size()) return false;
  for (std::size_t f = 0; f < incoming.size(); ++f) {
    const Field& field = mapping.latest.schema.fields[mapping.positions[f]];
    if (field.type == FieldType::tag) continue;
    const int reals = rank(FieldType::float64), numbers = rank(FieldType::int64);
    const int known = rank(field.type);
    for (std::size_t row = 0; row < rows.size(); ++row) {
      const Cell& cell = rows.cell(row, f);
      const bool fits = cell.kind == Cell::Kind::integer
                            ? known >= numbers && cell.decimals <= mapping.shifts[f]
                        : cell.kind == Cell::Kind::real    ? known >= reals
                        : cell.kind == Cell::Kind::boolean ? known > 0
                                                           : true;
      if (!fits) return false;
    }
  }
  return true;
}

Result<std::vector<std::size_t>> row_sizes(const StreamMapping& mapping, const Rows& rows) {
  const StreamSchema& schema = mapping.incoming;
  // Fields that these rows do not have are stored as missing: one byte each.
  const std::size_t absent = mapping.latest.schema.fields.size() - rows.fields();
  std::vector<std::size_t> sizes(rows.size(), kRowOverhead + absent);
  for (std::size_t row = 0; row < rows.size(); ++row) {
    for (std::size_t f = 0; f < rows.fields(); ++f) {
      const Cell& cell = rows.cell(row, f);
      if (cell.kind == Cell::Kind::text && !is_utf8(rows.text(cell))) {
        return {Errc::invalid_argument, "field " + schema.fields[f].name + " of stream " +
                                            schema.name + " has text that is not UTF-8"};
      }
      if (schema.fields[f].type == FieldType::tag && cell.kind != Cell::Kind::text &&
          cell.kind != Cell::Kind::missing) {
        return {Errc::invalid_argument,
                "tag " + schema.fields[f].name + " of stream " + schema.name + " is not text"};
      }
      const bool scaled = cell.kind == Cell::Kind::integer && mapping.shifts[f] != cell.decimals;
      sizes[row] += scaled ? kScaledBytesMax : cell_bytes(cell);
    }
    if (sizes[row] > kEntryOpsBytesMax)
      return {Errc::too_large, "a reading of stream " + schema.name + " does not fit an entry"};
  }
  return sizes;
}

void add_row(const StreamMapping& mapping, const Rows& rows, std::size_t row, Samples& samples) {
  Rows& out = samples.rows;
  if (out.empty()) samples.base = rows.time(row);
  if (mapping.identity && !has_own_decimals(rows, row)) return out.add_row(rows, row);
  const std::size_t fields = mapping.latest.schema.fields.size();
  std::array<std::size_t, kFieldsMax> source;
  std::fill_n(source.begin(), fields, rows.fields());
  for (std::size_t i = 0; i < rows.fields(); ++i) source[mapping.positions[i]] = i;
  out.begin_row(rows.time(row));
  for (std::size_t f = 0; f < fields; ++f) {
    const std::size_t from = source[f];
    if (from == rows.fields()) {
      out.add_missing();
      continue;
    }
    const Cell& cell = rows.cell(row, from);
    if (cell.kind == Cell::Kind::integer) {
      add_scaled(out, cell.integer, mapping.shifts[from] - cell.decimals,
                 mapping.incoming.fields[from].decimals + cell.decimals);
    } else {
      out.add_cell(rows, cell);
    }
  }
}

}  // namespace dunlin::replication
