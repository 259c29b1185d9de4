#include "gateway/sinks/postgresql/stream_table.h"

#include <algorithm>
#include <cstdlib>

#include "common/base/wall_clock.h"
#include "common/telemetry/log.h"

namespace dunlin::gateway {

namespace {

// If a column cannot be widened, the numbers that it does not hold go to one with this suffix.
constexpr char kWideSuffix[] = "__wide";
// Texts that are too long for the index of their column go to a column with this suffix.
constexpr char kLongSuffix[] = "__long";
// Each index slows down every insert. This number includes the index on the node.
constexpr std::size_t kIndexesMax = 9;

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
          " track bigint NOT NULL, seq bigint NOT NULL, \"row\" integer NOT NULL)"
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
  log::warn("sink_partial_index", {{"table", name_}, {"column", column}});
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
  copy_columns_.clear();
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
    copy_columns_.push_back(
        {.field = field, .range = range, .texts = text ? texts : TextRange::none});
    copy_names_ += ", " + pg_name(column);
    if (has_wide) {
      copy_columns_.push_back({.field = field, .range = NumberRange::all, .other_range = range});
      copy_names_ += ", " + pg_name(column + kWideSuffix);
    }
    if (splits) {
      copy_columns_.push_back({.field = field, .texts = TextRange::longer});
      copy_names_ += ", " + pg_name(column + kLongSuffix);
    }
    if (text || !kinds.texts) continue;
    copy_columns_.push_back({.field = field, .texts = texts});
    copy_names_ += ", " + pg_name(column + kTextSuffix);
  }
  copy_tags_ = needs.tags;
  if (copy_tags_) copy_names_ += ", " + pg_name(kTagsColumn);
}

Result<void> PgStreamTable::copy(const std::vector<Block>& blocks, const std::string& before) {
  DUNLIN_TRY(db_.run(before + "COPY " + quoted() + " (" + copy_names_ + ") FROM STDIN"));
  DUNLIN_TRY(
      format_copy(blocks, copy_columns_, copy_tags_, std::bind_front(&PgConnection::copy, &db_)));
  return db_.end_copy();
}

std::string PgStreamTable::tag_sql(const std::string& tag) const {
  const std::string column = column_of_field(tag), texts = text_column(tag);
  if (!types_.contains(texts) || !types_.contains(kTagsColumn)) return "NULL::text";
  std::string value = "t." + pg_name(texts);
  if (types_.contains(column + kLongSuffix))
    value = "coalesce(" + value + ", t." + pg_name(column + kLongSuffix) + ")";
  return "CASE WHEN strpos(' ' || t." + pg_name(kTagsColumn) + " || ' ', ' " + column +
         " ') > 0 THEN " + value + " END";
}

std::string PgStreamTable::condition_sql(const query::TagCondition& condition) const {
  const std::string column = text_column(condition.key), values = pg_list(condition.values);
  const std::string exact = " AND coalesce(" + tag_sql(condition.key) + ", '') IN " + values;
  const auto is_in_index = [](const std::string& value) {
    return !value.empty() && value.size() <= kIndexedTextMax;
  };
  if (!types_.contains(column) || !std::ranges::all_of(condition.values, is_in_index)) return exact;
  // The planner uses the index only for a condition on the bare column.
  return " AND t." + pg_name(column) + " IN " + values + exact;
}

Result<std::vector<query::HistoryLine>> PgStreamTable::series(const query::SeriesRequest& request) {
  DUNLIN_TRY(read_columns());
  std::string values;
  for (std::size_t i = 0; i < request.fields.size(); ++i) {
    const std::string column = column_of_field(request.fields[i]), type = type_of(column);
    if (type.empty() || type == "text") continue;
    values += (values.empty() ? "(" : ", (") + std::to_string(i) + ", coalesce(t." +
              pg_name(column) + (type == "boolean" ? "::int::float8" : "::float8");
    if (types_.contains(column + kWideSuffix))
      values += ", t." + pg_name(column + kWideSuffix) + "::float8";
    values += "))";
  }
  std::vector<query::HistoryLine> lines;
  if (values.empty()) return lines;
  std::string wanted = "v.value <> 'NaN' AND t.time BETWEEN " + pg_time(request.time_min) +
                       " AND " + pg_time(request.time_max);
  if (!request.nodes.empty()) wanted += " AND t.node IN " + pg_list(request.nodes);
  for (const query::TagCondition& condition : request.where) wanted += condition_sql(condition);
  constexpr std::size_t kFirstTag = 8;  // the position in a row of the answer
  const std::vector<std::string>& tags = *request.group_by;
  std::string tag_values, groups = "1, 2, 4";
  for (std::size_t i = 0; i < tags.size(); ++i) {
    tag_values += ", " + tag_sql(tags[i]);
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
              std::to_string(query::kHistoryLinesMax) + ") buckets"));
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
