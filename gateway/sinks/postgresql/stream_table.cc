#include "gateway/sinks/postgresql/stream_table.h"

#include <algorithm>
#include <cstdlib>

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"

namespace dunlin::gateway {

namespace {

// If a column cannot be widened, the numbers that it does not hold go to one with this suffix.
constexpr char kWideSuffix[] = "__wide";
// Texts that are too long for the index of their column go to a column with this suffix.
constexpr char kLongSuffix[] = "__long";
// Each index slows down every insert. This number includes the index on the node.
constexpr std::size_t kIndexesMax = 9;

// Removes the values that later writes of the same point replace, and the rows that keep no value.
// Rows are never merged, so each value keeps the entry that wrote it. The result is then the same
// in any order of arrival. `has` and `later` have one bit for each field: whether the row has a
// value, and whether a later write has one. The settings keep the planner from reading whole
// partitions.
constexpr char kReplacePoints[] = R"sql(
SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off; SET LOCAL enable_seqscan = off;
SET LOCAL jit = off;
WITH writes AS MATERIALIZED (
  SELECT t.tableoid AS part, t.ctid AS place, t.node, t.time, t.dunlin__logged, t.epoch, t.track,
    t.seq, t."row", ARRAY[{series}] COLLATE "C" AS series,
    array_to_string(ARRAY[{has}], '')::varbit AS has
  FROM {times}, LATERAL (
    SELECT tableoid, ctid, * FROM {table}
    WHERE node = written.node AND time = written.time AND dunlin__logged IS NOT NULL OFFSET 0) t),
ranked AS (
  SELECT part, place, time, has, bit_or(has) OVER (
    PARTITION BY time, node, series
    ORDER BY dunlin__logged DESC, epoch DESC, track DESC, seq DESC, "row" DESC
    ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS later
  FROM writes),
cleared AS (
  UPDATE {table} t SET {clear} FROM ranked r
  WHERE (t.time, t.tableoid, t.ctid) = (r.time, r.part, r.place)
    AND bit_count(r.has & r.later) BETWEEN 1 AND bit_count(r.has) - 1),
deleted AS (
  DELETE FROM {table} t USING ranked r
  WHERE (t.time, t.tableoid, t.ctid) = (r.time, r.part, r.place) AND r.has & r.later = r.has
  RETURNING t.node, t.epoch, t.track, t.seq)
INSERT INTO {schema}.dunlin_replaced AS d SELECT *, count(*) FROM deleted GROUP BY 1, 2, 3, 4
ON CONFLICT (node, epoch, track, seq) DO UPDATE SET readings = d.readings + excluded.readings
)sql";

// Replaces each {name} in a text with its part.
std::string filled_in(std::string_view text, const std::map<std::string_view, std::string>& parts) {
  std::string out;
  for (std::size_t open = text.find('{'); open != text.npos; open = text.find('{')) {
    const std::size_t close = text.find('}');
    out.append(text.substr(0, open)).append(parts.at(text.substr(open + 1, close - open - 1)));
    text.remove_prefix(close + 1);
  }
  return out.append(text);
}

NumberRange range_of_type(const std::string& type) {
  if (type == "boolean") return NumberRange::booleans;
  if (type == "bigint") return NumberRange::integers;
  return type == "double precision" ? NumberRange::doubles : NumberRange::all;
}

// Returns a month such as "2026-11".
std::string month_text(int month) {
  return std::to_string(month / 12) + (month % 12 < 9 ? "-0" : "-") +
         std::to_string(month % 12 + 1);
}

std::string month_start(int month) {
  return "'" + month_text(month) + "-01 00:00+00'";
}

// Returns the type that holds the numbers of a column of type `present` and those of `kinds`.
// Leaves a type alone that a user has chosen.
std::string wider_type(const std::string& present, const ValueKinds& kinds, bool was_wide) {
  const bool none = present.empty() || present == "text" || present == "boolean";
  if (!none && present != "bigint" && present != "double precision") return present;
  if (kinds.fractions || present == "double precision")
    return kinds.wide || was_wide ? "numeric" : "double precision";
  return kinds.integers || present == "bigint" ? "bigint" : "boolean";
}

// Returns a time as an SQL expression. It adds seconds and microseconds separately, because
// PostgreSQL would round one large number of microseconds.
std::string pg_time(UtcMicros time) {
  constexpr UtcMicros kYear1 = -62'135'596'800'000'000, kYear10000 = 253'402'300'800'000'000;
  time = std::clamp(time, kYear1, kYear10000);
  return "(to_timestamp(" + std::to_string(time / 1'000'000) + ") + interval '" +
         std::to_string(time % 1'000'000) + " microseconds')";
}

// Returns a list of at least one text for the operator IN.
std::string pg_list(const std::vector<std::string>& texts) {
  std::string list;
  for (const std::string& text : texts) list += (list.empty() ? "(" : ", ") + pg_literal(text);
  return list + ")";
}

void append_to_list(std::string& list, const std::string& item) {
  list += (list.empty() ? "" : ", ") + item;
}

// Returns SQL that says whether this column holds a tag in the row `t`.
std::string is_tag_sql(const std::string& column) {
  return "strpos(' ' || t." + pg_name(kTagsColumn) + " || ' ', ' " + column + " ') > 0";
}

}  // namespace

std::string PgStreamTable::type_of(const std::string& column) const {
  const auto found = types_.find(column);
  return found == types_.end() ? "" : found->second;
}

Result<void> PgStreamTable::read_columns() {
  DUNLIN_ASSIGN(
      const auto rows,
      db_.run(
          "SELECT attname, atttypid::regtype, attname IN (SELECT used.attname"
          " FROM pg_depend JOIN pg_attribute used ON (attrelid, attnum) = (refobjid, refobjsubid)"
          " WHERE refclassid = 'pg_class'::regclass AND deptype = 'n'"
          " AND classid <> 'pg_constraint'::regclass"
          " AND refobjid IN (SELECT relid FROM pg_partition_tree(to_regclass(" +
          pg_literal(quoted()) +
          ")))), attnum IN (SELECT indkey[0] FROM pg_index WHERE indrelid = attrelid)"
          " FROM pg_attribute WHERE attnum > 0"
          " AND NOT attisdropped AND attrelid = to_regclass(" +
          pg_literal(quoted()) + ")"));
  types_.clear();
  pinned_.clear();
  indexed_.clear();
  for (const auto& row : rows) {
    types_[row.at(0)] = row.at(1);
    if (row.at(2) == "t") pinned_.insert(row.at(0));
    if (row.at(3) == "t") indexed_.insert(row.at(0));
  }
  next_look_ = steady_now() + std::chrono::seconds(10);
  return {};
}

bool PgStreamTable::may_widen(const std::string& column) const {
  return !pinned_.contains(column) && !pinned_.contains(column + kWideSuffix) &&
         steady_now() >= next_widening_;
}

void PgStreamTable::forget() {
  types_.clear();
  months_.clear();
  units_.clear();
}

std::string PgStreamTable::problem() const {
  for (const auto& [column, type] : types_) {
    if (!column.ends_with(kWideSuffix)) continue;
    const std::string narrow = column.substr(0, column.size() - (sizeof kWideSuffix - 1));
    return "some numbers of " + name_ + "." + narrow + " are in the column " + column +
           (steady_now() < next_widening_
                ? ", because widening takes too long; raise the sink's timeout"
                : ", because a view or the like fixes the column's type; drop the view, wait for "
                  "the field's next reading, and create the view again");
  }
  return "";
}

std::string PgStreamTable::column_changes(const std::string& field, const ValueKinds& kinds,
                                          bool was_wide) const {
  const std::string column = column_of_field(field), alter = "ALTER TABLE " + quoted();
  const std::string name = pg_name(column), aside = pg_name(column + kTextSuffix);
  const std::string present = type_of(column);
  const std::string wanted = kinds.numbers()   ? wider_type(present, kinds, was_wide)
                             : present.empty() ? "text"
                                               : present;
  const std::string wide = pg_name(column + kWideSuffix);
  const bool has_wide = types_.contains(column + kWideSuffix);
  // Convert a double by way of text, because a direct cast to numeric keeps only 15 digits.
  const std::string converted = name + (present == "boolean" ? "::int::" : "::text::");
  std::string sql;
  if (present == "text" && wanted != "text")
    sql += alter + " RENAME " + name + " TO " + aside + ";";
  if (present != wanted && (present.empty() || present == "text")) {
    sql += alter + " ADD " + name + " " + wanted + ";";
  } else if (!may_widen(column)) {
    if (present != wanted && !has_wide) sql += alter + " ADD " + wide + " numeric;";
  } else if (has_wide) {
    sql += alter + " ALTER " + name + " TYPE numeric USING coalesce(" + wide + ", " + converted +
           "numeric);" + alter + " DROP " + wide + ";";
  } else if (present != wanted) {
    sql += alter + " ALTER " + name + " TYPE " + wanted + " USING " + converted + wanted + ";";
  }
  if (kinds.texts && wanted != "text" && present != "text" && type_of(column + kTextSuffix).empty())
    sql += alter + " ADD " + aside + " text;";
  for (const std::string& unit : kinds.units) {
    if (units_.contains({field, unit})) continue;
    sql += "INSERT INTO " + schema_ + ".dunlin_fields VALUES (" + pg_literal(stream_) + "," +
           pg_literal(field) + "," + pg_literal(unit) + "," + pg_literal(name_) + "," +
           pg_literal(column) + ") ON CONFLICT DO NOTHING;";
  }
  if (sql.empty() || *kinds.units.rbegin() == "") return sql;
  return sql + "COMMENT ON COLUMN " + quoted() + "." + name + " IS " +
         pg_literal(*kinds.units.rbegin()) + ";";
}

Result<void> PgStreamTable::change(const TableNeeds& needs) {
  DUNLIN_TRY(db_.run(db_.begin_change(schema_)));
  DUNLIN_TRY(read_columns());
  std::string sql;
  if (types_.empty()) {
    // The CHECK keeps times that belong to a monthly partition out of the default partition. Such a
    // row would prevent us from creating the partition of its month later.
    sql = "CREATE TABLE " + quoted() +
          " (time timestamptz, node text COLLATE \"C\" NOT NULL, name text NOT NULL, epoch text "
          "NOT NULL,"
          " track bigint NOT NULL, seq bigint NOT NULL, \"row\" bigint NOT NULL)"
          " PARTITION BY RANGE (time); CREATE INDEX " +
          pg_name(name_ + "__index") + " ON " + quoted() +
          " (node, time);"
          " CREATE TABLE " +
          quoted("__other") + " PARTITION OF " + quoted() + " (CHECK (time IS NULL OR time < " +
          month_start(kFirstPartitionYear * 12) +
          " OR time >= " + month_start(kEndPartitionYear * 12) + ")) DEFAULT;";
  }
  for (const auto& [field, kinds] : needs.fields) {
    const std::string column = column_of_field(field);
    bool was_wide = false;
    if (type_of(column) == "bigint" && kinds.fractions && may_widen(column)) {
      DUNLIN_ASSIGN(const auto rows,
                    db_.run("SELECT 1 FROM " + quoted() + " WHERE " + pg_name(column) +
                            " NOT BETWEEN -9007199254740992 AND 9007199254740992 LIMIT 1"));
      was_wide = !rows.empty();
    }
    sql += column_changes(field, kinds, was_wide);
  }
  if (needs.tags && !types_.contains(kTagsColumn))
    sql += "ALTER TABLE " + quoted() + " ADD " + kTagsColumn + " text;";
  if (needs.points && !types_.contains(kLoggedColumn))
    sql += "ALTER TABLE " + quoted() + " ADD " + kLoggedColumn + " bigint;";
  for (const int month : needs.months) {
    if (months_.contains(month)) continue;
    std::string suffix = "__" + month_text(month);
    std::erase(suffix, '-');
    sql += "CREATE TABLE IF NOT EXISTS " + quoted(suffix) + " PARTITION OF " + quoted() +
           " FOR VALUES FROM (" + month_start(month) + ") TO (" + month_start(month + 1) + ");";
  }
  DUNLIN_TRY(db_.run(sql + "COMMIT"));
  months_.insert(needs.months.begin(), needs.months.end());
  for (const auto& [field, kinds] : needs.fields)
    for (const std::string& unit : kinds.units) units_.emplace(field, unit);
  return read_columns();
}

std::string PgStreamTable::text_column(const std::string& field) const {
  const std::string column = column_of_field(field);
  return type_of(column) == "text" ? column : column + kTextSuffix;
}

Result<void> PgStreamTable::add_index(const std::string& column) {
  const auto create = [&](const char* scope) -> Result<void> {
    DUNLIN_TRY(db_.run(db_.begin_change(schema_)));
    DUNLIN_TRY(read_columns());  // another gateway may have made the index
    const std::string sql = "SET LOCAL statement_timeout = '3s'; CREATE INDEX ON " +
                            (scope + quoted()) + " (" + pg_name(column) + ", time) WHERE " +
                            pg_name(column) + " IS NOT NULL;";
    DUNLIN_TRY(db_.run((indexed_.contains(column) ? "" : sql) + "COMMIT"));
    return read_columns();
  };
  const Result<void> created = create("");
  if (created.ok() ||
      (created.error().code != Errc::too_large && created.error().code != Errc::invalid_argument))
    return created;
  // The table has too many old rows, or long texts. With ONLY, just the later months get the index.
  telemetry::warn("sink_partial_index", {{"table", name_}, {"column", column}});
  return create("ONLY ");
}

Result<void> PgStreamTable::index_tags(const TableNeeds& needs) {
  for (const auto& [field, kinds] : needs.fields) {
    if (!kinds.tag && !kinds.long_texts) continue;
    const std::string column = text_column(field), aside = column_of_field(field) + kLongSuffix;
    if (kinds.tag && !indexed_.contains(column) && indexed_.size() < kIndexesMax)
      DUNLIN_TRY(add_index(column));
    if (!kinds.long_texts || !indexed_.contains(column) || types_.contains(aside)) continue;
    DUNLIN_TRY(db_.run(db_.begin_change(schema_) + "ALTER TABLE " + quoted() +
                       " ADD IF NOT EXISTS " + pg_name(aside) + " text; COMMIT"));
    DUNLIN_TRY(read_columns());
  }
  return {};
}

Result<void> PgStreamTable::prepare(const std::vector<Block>& blocks) {
  const TableNeeds needs = needs_of(blocks);
  if (steady_now() >= next_look_ && !problem().empty()) DUNLIN_TRY(read_columns());
  const bool fits = !types_.empty() && std::ranges::includes(months_, needs.months) &&
                    (!needs.tags || types_.contains(kTagsColumn)) &&
                    (!needs.points || types_.contains(kLoggedColumn)) &&
                    std::ranges::all_of(needs.fields, [&](const auto& field) {
                      return column_changes(field.first, field.second, false).empty();
                    });
  Result<void> changed = fits ? Result<void>() : change(needs);
  if (!changed.ok() && changed.error().code == Errc::too_large) {
    next_widening_ = steady_now() + std::chrono::hours(1);
    changed = change(needs);
  }
  if (changed.ok()) changed = index_tags(needs);
  // With `invalid_argument`, only the devices that need the change wait.
  if (!changed.ok() && changed.error().code == Errc::too_large)
    return {Errc::invalid_argument, "cannot change " + name_ + ": " + changed.error().context};
  DUNLIN_TRY(changed);
  plan_copy(needs);
  return {};
}

void PgStreamTable::plan_copy(const TableNeeds& needs) {
  copy_.columns.clear();
  copy_names_ = "node, name, epoch, track, seq, \"row\", time";
  for (const auto& [field, kinds] : needs.fields) {
    const std::string column = column_of_field(field);
    const bool text = type_of(column) == "text";
    const bool has_wide = types_.contains(column + kWideSuffix);
    const NumberRange range = text       ? NumberRange::none
                              : has_wide ? range_of_type(type_of(column))
                                         : NumberRange::all;
    const bool splits = kinds.long_texts && indexed_.contains(text_column(field));
    const TextRange texts = splits ? TextRange::indexed : TextRange::all;
    copy_.columns.push_back(
        {.field = field, .range = range, .texts = text ? texts : TextRange::none});
    copy_names_ += ", " + pg_name(column);
    if (has_wide) {
      copy_.columns.push_back({.field = field, .range = NumberRange::all, .other_range = range});
      copy_names_ += ", " + pg_name(column + kWideSuffix);
    }
    if (splits) {
      copy_.columns.push_back({.field = field, .texts = TextRange::longer});
      copy_names_ += ", " + pg_name(column + kLongSuffix);
    }
    if (text || !kinds.texts) continue;
    copy_.columns.push_back({.field = field, .texts = texts});
    copy_names_ += ", " + pg_name(column + kTextSuffix);
  }
  copy_.points = needs.points;
  copy_.tags = needs.tags;
  if (copy_.points) copy_names_ += ", " + pg_name(kLoggedColumn);
  if (copy_.tags) copy_names_ += ", " + pg_name(kTagsColumn);
}

Result<void> PgStreamTable::copy(const std::vector<Block>& blocks, const std::string& before) {
  DUNLIN_TRY(db_.run(before + "COPY " + quoted() + " (" + copy_names_ + ") FROM STDIN"));
  DUNLIN_TRY(format_copy(blocks, copy_, std::bind_front(&PgConnection::copy, &db_)));
  DUNLIN_TRY(db_.end_copy());
  return copy_.points ? replace_points(blocks) : Result<void>();
}

std::vector<std::string> PgStreamTable::columns_beside(const std::string& column) const {
  std::vector<std::string> columns;
  for (const char* const suffix : {"", kTextSuffix, kWideSuffix, kLongSuffix}) {
    if (types_.contains(column + suffix)) columns.push_back(pg_name(column + suffix));
  }
  return columns;
}

Result<void> PgStreamTable::replace_points(const std::vector<Block>& blocks) {
  // The lock makes gateways take turns, so that each sees the rows of the others.
  DUNLIN_TRY(db_.run("SELECT pg_advisory_xact_lock(hashtext(" + pg_literal(quoted()) + "), 1)"));
  // Another gateway may have added tags. Without them we would take different series for one.
  DUNLIN_ASSIGN(const auto fields, db_.run("SELECT DISTINCT column_name FROM " + schema_ +
                                           ".dunlin_fields WHERE stream = " + pg_literal(stream_)));
  DUNLIN_TRY(read_columns());
  std::string series = "NULL::text", has = "0", clear;
  std::size_t bit = 0;
  for (const auto& field : fields) {
    const std::string& column = field.at(0);
    const std::vector<std::string> columns = columns_beside(column);
    if (columns.empty() || column == kNanosField) continue;
    append_to_list(series, tag_sql(column));
    ++bit;
    std::string values;
    for (const std::string& name : columns) {
      append_to_list(values, "t." + name);
      append_to_list(clear, name + " = CASE WHEN get_bit(r.has & r.later, " + std::to_string(bit) +
                                ") = 0 THEN t." + name + " END");
    }
    append_to_list(has,
                   "(num_nonnulls(" + values + ") > 0 AND NOT " + is_tag_sql(column) + ")::int");
  }
  if (clear.empty()) return {};
  const std::string nanos(kNanosField);
  if (types_.contains(nanos)) append_to_list(series, "t." + nanos + "::text");
  DUNLIN_TRY(db_.run(filled_in(kReplacePoints, {{"table", quoted()},
                                                {"schema", schema_},
                                                {"times", point_times_sql(blocks)},
                                                {"series", series},
                                                {"has", has},
                                                {"clear", clear}})));
  return {};
}

std::string PgStreamTable::tag_sql(const std::string& column) const {
  const std::string texts = type_of(column) == "text" ? column : column + kTextSuffix;
  if (!types_.contains(texts) || !types_.contains(kTagsColumn)) return "NULL::text";
  std::string value = "t." + pg_name(texts);
  if (types_.contains(column + kLongSuffix))
    value = "coalesce(" + value + ", t." + pg_name(column + kLongSuffix) + ")";
  return "CASE WHEN " + is_tag_sql(column) + " THEN " + value + " END";
}

std::string PgStreamTable::condition_sql(const series::TagCondition& condition) const {
  const std::string column = text_column(condition.key), values = pg_list(condition.values);
  const std::string exact =
      " AND coalesce(" + tag_sql(column_of_field(condition.key)) + ", '') IN " + values;
  const auto is_in_index = [](const std::string& value) {
    return !value.empty() && value.size() <= kIndexedTextMax;
  };
  if (!types_.contains(column) || !std::ranges::all_of(condition.values, is_in_index)) return exact;
  // The planner uses the index only for a condition on the bare column.
  return " AND t." + pg_name(column) + " IN " + values + exact;
}

std::string PgStreamTable::number_sql(const std::string& field) const {
  const std::string column = column_of_field(field), type = type_of(column);
  if (type.empty() || type == "text") return "";
  std::string sql =
      "coalesce(t." + pg_name(column) + (type == "boolean" ? "::int::float8" : "::float8");
  if (types_.contains(column + kWideSuffix))
    sql += ", t." + pg_name(column + kWideSuffix) + "::float8";
  return sql + ")";
}

std::string PgStreamTable::selection_sql(const Selection& selection) const {
  std::string sql;
  if (selection.times != TimeSpan())
    sql += " AND t.time BETWEEN " + pg_time(selection.times.first) + " AND " +
           pg_time(selection.times.last);
  for (const series::TagCondition& condition : selection.tags)
    sql += condition.values.empty() ? " AND false" : condition_sql(condition);
  return sql;
}

Result<std::string> PgStreamTable::removal(const std::string& of_entries, const TimeSpan& times) {
  DUNLIN_TRY(read_columns());
  if (types_.empty()) return std::string();
  return "DELETE FROM " + quoted() + " t WHERE " + of_entries +
         " AND (t.time IS NULL OR t.time BETWEEN " + pg_time(times.first) + " AND " +
         pg_time(times.last) + ");";
}

Result<std::optional<TimeSpan>> PgStreamTable::find(const Selection& selection,
                                                    const std::string& of_entries) {
  DUNLIN_TRY(read_columns());
  if (types_.empty()) return {std::nullopt};
  const auto rows = db_.run(db_.limit_statements() +
                            "SELECT (extract(epoch FROM min(t.time)) * 1000000)::bigint,"
                            " (extract(epoch FROM max(t.time)) * 1000000)::bigint FROM " +
                            quoted() + " t WHERE " + of_entries + selection_sql(selection) +
                            " HAVING count(*) > 0");
  if (!rows.ok() && rows.error().code == Errc::too_large) return std::optional(selection.times);
  DUNLIN_TRY(rows);
  if (rows->empty()) return {std::nullopt};
  return std::optional(
      TimeSpan{std::atoll(rows->front().at(0).c_str()), std::atoll(rows->front().at(1).c_str())});
}

Result<bool> PgStreamTable::remove_rows(const Selection& selection, const std::string& of_entries,
                                        const FieldNames& only) {
  DUNLIN_TRY(read_columns());
  std::string changes;
  for (const std::string& field : only) {
    for (const std::string& name : columns_beside(column_of_field(field)))
      append_to_list(changes, name + " = NULL");
  }
  if (types_.empty() || (changes.empty() && !only.empty())) return true;
  const auto done = db_.run(db_.limit_statements() +
                            (only.empty() ? "DELETE FROM " + quoted() + " t"
                                          : "UPDATE " + quoted() + " t SET " + changes) +
                            " WHERE " + of_entries + selection_sql(selection));
  if (done.ok()) return true;
  const Errc code = done.error().code;
  return code == Errc::too_large || code == Errc::invalid_argument ? Result<bool>(false)
                                                                   : done.error();
}

Result<std::vector<series::Archive::Line>> PgStreamTable::series(
    const series::Archive::Question& request) {
  DUNLIN_TRY(read_columns());
  std::string values;
  for (std::size_t i = 0; i < request.fields.size(); ++i) {
    const std::string number = number_sql(request.fields[i]);
    if (!number.empty()) append_to_list(values, "(" + std::to_string(i) + ", " + number + ")");
  }
  std::vector<series::Archive::Line> lines;
  if (values.empty()) return lines;
  std::string wanted = "v.value <> 'NaN' AND t.time BETWEEN " + pg_time(request.time_min) +
                       " AND " + pg_time(request.time_max);
  if (!request.nodes.empty()) wanted += " AND t.node IN " + pg_list(request.nodes);
  for (const series::TagCondition& condition : request.where) wanted += condition_sql(condition);
  constexpr std::size_t kFirstTag = 8;  // the position in a row of the answer
  const std::vector<std::string>& tags = request.tags;
  std::string tag_values, groups = "1, 2, 4";
  for (std::size_t i = 0; i < tags.size(); ++i) {
    tag_values += ", " + tag_sql(column_of_field(tags[i]));
    groups += ", " + std::to_string(kFirstTag + i + 1);
  }
  // Set a timeout, so that the server does not go on with a query that the gateway has given up.
  DUNLIN_ASSIGN(
      const auto rows,
      db_.run("SET LOCAL statement_timeout = '15s'; SELECT (extract(epoch FROM bucket) * "
              "1000000)::bigint, buckets.* FROM (SELECT date_bin('" +
              std::to_string(request.bucket / 1000) +
              " ms', t.time, 'epoch') AS bucket, t.node,"
              " max(t.name), v.field, count(*), min(v.value), max(v.value), sum(v.value)" +
              tag_values + " FROM " + quoted() + " t, LATERAL (VALUES " + values +
              ") v (field, value) WHERE " + wanted + " GROUP BY " + groups + " LIMIT " +
              std::to_string(series::Archive::kLinesMax) + ") buckets"));
  for (const auto& row : rows) {
    // The row has the bucket twice: in microseconds, and as the inner query returns it.
    const auto cell = [&](std::size_t i) -> const std::string& { return row.at(i + 1); };
    const auto real = [&](std::size_t i) { return std::strtod(cell(i).c_str(), nullptr); };
    const auto field = static_cast<std::size_t>(std::atoll(cell(3).c_str()));
    if (field >= request.fields.size()) continue;
    lines.push_back({std::atoll(row.at(0).c_str()),
                     cell(1),
                     cell(2),
                     request.fields[field],
                     {},
                     static_cast<std::uint64_t>(real(4)),
                     real(5),
                     real(6),
                     real(7)});
    for (std::size_t i = 0; i < tags.size(); ++i) {
      if (!cell(kFirstTag + i).empty())
        lines.back().tags.emplace_back(tags[i], cell(kFirstTag + i));
    }
  }
  return lines;
}

}  // namespace dunlin::gateway
