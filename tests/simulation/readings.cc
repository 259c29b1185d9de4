#include "tests/simulation/readings.h"

#include <algorithm>
#include <bit>
#include <limits>
#include <optional>

namespace dunlin::simulation {

namespace {

constexpr std::size_t kStreams = 5;
constexpr FieldType kTypes[] = {FieldType::decimal, FieldType::float64, FieldType::int64,
                                FieldType::boolean, FieldType::text,    FieldType::decimal};

Value value_of(const Field& field, const Rows& rows, const Cell& cell) {
  switch (cell.kind) {
    case Cell::Kind::missing:
      return {};
    case Cell::Kind::integer:
      if (field.type == FieldType::decimal) return Decimal{cell.integer, field.decimals};
      return cell.integer;
    case Cell::Kind::real:
      return std::bit_cast<std::uint64_t>(cell.real);
    case Cell::Kind::boolean:
      return cell.boolean;
    case Cell::Kind::text:
      return std::string(rows.text(cell));
  }
  return {};
}

std::optional<Decimal> exact(const Value& value) {
  if (const auto* whole = std::get_if<std::int64_t>(&value)) return Decimal{*whole, 0};
  const auto* decimal = std::get_if<Decimal>(&value);
  return decimal == nullptr ? std::nullopt : std::optional(*decimal);
}

// Compares values, allowing for a field type widened after the append, such as integer to decimal.
bool equal(const Value& appended, const Value& found) {
  const std::optional<Decimal> before = exact(appended), after = exact(found);
  // An integer that overflows a decimal field is returned as text.
  if (before && before->decimals == 0 && found == Value(std::to_string(before->mantissa)))
    return true;
  if (!before || !after) return appended == found;
  std::int64_t mantissa = before->mantissa;
  for (int d = before->decimals; d < after->decimals; ++d) mantissa *= 10;
  return after->decimals >= before->decimals && mantissa == after->mantissa;
}

void add(Rows& rows, const Value& value) {
  struct Adder {
    Rows& rows;
    void operator()(std::monostate) { rows.add_missing(); }
    void operator()(std::int64_t v) { rows.add_integer(v); }
    void operator()(const Decimal& v) { rows.add_integer(v.mantissa); }
    void operator()(std::uint64_t v) { rows.add_real(std::bit_cast<double>(v)); }
    void operator()(bool v) { rows.add_boolean(v); }
    void operator()(const std::string& v) { rows.add_text(v); }
  };
  std::visit(Adder{rows}, value);
}

// Tags depend only on ids, so that they use up no random numbers.
void add_tags(StreamSchema& schema, std::uint64_t first_id) {
  schema.fields.push_back({"tag.room", FieldType::tag});
  if (first_id % 3 == 0) schema.fields.push_back({"tag.serial", FieldType::tag});
  schema.fields.push_back({"tag.kind", first_id % 5 == 0 ? FieldType::text : FieldType::tag});
}

Value tag_of(const std::string& name, std::uint64_t id) {
  if (name == "tag.serial") return std::to_string(id);
  const std::uint64_t n = id % (name == "tag.room" ? 11 : 4);
  if (n == 0) return {};
  return std::string(n - 1, 'r');
}

}  // namespace

void Sensors::evolve(Stream& stream) {
  if (stream.fields.empty()) {
    stream.fields.push_back({"id", FieldType::int64, "", 0});
  } else if (random_.below(2) == 0) {
    Field& field = stream.fields[random_.below(stream.fields.size())];
    if (field.type == FieldType::decimal && field.decimals < 6) field.decimals += 1;
  }
  if (stream.fields.size() < 12) {
    const std::string name = "f" + std::to_string(stream.fields.size());
    const FieldType type = kTypes[random_.below(std::size(kTypes))];
    const auto decimals =
        static_cast<std::uint8_t>(type == FieldType::decimal ? random_.below(3) : 0);
    stream.fields.push_back({name, type, "", decimals});
  }
}

// Puts the fields in a random order and omits some of them, but never "id".
StreamSchema Sensors::arrange(const Stream& stream) {
  StreamSchema schema{stream.name, stream.fields};
  if (random_.below(4) != 0) return schema;
  const std::size_t left_out = random_.below(schema.fields.size());
  if (schema.fields[left_out].name != "id") {
    schema.fields.erase(schema.fields.begin() + static_cast<std::ptrdiff_t>(left_out));
  }
  std::swap(schema.fields.front(), schema.fields[random_.below(schema.fields.size())]);
  return schema;
}

Value Sensors::draw(const Field& field) {
  if (random_.below(12) == 0) return {};
  switch (field.type) {
    case FieldType::float64:
      return random_.below(10) == 0
                 ? std::bit_cast<std::uint64_t>(std::numeric_limits<double>::infinity())
                 : std::bit_cast<std::uint64_t>(random_.unit() * 40 - 20);
    case FieldType::int64:
      return static_cast<std::int64_t>(random_.below(8) == 0 ? random_.next()
                                                             : random_.below(1000));
    case FieldType::decimal:
      return Decimal{static_cast<std::int64_t>(random_.below(100'000)) - 50'000, field.decimals};
    case FieldType::boolean:
      return random_.below(2) == 0;
    case FieldType::text:
    case FieldType::tag:
      return std::string(random_.below(random_.below(20) == 0 ? 600 : 12), 'x');
  }
  return {};
}

Sensors::Batch Sensors::next(std::size_t rows_max, UtcMicros now, bool provisional) {
  if (streams_.size() < kStreams && random_.below(4) == 0) streams_.push_back({});
  if (streams_.empty()) streams_.push_back({});
  const std::size_t which = random_.below(streams_.size());
  Stream& stream = streams_[which];
  if (stream.name.empty()) stream.name = "stream." + std::to_string(which);
  if (stream.fields.empty() || random_.below(30) == 0) evolve(stream);

  Batch batch;
  batch.append.schema = arrange(stream);
  if (which % 2 == 1) add_tags(batch.append.schema, next_id_);
  batch.append.rows = Rows(batch.append.schema.fields.size());
  batch.append.provisional = provisional;
  std::int64_t time = now;
  for (std::size_t n = 1 + random_.below(rows_max); n > 0; --n) {
    const std::uint64_t id = next_id_++;
    if (random_.below(50) == 0) time -= 3'600'000'000;  // a reading that is an hour late
    if (random_.below(400) == 0) time = static_cast<std::int64_t>(random_.next());
    if (random_.below(10) != 0 && time < (std::int64_t{1} << 60))
      time += 100'000;  // nine readings in ten get a later timestamp than the previous one
    Reading reading{stream.name, time, provisional, {}};
    batch.append.rows.begin_row(time);
    for (const Field& field : batch.append.schema.fields) {
      const Value value = field.name == "id"               ? Value(static_cast<std::int64_t>(id))
                          : field.name.starts_with("tag.") ? tag_of(field.name, id)
                                                           : draw(field);
      const auto* text = std::get_if<std::string>(&value);
      if (field.type == FieldType::tag && text != nullptr && !text->empty())
        reading.tags.emplace_back(field.name, *text);
      add(batch.append.rows, value);
      reading.values[field.name] = value;
    }
    std::ranges::sort(reading.tags);
    batch.readings.emplace_back(id, std::move(reading));
  }
  return batch;
}

void Ledger::appended(replication::Ticket ticket, Sensors::Batch batch) {
  for (auto& [id, reading] : batch.readings) {
    readings_.emplace(id, std::move(reading));
    waiting_.emplace(ticket, id);
  }
}

void Ledger::durable(replication::Ticket ticket) {
  const auto end = waiting_.upper_bound(ticket);
  for (auto it = waiting_.begin(); it != end; ++it) promised_.insert(it->second);
  waiting_.erase(waiting_.begin(), end);
}

void Ledger::crashed() {
  waiting_.clear();
}

void Ledger::reflashed() {
  waiting_.clear();
  promised_.clear();
}

std::uint64_t id_of(const StreamSchema& schema, const Samples& samples, std::size_t row) {
  for (std::size_t f = 0; f < schema.fields.size() && f < samples.rows.fields(); ++f) {
    if (schema.fields[f].name != "id") continue;
    return static_cast<std::uint64_t>(samples.rows.cell(row, f).integer);
  }
  return 0;
}

std::string compare(const Reading& appended, const StreamSchema& schema, const Samples& samples,
                    std::size_t row) {
  if (schema.name != appended.stream) return "is in stream " + schema.name;
  if (samples.rows.time(row) != appended.time) return "has another time";
  if (samples.boot.has_value() != appended.provisional) return "counts time from elsewhere";
  if (samples.rows.fields() != schema.fields.size()) return "has cells without fields";
  if (tags_of(schema.fields, samples.rows, row) != appended.tags) return "is in another series";
  for (std::size_t f = 0; f < schema.fields.size(); ++f) {
    const auto value = appended.values.find(schema.fields[f].name);
    const Value expected = value == appended.values.end() ? Value{} : value->second;
    if (!equal(expected, value_of(schema.fields[f], samples.rows, samples.rows.cell(row, f)))) {
      return "has another " + schema.fields[f].name;
    }
  }
  return "";
}

}  // namespace dunlin::simulation
