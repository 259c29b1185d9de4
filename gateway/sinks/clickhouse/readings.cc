#include "gateway/sinks/clickhouse/readings.h"

#include <algorithm>
#include <future>

#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/series/rollups/totals.h"
#include "gateway/sinks/clickhouse/cursors.h"

namespace dunlin::gateway::clickhouse {

namespace {

constexpr std::size_t kStreamsMax = 1000;
constexpr std::size_t kRowsInBlockMax = 250'000, kCellsInBlockMax = 4'000'000;
constexpr std::size_t kSenders = 2;

std::string table_of_stream(const std::string& stream) {
  return "stream_" + identifier(stream);
}

std::string number_column(const std::string& field) {
  return safe_column(column_of_field(field));
}

// Converts a time to the range that ClickHouse's DateTime has in all versions.
std::uint32_t date_time(UtcMicros time) {
  return static_cast<std::uint32_t>(std::clamp<UtcMicros>(time / 1'000'000, 0, 4'000'000'000));
}

// Formats a decimal number with all its digits, where a double would round it.
std::string exact_text(std::int64_t mantissa, std::size_t decimals) {
  std::string digits = std::to_string(mantissa).substr(mantissa < 0 ? 1 : 0);
  if (digits.size() <= decimals) digits.insert(0, decimals + 1 - digits.size(), '0');
  if (decimals > 0) digits.insert(digits.size() - decimals, ".");
  return (mantissa < 0 ? "-" : "") + digits;
}

// Collects readings of one stream for one insert.
class ReadingsBlock {
 public:
  // `known` has the columns of fields that the table has so far.
  ReadingsBlock(std::set<std::string> known, std::list<NativeBlock::Column> recycled)
      : native{.recycled = std::move(recycled)}, known_(std::move(known)) {}

  // Returns false if the table has no room for one of the fields, which is then left out.
  bool add(const Block& block) {
    const series::SegmentRows::Part& part = block.part;
    const auto add_to_each_row = [&](NativeBlock::Column& column, const auto& add_once) {
      const std::size_t from = column.data.size();
      add_once();
      column.repeat(from, part.end - part.begin);
    };
    add_to_each_row(node_, [&] { node_.data += block.log->log.node.to_string(); });
    add_to_each_row(name_, [&] { name_.add_text(block.log->name); });
    add_to_each_row(epoch_, [&] { epoch_.data += block.log->epoch; });
    add_to_each_row(track_, [&] { track_.add(block.log->log.track.value); });
    add_to_each_row(seq_, [&] { seq_.add(part.seq); });
    const auto time = [&](std::size_t at) { return part.time(at).value_or(0); };
    const UtcMicros earliest = now_ - 1826 * kUtcDay, latest = now_ + 31 * kUtcDay;
    for (std::size_t at = part.begin; at < part.end; ++at) micros_.nulls += !part.time(at);
    micros_.add_each(part.begin, part.end, time);
    time_.add_each(part.begin, part.end, [&](std::size_t at) { return date_time(time(at)); });
    odd_.add_each(part.begin, part.end,
                  [&](std::size_t at) { return time(at) < earliest || time(at) > latest; });
    row_.add_each(part.begin, part.end, [&](std::size_t at) { return block.row(at); });
    std::vector<Place*>& places = places_of_shape_[part.columns->shape];
    for (std::size_t i = places.size(); i < block.fields().size(); ++i)
      places.push_back(block.fields()[i].name.empty() ? &unused_place_
                                                      : place_of(block.fields()[i].name));
    for (std::size_t i = 0; i < places.size(); ++i) {
      // A schema may name a field twice. Its first value counts.
      if (places[i] == nullptr || block.values(i) == nullptr || places[i]->end > native.rows)
        continue;
      add_values(*block.values(i), block.fields()[i], part, *places[i]);
      places[i]->end = native.rows + part.end - part.begin;
    }
    add_tag_list(block);
    for (std::size_t at = part.begin; at < part.end && block.has_points(); ++at) {
      if (!block.is_point(at)) continue;
      column(logged_place_, false)
          .at(native.rows + at - part.begin)
          .add(static_cast<double>(block.logged));
    }
    native.rows += part.end - part.begin;
    return std::ranges::count(places, nullptr) == 0;
  }

  NativeBlock native;
  std::set<std::string> columns;  // the names of the field columns that got a value

 private:
  struct Place {
    std::string name;
    NativeBlock::Column *numbers = nullptr, *texts = nullptr;
    std::size_t end = 0;  // the rows before this one are filled
  };

  Place* place_of(const std::string& field) {
    const std::string name = number_column(field);
    if (!known_.contains(name) && !known_.contains(name + kTextSuffix)) {
      if (known_.size() >= series::Catalog::kColumnsMax) return nullptr;
      known_.insert(name);
    }
    return &places_.try_emplace(name, Place{name}).first->second;
  }

  NativeBlock::Column& column(Place& place, bool text) {
    NativeBlock::Column*& made = text ? place.texts : place.numbers;
    if (made != nullptr) return *made;
    made = text ? &native.add(place.name + kTextSuffix, "Nullable(String)")
                : &native.add(place.name, "Nullable(Float64)");
    columns.insert(made->name);
    return *made;
  }

  void add_tag_list(const Block& block) {
    const auto [list, added] = tag_lists_.try_emplace(block.part.columns->shape);
    if (added) list->second = tag_list(block.fields());
    if (list->second.empty()) return;
    for (std::size_t i = 0; i < block.part.end - block.part.begin; ++i)
      column(tags_place_, true).at(native.rows + i).add_text(list->second);
  }

  void add_tags(const series::FieldColumn& values, const series::SegmentRows::Part& part,
                Place& place) {
    for (std::size_t at = part.begin, row = native.rows; at < part.end; ++at, ++row) {
      const std::string_view value = values.tag_value(at);
      if (!value.empty()) column(place, true).at(row).add_text(value);
    }
  }

  void add_values(const series::FieldColumn& values, const Field& field,
                  const series::SegmentRows::Part& part, Place& place) {
    if (field.type == FieldType::tag) return add_tags(values, part, place);
    const std::uint8_t decimals = field.type == FieldType::decimal ? field.decimals : 0;
    const std::int64_t exact_max = decimals == 0 ? 1LL << 53 : 999'999'999'999'999;
    const auto is_exact = [&](std::int64_t number) {
      return number <= exact_max && number >= -exact_max;
    };
    if (const CellColumn& cells = values.cells();
        cells.only == CellTag::integer &&
        std::ranges::all_of(std::span(cells.integers).subspan(part.begin, part.end - part.begin),
                            is_exact)) {
      NativeBlock::Column& numbers = column(place, false);
      numbers.pad(native.rows);
      numbers.nulls.append(part.end - part.begin, '\0');
      return numbers.add_each(part.begin, part.end, [&](std::size_t at) {
        return series::decimal_value(cells.integers[at], decimals);
      });
    }
    for (std::size_t at = part.begin, row = native.rows; at < part.end; ++at, ++row) {
      const CellTag tag = values.tag(at);
      if (tag == CellTag::integer) {
        const std::int64_t mantissa = values.integer(at);
        column(place, false).at(row).add(series::decimal_value(mantissa, decimals));
        if (!is_exact(mantissa))
          column(place, true).at(row).add_text(exact_text(mantissa, decimals));
      } else if (tag == CellTag::text) {
        column(place, true).at(row).add_text(values.text(at));
        // A decimal with more digits than its field allows was stored as text.
        const series::Datum value = series::meaning_of(values, at, field, false);
        if (value.is_number()) column(place, false).at(row).add(value.number());
      } else if (tag != CellTag::missing) {
        const double flag = tag == CellTag::yes ? 1 : 0;
        column(place, false).at(row).add(tag == CellTag::real ? values.real(at) : flag);
      }
    }
  }

  const UtcMicros now_ = utc_now();
  std::set<std::string> known_;
  std::map<std::string, Place> places_;
  std::map<const series::Catalog::Shape*, std::vector<Place*>> places_of_shape_;
  std::map<const series::Catalog::Shape*, std::string> tag_lists_;
  Place tags_place_{kTagsColumn}, logged_place_{kLoggedColumn};
  Place unused_place_{.name = "", .end = SIZE_MAX};  // of fields that were joined into others
  NativeBlock::Column &time_ = native.add("time", "DateTime"),
                      &micros_ = native.add("time__us", "Nullable(Int64)"),
                      &odd_ = native.add("time__odd", "UInt8"),
                      &node_ = native.add("node", "FixedString(32)"),
                      &name_ = native.add("name", "String"),
                      &epoch_ = native.add("epoch", "FixedString(16)"),
                      &track_ = native.add("track", "UInt64"), &seq_ = native.add("seq", "UInt64"),
                      &row_ = native.add("row", kRowType);
};

// Returns conditions on `seq` that together select these entries. ClickHouse needs seconds to
// analyse hundreds of comparisons, so short ranges go into lists.
std::vector<std::string> seq_conditions(const IntervalSet& entries) {
  constexpr std::size_t kShortRange = 32, kListMax = 1000;
  std::vector<std::string> conditions, list;
  const auto end_list = [&] {
    if (!list.empty()) conditions.push_back("seq IN (" + joined(std::exchange(list, {})) + ")");
  };
  for (const Interval& range : entries.intervals()) {
    if (range.last - range.first >= kShortRange) {
      conditions.push_back("seq >= " + std::to_string(range.first) +
                           " AND seq <= " + std::to_string(range.last));
      continue;
    }
    for (Seq seq = range.first; seq <= range.last; ++seq) list.push_back(std::to_string(seq));
    if (list.size() >= kListMax) end_list();
  }
  end_list();
  return conditions;
}

// Returns conditions in SQL that together select the readings of these entries, each once.
std::vector<std::string> conditions_of(const Entries& entries) {
  constexpr std::size_t kBytesMax = 24 << 10;  // about 200 ranges
  std::vector<std::string> conditions;
  for (const auto& [log, set] : entries) {
    const std::string id = log.to_string();
    for (const std::string& seqs : seq_conditions(set)) {
      if (conditions.empty() || conditions.back().size() > kBytesMax) conditions.emplace_back();
      conditions.back() += std::string(conditions.back().empty() ? "" : " OR ") + "(node = '" +
                           id.substr(0, 32) + "' AND epoch = '" + id.substr(33, 16) +
                           "' AND track = " + id.substr(50) + " AND " + seqs + ")";
    }
  }
  return conditions;
}

// Returns SQL for the value of a tag, which is '' in a row without that tag. `plain` is the result
// of column_of_field(), and `columns` are those of the table. Returns nothing if no row can have
// the tag.
std::optional<std::string> tag_sql(const std::string& plain, const std::set<std::string>& columns) {
  const std::string texts = safe_column(plain) + kTextSuffix;
  const std::string list = std::string(kTagsColumn) + kTextSuffix;
  if (!columns.contains(texts) || !columns.contains(list)) return std::nullopt;
  return "if(position(concat(' ', ifNull(" + list + ", ''), ' '), " + literal(" " + plain + " ") +
         ") > 0, ifNull(" + sql_name(texts) + ", ''), '')";
}

std::string is_one_of(const std::string& value, const std::vector<std::string>& texts) {
  std::vector<std::string> literals;
  for (const std::string& text : texts) literals.push_back(literal(text));
  return value + " IN (" + joined(literals) + ")";
}

// Returns the clauses that select the readings of a request, or nothing if no row can match.
std::optional<std::string> selection_of(const series::Archive::Question& request,
                                        const std::set<std::string>& columns) {
  // The condition on `time` lets ClickHouse skip whole months.
  std::vector<std::string> wanted{
      "time >= toDateTime(toUInt32(" + std::to_string(date_time(request.time_min)) + "))",
      "time <= toDateTime(toUInt32(" + std::to_string(date_time(request.time_max)) + "))",
      "isNotNull(time__us)", "assumeNotNull(time__us) >= " + std::to_string(request.time_min),
      "assumeNotNull(time__us) <= " + std::to_string(request.time_max)};
  if (!request.nodes.empty()) wanted.push_back(is_one_of("node", request.nodes));
  // PREWHERE drops rows before FINAL merges them, which is about ten times faster. That is safe,
  // because all copies of a reading have the same text.
  std::vector<std::string> early;
  for (const series::TagCondition& condition : request.where) {
    const bool needs_tag = std::ranges::count(condition.values, std::string()) == 0;
    if (const std::optional<std::string> tag = tag_sql(column_of_field(condition.key), columns)) {
      wanted.push_back(is_one_of(*tag, condition.values));
      const std::string texts = sql_name(number_column(condition.key) + kTextSuffix);
      if (needs_tag) early.push_back(is_one_of("ifNull(" + texts + ", '')", condition.values));
    } else if (needs_tag) {
      return std::nullopt;
    }
  }
  return (early.empty() ? "" : " PREWHERE " + joined(early, " AND ")) + " WHERE " +
         joined(wanted, " AND ");
}

// Returns the part of a selection's condition that does not concern its entries.
std::string condition_sql(const Selection& selection, const std::set<std::string>& columns) {
  std::string sql;
  if (selection.times != TimeSpan()) {
    // Old versions cannot parse the least integer.
    sql += " AND isNotNull(time__us) AND assumeNotNull(time__us) >= " +
           std::to_string(std::max(selection.times.first, -INT64_MAX)) +
           " AND assumeNotNull(time__us) <= " + std::to_string(selection.times.last);
  }
  for (const series::TagCondition& condition : selection.tags) {
    const std::string tag = tag_sql(column_of_field(condition.key), columns).value_or("''");
    sql += " AND " + (condition.values.empty() ? "0" : is_one_of(tag, condition.values));
  }
  return sql;
}

// Returns SQL for a key that only the writes of one point share, among the rows of a node and time.
std::string point_key_sql(const std::set<std::string>& columns) {
  std::vector<std::string> parts{"if(isNull(" + std::string(kLoggedColumn) +
                                 "), toString((epoch, track, seq, row)), '')"};
  if (const std::string nanos = number_column(std::string(kNanosField)); columns.contains(nanos))
    parts.push_back("toString(ifNull(" + nanos + ", 0))");
  for (const std::string& column : columns) {
    if (!column.ends_with(kTextSuffix)) continue;
    const std::string plain =
        plain_column(column.substr(0, column.size() - (sizeof kTextSuffix - 1)));
    if (const auto tag = tag_sql(plain, columns)) parts.push_back("hex(" + *tag + ")");
  }
  return "sipHash128(arrayStringConcat([" + joined(parts) + "], ','))";
}

// Returns a query with one row for each number of a field: time__, node, name__, value__, and the
// tags as tag__0 and so on. `from` is the table with its conditions. Of a point, only the last
// write of the field counts, even if that was a text.
std::string values_sql(const std::string& from, const std::string& column,
                       const std::vector<std::string>& tags, const std::set<std::string>& columns) {
  std::string cells = "SELECT assumeNotNull(time__us) AS time__, node", groups = "time__, node";
  for (std::size_t i = 0; i < tags.size(); ++i) {
    cells += ", " + *tag_sql(column_of_field(tags[i]), columns) + " AS tag__" + std::to_string(i);
    groups += ", tag__" + std::to_string(i);
  }
  const std::string value = "ifNull(" + sql_name(column) + ", nan)";
  std::string present = "isNotNull(" + sql_name(column) + ")";
  if (!columns.contains(kLoggedColumn))
    return cells + ", name AS name__, " + value + " AS value__ FROM " + from + " AND " + present;
  if (columns.contains(column + kTextSuffix))
    present += " OR isNotNull(" + sql_name(column + kTextSuffix) + ")";
  return cells + ", any(name) AS name__, argMax(" + value + ", (ifNull(" + kLoggedColumn +
         ", 0), epoch, track, seq, row)) AS value__ FROM " + from + " AND (" + present +
         ") GROUP BY " + groups + ", " + point_key_sql(columns);
}

constexpr std::size_t kFirstTagCell = 7;  // in a row of the answer to series()

Result<Output::Line> line_of(const Row& row, const std::string& field,
                             const std::vector<std::string>& tags) {
  Output::Line line{.node = row.cells[1], .field = field};
  for (std::size_t i = 0; i < tags.size(); ++i) {
    DUNLIN_ASSIGN(std::string value, row.unhex(kFirstTagCell + i));
    if (!value.empty()) line.tags.emplace_back(tags[i], std::move(value));
  }
  DUNLIN_ASSIGN(line.time, row.number<UtcMicros>(0));
  DUNLIN_ASSIGN(line.name, row.unhex(2));
  DUNLIN_ASSIGN(line.count, row.number<std::uint64_t>(3));
  DUNLIN_ASSIGN(line.min, row.number<double>(4));
  DUNLIN_ASSIGN(line.max, row.number<double>(5));
  DUNLIN_ASSIGN(line.sum, row.number<double>(6));
  return line;
}

}  // namespace

Result<void> Readings::write_units(const Batch& batch) {
  NativeBlock block;
  auto &streams = block.add("stream", "String"), &fields = block.add("field", "String"),
       &units = block.add("unit", "String"), &places = block.add("place", "String");
  std::set<const series::Catalog::Shape*> seen;
  for (const auto& [stream, blocks] : batch.streams) {
    const std::string table = table_of_stream(stream);
    if (!schema_.streams().contains(table)) continue;
    for (const Block& readings : blocks) {
      if (!seen.insert(readings.part.columns->shape).second) continue;
      for (const Field& field : readings.fields()) {
        if (field.name.empty() || !units_.emplace(stream, field.name, field.unit).second) continue;
        streams.add_text(stream);
        fields.add_text(field.name);
        units.add_text(field.unit);
        places.add_text(table + "." + number_column(field.name));
        ++block.rows;
      }
    }
  }
  const Result<void> inserted = client_.insert(schema_.all(kFields), block);
  if (!inserted.ok()) forget_units();
  return inserted;
}

Result<Output::Refused> Readings::write(const Batch& batch) {
  Output::Refused refused;
  const auto refuse = [&](const Block& block, const char* reason) {
    refused.add(block, block.part.end - block.part.begin, reason);
  };
  // At the limit of tables, count them again now and then. The user may have dropped some.
  if (schema_.streams().size() >= kStreamsMax && steady_now() >= next_recount_) {
    if (const Result<void> read = schema_.repair(); !read.ok())
      return {Errc::io, read.error().context};
    next_recount_ = steady_now() + std::chrono::minutes(2);
  }
  while (senders_.size() < kSenders) senders_.push_back({client_});
  std::future<Result<void>> inserts[kSenders];
  std::size_t turn = 0;
  for (const auto& [stream, blocks] : batch.streams) {
    const std::string table = table_of_stream(stream);
    for (auto next = blocks.begin(); next != blocks.end();) {
      const auto known = schema_.streams().find(table);
      const bool is_new = known == schema_.streams().end();
      if (is_new && schema_.streams().size() >= kStreamsMax) {
        refuse(*next++, "ClickHouse has tables for 1000 streams; drop some, or set streams");
        continue;
      }
      ReadingsBlock block(is_new ? std::set<std::string>() : known->second, std::move(recycled_));
      const NativeBlock& native = block.native;
      for (; next != blocks.end() && native.rows < kRowsInBlockMax &&
             native.rows * native.columns.size() < kCellsInBlockMax;
           ++next) {
        if (!block.add(*next))
          refuse(*next, "a table has 1900 columns, so readings were stored without further fields");
      }
      DUNLIN_TRY(schema_.extend(table, block.columns));
      turn = (turn + 1) % kSenders;
      if (inserts[turn].valid()) DUNLIN_TRY(inserts[turn].get());
      Sender& sender = senders_[turn];
      client_.prepare_insert(schema_.all(table), block.native, sender.sql);
      recycled_ = std::move(block.native.columns);
      inserts[turn] = std::async(std::launch::async,
                                 [&sender] { return sender.client.run_insert(sender.sql); });
    }
  }
  for (auto& insert : inserts) {
    if (insert.valid()) DUNLIN_TRY(insert.get());
  }
  // A small batch means that the backlog is done, so free the buffers that its large blocks needed.
  if (batch.readings < kRowsInBlockMax / 4) {
    recycled_.clear();
    for (Sender& sender : senders_) std::string().swap(sender.sql);
  }
  DUNLIN_TRY(write_units(batch));
  return refused;
}

Result<void> Readings::erase(const Entries& entries, const std::set<std::string>* streams) {
  const auto is_meant = [streams](const std::string& table) {
    return streams == nullptr || std::ranges::count(*streams, table, table_of_stream) > 0;
  };
  DUNLIN_TRY(schema_.repair());  // finds the tables that other gateways have made
  return schema_.on_each_server([&](Client& server) -> Result<void> {
    for (const std::string& condition : conditions_of(entries)) {
      for (const auto& [table, columns] : schema_.streams()) {
        if (!is_meant(table)) continue;
        // A deletion rewrites files, so skip the tables that have nothing to delete.
        const std::string local = server.table(table + "__local");
        DUNLIN_ASSIGN(
            const std::vector<Row> found,
            server.select("SELECT seq FROM " + local + " WHERE " + condition + " LIMIT 1", 1));
        if (!found.empty())
          DUNLIN_TRY(server.run("ALTER TABLE " + local + " DELETE WHERE " + condition));
      }
    }
    return {};
  });
}

Result<std::optional<TimeSpan>> Readings::find(const Selection& selection) {
  DUNLIN_TRY(schema_.read(client_));
  std::optional<TimeSpan> span;
  const auto table = schema_.streams().find(table_of_stream(selection.stream));
  if (table == schema_.streams().end()) return span;
  for (const std::string& of_entries : conditions_of(selection.entries)) {
    DUNLIN_ASSIGN(
        const std::vector<Row> rows,
        client_.select("SELECT count(), min(ifNull(time__us, 0)), max(ifNull(time__us, 0)) FROM " +
                           client_.table(schema_.all(table->first)) + " WHERE (" + of_entries +
                           ")" + condition_sql(selection, table->second),
                       3));
    if (rows.empty() || rows[0].cells[0] == "0") continue;
    DUNLIN_ASSIGN(const auto first, rows[0].number<UtcMicros>(1));
    DUNLIN_ASSIGN(const auto last, rows[0].number<UtcMicros>(2));
    span = {std::min(first, span ? span->first : first), std::max(last, span ? span->last : last)};
  }
  return span;
}

Result<bool> Readings::remove(const Selection& selection, const FieldNames& only) {
  DUNLIN_TRY(schema_.repair());
  const std::string table = table_of_stream(selection.stream);
  if (!schema_.streams().contains(table)) return true;
  const std::set<std::string> columns = schema_.streams().at(table);
  std::vector<std::string> changes;
  for (const std::string& field : only) {
    const std::string column = number_column(field);
    // Old versions cannot set a Nullable column to a constant.
    if (columns.contains(column))
      changes.push_back(sql_name(column) + " = nullIf(materialize(toFloat64(0)), 0)");
    if (columns.contains(column + kTextSuffix))
      changes.push_back(sql_name(column + kTextSuffix) + " = nullIf(materialize(''), '')");
  }
  if (changes.empty() && !only.empty()) return true;
  const auto done = schema_.on_each_server([&](Client& server) -> Result<void> {
    for (const std::string& of_entries : conditions_of(selection.entries)) {
      DUNLIN_TRY(server.run("ALTER TABLE " + server.table(table + "__local") +
                            (only.empty() ? " DELETE" : " UPDATE " + joined(changes)) + " WHERE (" +
                            of_entries + ")" + condition_sql(selection, columns)));
    }
    return {};
  });
  DUNLIN_TRY(done);
  return true;
}

Result<bool> Readings::is_changing() {
  bool changing = false;
  DUNLIN_TRY(schema_.on_each_server([&](Client& server) -> Result<void> {
    DUNLIN_ASSIGN(
        const std::vector<Row> rows,
        server.select("SELECT table FROM system.mutations WHERE is_done = 0 AND database = " +
                          literal(server.database()) + " AND table LIKE 'stream_%' LIMIT 1",
                      1));
    changing = changing || !rows.empty();
    return {};
  }));
  return changing;
}

Result<Output::Counts> Readings::count(const Entries& entries) {
  DUNLIN_TRY(schema_.read(client_));
  Output::Counts counts;
  for (const std::string& condition : conditions_of(entries)) {
    for (const auto& [table, columns] : schema_.streams()) {
      DUNLIN_ASSIGN(const std::vector<Row> rows,
                    client_.select("SELECT node, epoch, track, count() FROM " +
                                       client_.table(schema_.all(table)) + " FINAL WHERE " +
                                       condition + " GROUP BY node, epoch, track",
                                   4));
      for (const Row& row : rows) {
        DUNLIN_ASSIGN(const LogId log, log_of(row));
        DUNLIN_ASSIGN(const auto readings, row.number<std::uint64_t>(3));
        counts[log] += readings;
      }
    }
  }
  return counts;
}

Result<std::vector<Output::Line>> Readings::series(const series::Archive::Question& request) {
  DUNLIN_TRY(schema_.read(client_));
  std::vector<Output::Line> lines;
  const auto table = schema_.streams().find(table_of_stream(request.stream));
  if (table == schema_.streams().end()) return lines;
  const std::optional<std::string> wanted = selection_of(request, table->second);
  if (!wanted) return lines;
  const std::string bucket = "toInt64(" + std::to_string(request.bucket) + ")";
  std::vector<std::string> tags;
  std::string tag_cells, groups = "bucket__, node";
  for (const std::string& tag : request.tags) {
    if (!tag_sql(column_of_field(tag), table->second)) continue;
    const std::string alias = "tag__" + std::to_string(tags.size());
    tag_cells += ", hex(" + alias + ")";
    groups += ", " + alias;
    tags.push_back(tag);
  }
  for (const std::string& field : request.fields) {
    const std::string column = number_column(field);
    if (!table->second.contains(column) || lines.size() >= series::Archive::kLinesMax) continue;
    const std::string from = client_.table(schema_.all(table->first)) + " FINAL" + *wanted;
    DUNLIN_ASSIGN(
        const std::vector<Row> rows,
        client_.select("SELECT time__ - (time__ % " + bucket + " + " + bucket + ") % " + bucket +
                           " AS bucket__, node, hex(argMax(name__, time__)), count(), min(value__),"
                           " max(value__), sum(value__)" +
                           tag_cells + " FROM (" + values_sql(from, column, tags, table->second) +
                           ") WHERE NOT isNaN(value__) GROUP BY " + groups + " LIMIT " +
                           std::to_string(series::Archive::kLinesMax - lines.size()),
                       kFirstTagCell + tags.size()));
    for (const Row& row : rows) {
      DUNLIN_ASSIGN(lines.emplace_back(), line_of(row, field, tags));
    }
  }
  return lines;
}

}  // namespace dunlin::gateway::clickhouse
