#include "gateway/influxql/deletion.h"

#include "common/base/text/text.h"
#include "common/core/log/points.h"
#include "common/query/sql/device_check.h"
#include "gateway/influxql/measurement.h"

namespace dunlin::influxql {

namespace {

using series::Correction;

Error only_tags() {
  return invalid("a deletion can only compare tags with texts or regular expressions");
}

// Returns the column of the device that has stored a reading. A tag may make `device` ambiguous.
std::string author_in_sql(const Measurement& measurement) {
  const series::Catalog::Stream& table = *measurement.stream().table;
  return query::namesake_in(table, false, "device") ? query::device_column_of(table) : "device";
}

// Returns in SQL what SeriesTags shows for a stream's own tag `device` or `device_name`.
Result<std::string> device_tag_in_sql(const std::string& key, const Measurement& measurement) {
  std::set<std::string> others;
  bool shows_author = false;
  DUNLIN_TRY(measurement.for_each_series({}, [&](const series::SeriesName& series,
                                                 const SeriesTags& tags) {
    const std::string_view shown = tags.value(key);
    const std::string prefix = std::string(series.device) + "/";
    if (shown.starts_with(prefix) && measurement.is_device(shown.substr(prefix.size())))
      others.emplace(shown.substr(prefix.size()));
    shows_author = shows_author || (shown == series.device &&
                                    (measurement.is_shared() || key == measurement.device_key()));
    return true;
  }));
  const std::string column = double_quoted(series::Catalog::tag_column(key));
  const std::string author = author_in_sql(measurement);
  const std::string plain = "coalesce(" + column + ", " + (shows_author ? author : "''") + ")";
  if (others.empty()) return plain;
  std::string list;
  for (const std::string& each : others) list += (list.empty() ? "" : ", ") + single_quoted(each);
  return "(CASE WHEN " + column + " IN (" + list + ") AND " + column + " <> " + author + " THEN " +
         author + " || '/' || " + column + " ELSE " + plain + " END)";
}

// Returns the text of a tag in SQL. As in InfluxQL, a missing tag is an empty text.
Result<std::string> tag_in_sql(const Expr& name, const Measurement& measurement) {
  if (name.kind != Expr::Kind::name) return only_tags();
  if (name.text == kDeviceTag && (name.cast == Cast::none || name.cast == Cast::tag))
    return author_in_sql(measurement);
  if (name.text == kLabelTag)
    return invalid("a deletion cannot select by _label, because labels change; use _device");
  const auto& columns = measurement.stream().columns;
  const auto column = std::ranges::find(columns, name.text, &series::Catalog::Column::name);
  const bool known = column != columns.end() && name.text != kDatabaseTag;
  if (!known && name.text == "_name") return invalid("a deletion cannot select by _name; use FROM");
  const bool of_device = measurement.names_device(name.text);
  if ((known && !column->is_tag && name.cast != Cast::tag &&
       !(of_device && measurement.is_shared())) ||
      (name.cast != Cast::none && name.cast != Cast::tag))
    return invalid(
        "fields not supported in WHERE clause during deletion; `dunlin reading delete --where` has "
        "them");
  // SQL ignores case, so it might read the other column.
  const auto is_twin = [&name](const series::Catalog::Column& other) {
    return other.name != name.text && lower(other.name) == lower(name.text);
  };
  if (known && column->is_tag && std::ranges::any_of(columns, is_twin))
    return invalid("a deletion cannot select by a tag if another key differs from it only in case");
  if (!known || !column->is_tag) return of_device ? author_in_sql(measurement) : "''";
  if (of_device) return device_tag_in_sql(name.text, measurement);
  return "coalesce(" + double_quoted(series::Catalog::tag_column(name.text)) + ", '')";
}

Result<std::string> condition_in_sql(const Expr& condition, const Measurement& measurement) {
  if (condition.kind == Expr::Kind::literal && condition.value.kind == Type::boolean)
    return std::string(condition.value.integer != 0 ? "1" : "0");
  if (condition.kind != Expr::Kind::operation) return only_tags();
  if (condition.op == Op::all || condition.op == Op::any) {
    std::string sql;
    for (const Expr& arg : condition.args) {
      DUNLIN_ASSIGN(const std::string part, condition_in_sql(arg, measurement));
      sql += (sql.empty() ? "(" : condition.op == Op::all ? " AND " : " OR ") + part;
    }
    return sql + ")";
  }
  const bool swapped = condition.args[0].kind == Expr::Kind::text;
  const Expr& other = condition.args[swapped ? 0 : 1];
  DUNLIN_ASSIGN(const std::string tag, tag_in_sql(condition.args[swapped ? 1 : 0], measurement));
  if (other.kind == Expr::Kind::text && (condition.op == Op::equal || condition.op == Op::unequal))
    return tag + (condition.op == Op::equal ? " = " : " <> ") + single_quoted(other.text);
  if (condition.op != Op::matches && condition.op != Op::matches_not) return only_tags();
  std::string sql = tag + (condition.op == Op::matches ? " " : " NOT ");
  if (other.pattern->literals() == nullptr)
    return sql + "REGEXP " + single_quoted(other.pattern->text());
  sql += "IN (";
  for (const std::string& text : *other.pattern->literals())
    sql += (sql.back() == '(' ? "" : ", ") + single_quoted(text);
  return sql + ")";
}

void add_condition(Correction& correction, const std::string& sql) {
  correction.condition += (correction.condition.empty() ? "" : " AND ") + sql;
}

// Selects whole microseconds by their range, and the parts of the first and last one by `_ns`.
void select_range(const TimeRange& range, const Measurement& measurement, Correction& out) {
  const auto nanos = [](std::int64_t time) { return (time % 1000 + 1000) % 1000; };
  const auto limit = [&](UtcMicros micros, const char* op, std::int64_t time) {
    add_condition(out, "(time <> " + std::to_string(micros) + " OR coalesce(_ns, 0) " + op + " " +
                           std::to_string(nanos(time)) + ")");
  };
  if (range.min != TimeRange::kOpenMin) {
    out.time_min = micros_of(range.min);
    if (nanos(range.min) > 0 && measurement.has_nanos()) limit(out.time_min, ">=", range.min);
    if (nanos(range.min) > 0 && !measurement.has_nanos()) out.time_min += 1;
  }
  if (range.max != TimeRange::kOpenMax) {
    out.time_max = micros_of(range.max);
    if (nanos(range.max) < 999 && measurement.has_nanos()) limit(out.time_max, "<=", range.max);
  }
}

// Returns the values of `_db` in the series whose tags match. "" stands for readings of inputs.
Result<std::set<std::string>> databases_in(const Measurement& measurement, const Where& where) {
  std::set<std::string> found;
  DUNLIN_TRY(
      measurement.for_each_series({{}, where.rest}, [&](const auto&, const SeriesTags& tags) {
        found.emplace(tags.value(kDatabaseTag));
        return true;
      }));
  return found;
}

}  // namespace

Result<Deletion> plan_deletion(const Statement& statement, const Request& request,
                               series::Snapshot& context) {
  Writer unused({});
  bool expired = false;
  Session session{request, context, unused, [&] {
                    expired = expired || context.expired();
                    return expired;
                  }};
  DUNLIN_ASSIGN(const Where where, split_condition(statement, request.now));
  if (statement.kind == Statement::Kind::drop_series && !where.range.is_open())
    return invalid("DROP SERIES doesn't support time in WHERE clause");
  DUNLIN_ASSIGN(const std::vector<Measurement> all, Measurement::find(statement, session));
  Deletion deletion;
  std::string spared;
  for (const Measurement& measurement : all) {
    Correction correction{.streams = {measurement.stream().name}};
    if (where.rest) {
      DUNLIN_ASSIGN(correction.condition, condition_in_sql(*where.rest, measurement));
    }
    select_range(where.range, measurement, correction);
    DUNLIN_ASSIGN(std::set<std::string> databases, databases_in(measurement, where));
    if (databases.erase("") > 0 && spared.empty()) spared = measurement.name();
    if (databases.empty() || correction.time_min > correction.time_max) continue;
    correction.tags = {{std::string(kDatabaseTag), {databases.begin(), databases.end()}}};
    // Measurements with the same selection share a correction, so that it is undone as a whole.
    const auto same = std::ranges::find_if(deletion.corrections, [&](Correction other) {
      constexpr std::size_t kStreamsMax = 100;
      return std::exchange(other.streams, correction.streams).size() < kStreamsMax &&
             other == correction;
    });
    if (same == deletion.corrections.end()) {
      deletion.corrections.push_back(std::move(correction));
    } else {
      same->streams.push_back(measurement.stream().name);
    }
  }
  DUNLIN_TRY(session.check_time());
  if (spared.empty() || statement.kind == Statement::Kind::drop_database ||
      statement.kind == Statement::Kind::drop_policy)
    return deletion;
  deletion.warning = "the readings of inputs in " + spared +
                     " belong to no database, so they stay; `dunlin reading delete` deletes them";
  if (deletion.corrections.empty()) return invalid(deletion.warning);
  return deletion;
}

}  // namespace dunlin::influxql
