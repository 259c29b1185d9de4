#include "gateway/rules/formula.h"

#include <algorithm>
#include <cmath>

#include "common/base/config/nearest.h"
#include "common/base/text.h"
#include "common/base/units.h"
#include "common/query/sql/samples_table.h"
#include "common/query/sql/statement.h"
#include "common/query/views.h"
#include "common/rules/query_rule.h"
#include "common/series/snapshot.h"
#include "gateway/manage/corrected_rules.h"
#include "gateway/rules/formula_parser.h"

namespace dunlin::rules {

namespace {

using Operand = ParsedFormula::Operand;
using Texts = std::vector<std::string>;

constexpr char kDevice[] = "device";
constexpr std::int64_t kSecond = 1'000'000, kHour = 3600 * kSecond;
constexpr std::size_t kSampledSeriesMax = 20;  // for the usual pause of an operand

Error refusal(std::string why) {
  return {Errc::invalid_argument, std::move(why)};
}

std::string identifier(const std::string& name) {
  const bool plain = name.find_first_not_of("abcdefghijklmnopqrstuvwxyz_0123456789") == name.npos &&
                     name[0] > '9' &&
                     sqlite3_keyword_check(name.data(), static_cast<int>(name.size())) == 0;
  return plain ? name : double_quoted(name);
}

// Returns the path of a tag in the JSON object `tags`.
std::string path_of(const std::string& tag) {
  return single_quoted("$.\"" + tag + "\"");
}

// A stream or a view.
struct Relation {
  struct Column {
    std::string name;  // in SQL
    bool is_text = false;
    std::set<std::string> units = {};
  };
  std::string name, table;
  bool is_view = false, has_device = true, has_node = true;
  bool holds = false;  // a view that already lets each value hold after its reading
  std::map<std::string, Column> fields = {};
  std::map<std::string, std::string> tags = {};  // the names in readings, by those in SQL
};

// Looks up the names of formulas.
class Schema {
 public:
  explicit Schema(query::Reader& reader) : reader_(reader) {}

  struct Found {
    const Relation* relation = nullptr;
    std::string field = {};
  };
  // Splits STREAM.FIELD. Returns no relation if there is no such field.
  Found find(const std::string& name) {
    for (std::size_t dot = 0; (dot = name.find('.', dot + 1)) != name.npos;) {
      const Relation* const found = relation(name.substr(0, dot));
      if (found != nullptr && found->fields.contains(name.substr(dot + 1)))
        return {found, name.substr(dot + 1)};
    }
    return {};
  }

  const Relation* relation(const std::string& name) {
    const auto [known, is_new] = relations_.try_emplace(name);
    if (is_new) {
      const Result<std::optional<Relation>> read = read_relation(name);
      if (read.ok()) known->second = *read;
      if (!read.ok() && !failure_) failure_ = read.error();
    }
    return known->second ? &*known->second : nullptr;
  }

  Error unknown(const std::string& name) {
    if (failure_) return *failure_;
    Texts known;
    (void)scan([&](const series::Catalog& catalog) {
      for (const auto& [stream, each] : catalog.streams()) {
        for (const auto& column : each.columns) {
          if (column.is_field) known.push_back(stream + "." + column.name);
        }
      }
    });
    return refusal("no stream or view has the field " + name + config::did_you_mean(name, known));
  }

  Result<series::Corrections> corrections() {
    series::Corrections all;
    DUNLIN_TRY(scan([&](const series::Catalog& catalog) { all = catalog.corrections(); }));
    return all;
  }

  // Returns the ids of the devices with this name or id.
  Result<std::set<std::string>> nodes_of(const std::string& device) {
    std::set<std::string> nodes;
    DUNLIN_TRY(scan([&](const series::Catalog& catalog) {
      for (const series::Catalog::Log& log : catalog.logs()) {
        if (log.name == catalog.present_name(device) || log.node == device) nodes.insert(log.node);
      }
    }));
    if (nodes.empty()) return refusal("no device with readings is called " + device);
    return nodes;
  }

 private:
  Result<void> scan(const std::function<void(const series::Catalog&)>& read) {
    return reader_.scan(query::QueryLimits().time_max, [&](series::Snapshot& snapshot) {
      read(*snapshot.catalog);
      return Result<void>();
    });
  }

  static Relation of_stream(const series::Catalog& catalog, const series::Catalog::Stream& stream) {
    using Kind = series::Correction::Column::Kind;
    Relation made{stream.name, identifier(stream.table->name)};
    for (const query::TableColumn& column : query::columns_of(*stream.table, true)) {
      if (column.kind == Kind::tag) made.tags[column.name] = column.declared;
      if (column.kind == Kind::field)
        made.fields[column.declared] = {identifier(column.name), column.type == "TEXT"};
    }
    for (const auto& [log, id] : catalog.definitions_of(stream)) {
      for (const Field& field : catalog.logs()[log].definitions->at(id)->fields) {
        if (made.fields.contains(field.name)) made.fields[field.name].units.insert(field.unit);
      }
    }
    return made;
  }

  Result<std::optional<Relation>> read_relation(const std::string& name) {
    std::optional<Relation> made;
    DUNLIN_TRY(scan([&](const series::Catalog& catalog) {
      const auto stream = catalog.streams().find(name);
      if (stream != catalog.streams().end()) made = of_stream(catalog, stream->second);
    }));
    if (made) return made;
    DUNLIN_ASSIGN(const std::optional<query::View> view, query::find_view(reader_, name));
    if (!view) return made;
    made = Relation{name, "temp." + identifier(view->name), true, view->has_device, view->has_node};
    made->holds = view->sql.find("'hold=") != view->sql.npos;
    for (const std::string& field : view->fields) made->fields[field] = {identifier(field)};
    for (const std::string& tag : view->tags) made->tags[tag] = tag;
    return made;
  }

  query::Reader& reader_;
  std::map<std::string, std::optional<Relation>> relations_;
  std::optional<Error> failure_;
};

// The series that one or more operands read. Its keys are `device` and the columns of its tags.
struct Source {
  const Relation* relation;
  const Operand* operand;  // the first one
  std::string field, alias;
  std::vector<Condition::TagTest> selector;
  std::map<std::string, std::set<std::string>> present = {};  // the values of each key, or ""
  std::map<std::string, std::string> tags = relation->tags;   // those that the SQL has to name
  std::int64_t minutes_max = 0;                               // an older value is stale

  bool has(const std::string& key) const {
    return key == kDevice ? relation->has_device || relation->has_node : tags.contains(key);
  }
  // Returns the value of a key if the selector allows only one.
  std::optional<std::string> fixed(const std::string& key) const {
    std::set<std::string> values;
    for (const Condition::TagTest& each : selector) {
      if (each.key == key && each.equal) values.insert(each.value);
    }
    return values.size() == 1 ? std::optional(*values.begin()) : std::nullopt;
  }
  bool varies_in(const std::string& key) const { return has(key) && !fixed(key); }
  std::string column(const std::string& key) const { return alias + "." + identifier(key); }
  std::string tag_in_json(const std::string& key) const {
    return alias + ".tags ->> " + path_of(tags.at(key));
  }
  std::string cell() const { return alias + "." + relation->fields.at(field).name; }
  std::string stale_time() const { return "now() - minutes(" + std::to_string(minutes_max) + ")"; }
};

class Translator {
 public:
  Translator(query::Reader& reader, Schema& schema, const std::string& text, ParsedFormula formula)
      : reader_(reader),
        schema_(schema),
        title_("-- " + text + "\n"),
        formula_(std::move(formula)) {}

  Result<Translation> value(const std::string& zone) {
    DUNLIN_TRY(find_sources());
    DUNLIN_ASSIGN(const std::string arguments, bucket_arguments(zone));
    Texts columns{"a.time"}, tables, tests;
    for (const std::string& key : keys_) {
      const Source* const source = shown_source(key);
      if (source != nullptr && (key != kDevice || source->relation->has_device))
        columns.push_back(source->column(key));
    }
    std::string expression = formula_.sql;
    for (std::size_t i = 0; i < formula_.operands.size(); ++i) {
      const Source& source = sources_[source_of_[i]];
      const Schema::Found found = schema_.find(formula_.operands[i].name);
      const std::string& name = found.relation->fields.at(found.field).name;
      const std::string cell = source.alias + "." + name;
      replace(expression, ParsedFormula::mark_of(i),
              found.relation->is_view    ? "CAST(" + cell + " AS REAL)"
              : source.operand->may_rest ? source.alias + "_awake." + name
                                         : cell);
      if (std::ranges::count(tests, cell + " IS NOT NULL") == 0)
        tests.push_back(cell + " IS NOT NULL");
    }
    for (const Source& source : sources_) {
      if (source.relation->is_view && sources_.size() > 1)
        return refusal("the rows of a view have times of their own, so join it in SQL");
      if (source.relation->is_view && source.operand->may_rest)
        return refusal("a view has no rows while it is silent, so put ifnull() into the view");
      const std::string table = source.relation->is_view
                                    ? source.relation->table + " " + source.alias
                                    : table_of_buckets(source, arguments);
      Texts pairs = pairing(source, false);
      pairs.insert(pairs.begin(), source.alias + ".time = a.time");
      tables.push_back(tables.empty() ? table : table + "\n  ON " + joined(pairs, " AND "));
      if (source.operand->may_rest) tables.back() += join_awake(source, arguments);
      DUNLIN_TRY(add_selection(source, false, tests));
    }
    // CROSS JOIN makes SQLite begin with the table to which a range of time applies.
    const std::string view = title_ + "SELECT " + joined(columns, ", ") + ", " + expression +
                             " AS value\nFROM " + joined(tables, "\nCROSS JOIN ") + "\nWHERE " +
                             joined(tests, " AND ");
    DUNLIN_TRY(result_columns(reader_, view));
    return Translation{view + "\n  AND a.time BETWEEN :from AND :to", view};
  }

  Result<std::string> condition() {
    DUNLIN_TRY(find_sources());
    // The join below has no row for a device that lacks one of the streams.
    const auto is_other = [&](const Source& each) { return each.relation != sources_[0].relation; };
    if (formula_.sql.find(" OR ") != std::string::npos && std::ranges::any_of(sources_, is_other))
      return refusal("\"or\" needs the fields of one stream; add a rule for each side");
    Texts definitions, tables, columns;
    std::string tags;
    for (const Source& source : sources_) {
      DUNLIN_ASSIGN(const std::string select,
                    source.relation->is_view ? newest_rows(source) : newest_values(source));
      definitions.push_back(source.alias + " AS MATERIALIZED (\n  " + select + ")");
      const Texts pairs = pairing(source, true);
      tables.push_back(source.alias + (pairs.empty() ? "" : " ON " + joined(pairs, " AND ")));
      Texts own{source.alias + ".tags"};
      for (const auto& [key, declared] : source.tags) {
        const Source* const shown = shown_source(key);
        if (source.fixed(key) && (shown == nullptr || !shown->fixed(key)))
          own.push_back(path_of(declared));
      }
      const std::string kept = own.size() == 1 ? own[0] : "json_remove(" + joined(own, ", ") + ")";
      tags = tags.empty() ? kept : "json_patch(" + tags + ", " + kept + ")";
    }
    if (const Source* const source = shown_source(kDevice))
      columns = {source->column(kDevice), source->column("node")};
    columns.push_back(tags + " AS tags");
    // An alert has room for 80 bytes of values.
    const std::size_t name_max = formula_.sides.size() == 1 ? 56 : 26;
    for (std::size_t i = 0; const ParsedFormula::Side& side : formula_.sides) {
      const std::string other = ++i == 1 ? "value" : "value_" + std::to_string(i);
      columns.push_back(side.sql + " AS " +
                        (side.text.size() <= name_max ? double_quoted(side.text) : other));
    }
    const std::string from = "FROM " + joined(tables, "\nJOIN ");
    std::string select = "SELECT " + joined(columns, ", ") + ",\n  iif(" + formula_.sql +
                         ", NULL, 'stale') AS no_data\n" + from + "\nWHERE (" + formula_.sql +
                         ") IS NOT 0\nUNION ALL SELECT " +
                         joined(Texts(columns.size(), "NULL"), ", ") +
                         ", 'no series' WHERE NOT EXISTS (SELECT 1 " + from + ")\nORDER BY no_data";
    for (std::size_t i = 0; i < formula_.operands.size(); ++i) {
      const Source& source = sources_[source_of_[i]];
      replace(select, ParsedFormula::mark_of(i), source.alias + ".value");
      if (formula_.operands[i].kind != Operand::Kind::unchanged) continue;
      DUNLIN_ASSIGN(const std::string test, is_unchanged(source));
      replace(select, ParsedFormula::mark_of(i, true), test);
    }
    return title_ + (formula_.hold.empty() ? "" : "for " + formula_.hold + "\n") + "WITH " +
           joined(definitions, ",\n") + "\n" + select;
  }

 private:
  static void replace(std::string& text, const std::string& mark, const std::string& by) {
    for (std::size_t at = 0; (at = text.find(mark, at)) != text.npos; at += by.size())
      text.replace(at, mark.size(), by);
  }

  static bool selects_alike(const Operand& a, const Operand& b) {
    return std::ranges::equal(a.selector, b.selector, [](const auto& x, const auto& y) {
      return std::tie(x.key, x.value, x.equal) == std::tie(y.key, y.value, y.equal);
    });
  }

  Result<void> check_operand(const Operand& operand, const Schema::Found& found) const {
    const Relation::Column& column = found.relation->fields.at(found.field);
    if (column.is_text) return refusal(operand.name + " has texts, and a formula needs numbers");
    if (found.relation->is_view && operand.kind != Operand::Kind::value)
      return refusal("\"increase\" and \"unchanged\" need a stream, and " + found.relation->name +
                     " is a view");
    for (const std::string& unit : column.units) {
      if (operand.in_celsius && (unit == "K" || unit.find('F') != unit.npos))
        return refusal("dew_point() needs °C, and " + operand.name + " is in " + unit +
                       "; convert it in the formula");
    }
    // The day's energy times the day's mean price is not the day's cost.
    for (const Operand& other : formula_.operands) {
      query::SeriesRequest buckets;
      if (operand.kind == Operand::Kind::value && other.kind == Operand::Kind::increase &&
          other.side == operand.side && buckets.set_buckets(other.length).ok() &&
          buckets.bucket > kHour)
        return refusal(operand.name + " may change within " + other.length +
                       "; take the increase within at most 1h, and add the results up");
    }
    return {};
  }

  Result<void> find_sources() {
    for (const Operand& operand : formula_.operands) {
      const Schema::Found found = schema_.find(operand.name);
      if (found.relation == nullptr) return schema_.unknown(operand.name);
      DUNLIN_TRY(check_operand(operand, found));
      const std::string alias(1, static_cast<char>('a' + sources_.size()));
      Source source{found.relation, &operand, found.field, alias, operand.selector};
      DUNLIN_TRY(read_series(source));
      // A table of buckets has all fields, but latest() has one in each row.
      const auto same = std::ranges::find_if(sources_, [&](const Source& each) {
        return each.relation == found.relation && each.operand->kind == operand.kind &&
               each.operand->length == operand.length && selects_alike(*each.operand, operand) &&
               each.operand->may_rest == operand.may_rest && each.tags == source.tags &&
               (each.minutes_max == source.minutes_max || found.relation->is_view) &&
               (!(formula_.is_condition || operand.may_rest) || each.field == found.field);
      });
      source_of_.push_back(static_cast<std::size_t>(same - sources_.begin()));
      if (same != sources_.end()) continue;
      sources_.push_back(source);
      for (const auto& [key, declared] : source.tags) {
        if (std::ranges::count(keys_, key) == 0) keys_.push_back(key);
      }
    }
    for (const std::string& key : keys_) DUNLIN_TRY(make_pairs_possible(key));
    return {};
  }

  Result<void> read_series(Source& source) {
    const Relation& relation = *source.relation;
    for (Condition::TagTest& test : source.selector) {
      for (const auto& [key, declared] : relation.tags) {
        if (declared == test.key && !source.has(test.key)) test.key = key;
      }
      if (!source.has(test.key)) return refusal(relation.name + " has no tag " + test.key);
    }
    Texts keys, columns;
    if (relation.has_device) keys.emplace_back(kDevice);
    for (const auto& [key, declared] : relation.tags) keys.push_back(key);
    for (const std::string& key : keys)
      columns.push_back("coalesce(CAST(" + source.column(key) + " AS TEXT), '')");
    Texts tests{source.cell() + " IS NOT NULL"};
    DUNLIN_TRY(add_selection(source, false, tests));
    const std::string selected = source.alias + " WHERE " + joined(tests, " AND ");
    if (columns.empty()) columns.emplace_back("''");
    DUNLIN_ASSIGN(
        const query::Table found,
        reader_.query("SELECT DISTINCT " + joined(columns, ", ") + " FROM " + relation.table +
                      (relation.is_view ? " " + selected + " AND time > now() - days(2)"
                                        : "('latest') " + selected + " ORDER BY time")));
    if (found.rows.empty() && !relation.is_view)
      return refusal("no series of " + source.operand->name + " has values and fits its selector");
    for (const SqlValues& row : found.rows) {
      for (std::size_t i = 0; i < keys.size() && !found.truncated; ++i)
        source.present[keys[i]].insert(std::get<std::string>(row[i]));
    }
    // After a rename, a selector may have a former value too. Pairs need the one that is in use.
    std::erase_if(source.selector, [&](const Condition::TagTest& test) {
      const std::set<std::string>& values = source.present[test.key];
      return source.operand->renamed && test.equal && !values.empty() &&
             !values.contains(test.value);
    });
    // A stream keeps the tags of corrected readings only until somebody undoes the correction.
    std::erase_if(source.tags, [&](const auto& tag) {
      return !relation.is_view && source.present[tag.first] == std::set<std::string>{""} &&
             std::ranges::count(source.selector, tag.first, &Condition::TagTest::key) == 0;
    });
    const std::string rows = "FROM " + relation.table + " " + selected + " AND time <= now()";
    DUNLIN_ASSIGN(const double pause, relation.is_view
                                          ? pause_of_view(joined(columns, " || ',' || "), rows)
                                          : pause_of_stream(source, keys, found, rows));
    // A sensor that reports only changes may be quiet for much longer than usual.
    const bool is_brief = source.operand->may_rest || relation.holds;
    const std::int64_t pauses = std::max<std::int64_t>(std::llround(3 * pause / kSecond / 60), 3);
    source.minutes_max = pause == 0 ? (is_brief ? 60 : 24 * 60) : pauses + (is_brief ? 0 : 60);
    return {};
  }

  // Returns the microseconds that nine of ten pauses do not exceed, in the slowest series of a
  // query with the columns `series` and `time`. Returns 0 if no series has two rows.
  Result<double> usual_pause(const std::string& rows) {
    DUNLIN_ASSIGN(
        const query::Table found,
        reader_.query("SELECT percentile(pause, 90) FROM (SELECT series, CAST(time - lag(time) OVER"
                      " (PARTITION BY series ORDER BY time) AS REAL) AS pause FROM (" +
                      rows + ")) WHERE pause > 0 GROUP BY series ORDER BY 1 DESC LIMIT 1"));
    const double* const pause =
        found.rows.empty() ? nullptr : std::get_if<double>(&found.rows[0][0]);
    return pause == nullptr ? 0 : std::min(*pause, 366.0 * 24 * kHour);
  }

  // `all` begins with the series that have been silent for longest, so the slow ones are sampled.
  Result<double> pause_of_stream(const Source& source, const Texts& keys, const query::Table& all,
                                 const std::string& rows) {
    double longest = 0;
    for (std::size_t n = 0; n < std::min(all.rows.size(), kSampledSeriesMax); ++n) {
      std::string select = "SELECT 1 AS series, time " + rows;
      for (std::size_t i = 0; i < keys.size(); ++i) {
        const auto& value = std::get<std::string>(all.rows[n][i]);
        select += " AND " + source.column(keys[i]) +
                  (value.empty() ? " IS NULL" : " = " + single_quoted(value));
      }
      DUNLIN_ASSIGN(const double pause, usual_pause(select + " ORDER BY time DESC LIMIT 200"));
      longest = std::max(longest, pause);
    }
    return longest;
  }

  // Only a view with few recent rows is read far.
  Result<double> pause_of_view(const std::string& series, const std::string& rows) {
    for (const char* const days : {"2", "20", "400"}) {
      if (!formula_.is_condition) break;
      DUNLIN_ASSIGN(const double pause,
                    usual_pause("SELECT " + series + " AS series, time " + rows +
                                " AND time > now() - days(" + days + ") LIMIT 50000"));
      if (pause > 0) return pause;
    }
    return 0.0;
  }

  // Series form pairs if they agree in a key. Where none do, a source with one value keeps to it.
  Result<void> make_pairs_possible(const std::string& key) {
    const auto agree = [&] {
      std::optional<std::set<std::string>> common;
      for (Source& each : sources_) {
        if (!each.varies_in(key) || each.present[key].empty()) continue;
        if (!common) common = each.present[key];
        std::erase_if(*common,
                      [&](const auto& value) { return !each.present[key].contains(value); });
      }
      return !common || !common->empty();
    };
    if (agree()) return {};
    for (Source& each : sources_) {
      if (each.varies_in(key) && each.present[key].size() == 1)
        each.selector.push_back({key, *each.present[key].begin()});
    }
    if (agree()) return {};
    return refusal("the fields have no " + key + " in common; choose one for each, as in " +
                   sources_[0].operand->name + "{" + key + "=NAME}");
  }

  // Returns the source that gives a result its value of a key, or null if they disagree on a tag.
  const Source* shown_source(const std::string& key) const {
    const Source* first = nullptr;
    bool agree = true;
    for (const Source& each : sources_) {
      if (each.varies_in(key)) return &each;
      if (!each.has(key)) continue;
      if (first == nullptr) first = &each;
      agree = agree && each.fixed(key) == first->fixed(key);
    }
    return agree || key == kDevice ? first : nullptr;
  }

  // Returns the tests that pair the series of a source with those of the earlier ones.
  Texts pairing(const Source& source, bool has_json) const {
    Texts tests;
    const auto twin = std::ranges::find_if(sources_, [&](const Source& each) {
      return each.relation == source.relation && selects_alike(*each.operand, *source.operand);
    });
    // This also tells series apart whose tags are new.
    if (has_json && &*twin != &source)
      tests.push_back(source.alias + ".tags = " + twin->alias + ".tags");
    for (const std::string& key : keys_) {
      const Source* const first = shown_source(key);
      if (!source.varies_in(key) || first == &source) continue;
      if (key == kDevice) {
        const char* const by =
            source.relation->has_node && first->relation->has_node ? "node" : kDevice;
        tests.push_back(source.column(by) + " = " + first->column(by));
      } else if (!has_json) {
        tests.push_back(source.column(key) + " IS " + first->column(key));
      } else if (&*twin == &source) {
        tests.push_back(source.tag_in_json(key) + " IS " + first->tag_in_json(key));
      }
    }
    return tests;
  }

  // Adds the tests of a selector. A device is selected by its id, which outlasts its name.
  Result<void> add_selection(const Source& source, bool has_json, Texts& tests) {
    std::map<std::pair<std::string, bool>, Texts> values;
    for (const Condition::TagTest& test : source.selector) {
      Texts& list = values[{test.key, test.equal}];
      if (test.key != kDevice || !source.relation->has_node) {
        list.push_back(single_quoted(test.value));
        continue;
      }
      DUNLIN_ASSIGN(const std::set<std::string> nodes, schema_.nodes_of(test.value));
      for (const std::string& node : nodes)
        list.push_back("present_node(" + single_quoted(node) + ")");
    }
    for (const auto& [test, list] : values) {
      const auto& [key, equal] = test;
      std::string cell = key == kDevice ? source.column(source.relation->has_node ? "node" : key)
                         : has_json     ? source.tag_in_json(key)
                                        : source.column(key);
      if (!equal || std::ranges::count(list, "''") > 0) cell = "coalesce(" + cell + ", '')";
      tests.push_back(list.size() == 1
                          ? cell + (equal ? " = " : " != ") + list[0]
                          : cell + (equal ? " IN (" : " NOT IN (") + joined(list, ", ") + ")");
    }
    return {};
  }

  Result<std::string> bucket_arguments(const std::string& zone) const {
    std::string length;
    query::SeriesRequest buckets;
    for (const Operand& each : formula_.operands) {
      if (each.kind != Operand::Kind::increase) continue;
      if (!length.empty() && length != each.length)
        return refusal("all increases of a value need the same duration");
      length = each.length;
      DUNLIN_TRY(buckets.set_buckets(length));
    }
    if (length.empty()) return single_quoted("1m");
    if (zone.empty()) return single_quoted(length);
    if (const Result<TimeZone> known = TimeZone::from(zone); !known.ok())
      return refusal(known.error().context);
    return single_quoted(length) + ", " + single_quoted(zone);
  }

  // A sensor that may rest keeps its buckets while it is silent. join_awake() adds its values.
  static std::string table_of_buckets(const Source& source, const std::string& arguments) {
    const std::string hold =
        source.operand->may_rest ? "3650d" : std::to_string(source.minutes_max) + "m";
    return source.relation->table + "(" + arguments +
           (source.operand->kind == Operand::Kind::increase
                ? ", 'increase', 'linear') "
                : ", 'time_mean', 'hold=" + hold + "') ") +
           source.alias;
  }

  static std::string join_awake(const Source& source, const std::string& arguments) {
    Operand plain = *source.operand;
    plain.may_rest = false;
    Source awake = source;
    awake.operand = &plain;
    awake.alias += "_awake";
    Texts tests{awake.cell() + " IS NOT NULL"};
    for (const char* const key : {"time", "node"})
      tests.push_back(awake.column(key) + " = " + source.column(key));
    for (const auto& [key, declared] : source.tags)
      tests.push_back(awake.column(key) + " IS " + source.column(key));
    return "\nLEFT JOIN " + table_of_buckets(awake, arguments) + "\n  ON " + joined(tests, " AND ");
  }

  static Result<std::int64_t> window_of(const Operand& operand) {
    const Result<Duration> length = parse_duration(operand.length, std::chrono::days(366));
    if (length.ok() && length->count() >= kSecond) return length->count();
    return refusal("a rule looks back for a fixed time from 1s to 366d, such as 1h or 30d");
  }

  // Returns the clauses that read the buckets `s` of one series of a source.
  static std::string buckets_of(const Source& source, const std::string& arguments) {
    return "FROM series(" + single_quoted(source.relation->name) + ", " +
           single_quoted(source.field) + ", " + arguments +
           ") s\n    WHERE s.node = " + source.alias + ".node AND s.tags = " + source.alias +
           ".tags";
  }

  // Selects the present value of each series of a stream. A stale one is NULL.
  Result<std::string> newest_values(const Source& source) {
    const std::string& row = source.alias;
    std::string value = "CAST(" + row + ".value AS REAL)";
    const std::string end = row + ".time";
    if (source.operand->kind == Operand::Kind::increase) {
      // The window ends with the newest reading, so neither silence nor delay changes the result.
      // Its oldest bucket counts with the part that lies inside.
      DUNLIN_ASSIGN(const std::int64_t window, window_of(*source.operand));
      const std::int64_t millis = window / 60'000;
      const std::string before = "(" + end + " - " + std::to_string(window + millis * 1000) + ")";
      value = "(SELECT sum(s.increase * min(1, (s.time - " + before + ") / " +
              std::to_string(millis * 1000) + ".0))\n    " +
              buckets_of(source, "'" + std::to_string(millis) + "ms', 'linear'") +
              "\n    AND s.time > " + before + " AND s.time < " + end + ")";
    }
    Texts tests;
    DUNLIN_TRY(add_selection(source, true, tests));
    return "SELECT node, device, tags, " + end + " AS time,\n  iif(" + row + ".time > " +
           source.stale_time() + ", " + value + ", NULL) AS value\n  FROM latest(" +
           single_quoted(source.relation->name) + ", " + single_quoted(source.field) + ") " + row +
           (tests.empty() ? "" : " WHERE " + joined(tests, " AND "));
  }

  // Selects the newest row of each series of a view. A stale value is NULL for two days.
  Result<std::string> newest_rows(const Source& source) {
    const Relation& view = *source.relation;
    const std::string cell = source.cell();
    Texts members, tests{cell + " IS NOT NULL"};
    for (const auto& [key, declared] : view.tags)
      members.push_back(single_quoted(key) + ", CAST(" + source.column(key) + " AS TEXT)");
    DUNLIN_TRY(add_selection(source, false, tests));
    const std::string rows = "FROM " + view.table + " " + source.alias + " WHERE " +
                             joined(tests, " AND ") + " AND time <= now()";
    return std::string("SELECT ") + (view.has_node ? "node" : "NULL") + " AS node, " +
           (view.has_device ? "device" : "NULL") + " AS device, json_object(" +
           joined(members, ", ") + ") AS tags,\n  iif(max(time) > " + source.stale_time() +
           ", CAST(" + cell + " AS REAL), NULL) AS value\n  " + rows + "\n  AND time > " +
           source.stale_time() + " - days(2) GROUP BY 1, 2, 3";
  }

  // The window ends with the newest reading, so a silent sensor does not count as stuck.
  static Result<std::string> is_unchanged(const Source& source) {
    DUNLIN_ASSIGN(const std::int64_t window, window_of(*source.operand));
    const std::string start = source.alias + ".time - " + std::to_string(window);
    const std::string all = buckets_of(source, "''");
    return "(NOT EXISTS (SELECT 1 " + all + " AND s.time > " + start +
           " AND s.time <= now() AND s.min != s.max)\n  AND " + source.alias +
           ".value = (SELECT CAST(s.last AS REAL) " + all + " AND s.time <= " + start + "))";
  }

  query::Reader& reader_;
  Schema& schema_;
  const std::string title_;
  const ParsedFormula formula_;
  std::vector<Source> sources_;
  std::vector<std::size_t> source_of_;  // by operand
  Texts keys_{kDevice};                 // of all sources
};

Result<ParsedFormula> parse_formula(Schema& schema, const std::string& text,
                                    const series::Corrections& corrections) {
  return ParsedFormula::parse(
      text, [&schema](const std::string& name) { return schema.find(name).relation != nullptr; },
      corrections);
}

Result<ParsedFormula> parse_formula(Schema& schema, const std::string& text) {
  DUNLIN_ASSIGN(const series::Corrections corrections, schema.corrections());
  return parse_formula(schema, text, corrections);
}

// Returns the formula from which the Translator has written a query or a view, or "".
std::string formula_in(std::string_view sql) {
  sql.remove_prefix(std::min(sql.find_first_not_of(" \n"), sql.size()));
  const std::size_t end = sql.find('\n');
  if (!sql.starts_with("-- ") || end == sql.npos) return "";
  std::string_view rest = sql.substr(end + 1);
  if (rest.starts_with("for ")) rest.remove_prefix(rest.find('\n') + 1);
  const bool is_ours =
      rest.starts_with("WITH a AS MATERIALIZED") || rest.starts_with("SELECT a.time,");
  return is_ours ? std::string(sql.substr(3, end - 3)) : "";
}

// Returns the last argument of bucket_arguments() in a view, if that is a zone.
std::string zone_in(const std::string& view) {
  const std::size_t end = view.find("', 'increase', 'linear')");
  if (end == view.npos) return "";
  const std::size_t quote = view.rfind('\'', end - 1);
  return view[quote - 1] == '(' ? "" : view.substr(quote + 1, end - quote - 1);
}

// Appends this machine's zone to hours without one, so that all nodes read them alike.
Result<std::string> with_zone(const std::string& text, const std::optional<Hours>& hours) {
  if (!hours || hours->names_zone) return text;
  const std::string zone = local_zone_name();
  for (std::size_t at = text.size(); !zone.empty() && at != 0 && at != text.npos;
       at = text.rfind(' ', at - 1)) {
    const std::string made = text.substr(0, at) + " in " + zone + text.substr(at);
    const Result<Condition> plain = Condition::parse(made);
    const Result<ParsedFormula> formula = ParsedFormula::parse(made, [](auto&) { return false; });
    if (plain.ok() || formula.ok()) return made;
  }
  return refusal("name the zone of the hours, as in \"between 22:00 and 06:00 in Europe/Berlin\"");
}

Result<std::string> checked_query(query::Reader& reader, const std::string& text) {
  DUNLIN_ASSIGN(const QueryRule rule, QueryRule::parse(text));
  if (query::kind_of_statement(rule.sql) != query::StatementKind::reads)
    return refusal("the query of a rule may only read");
  const Result<Texts> columns = result_columns(reader, rule.sql);
  if (!columns.ok() && columns.error().reason != query::kNoSuchTable) return columns.error();
  return text;
}

Result<std::string> query_of_formula(query::Reader& reader, Schema& schema, const std::string& text,
                                     ParsedFormula formula) {
  if (!formula.is_condition) return refusal("compare the value, as in \"" + text + " > 100\"");
  DUNLIN_ASSIGN(const std::string made,
                Translator(reader, schema, text, std::move(formula)).condition());
  return checked_query(reader, made);
}

// What a plain condition may be meant as.
enum class Meaning { plain, either, formula };

Meaning meaning_of_plain(Schema& schema, const Condition& condition) {
  Meaning meaning = Meaning::plain;
  for (const Condition::Comparison& each : condition.comparisons) {
    const std::string& subject = condition.subjects[each.subject];
    const Relation* relation = schema.find(subject).relation;
    if (relation == nullptr && condition.is_missing()) relation = schema.relation(subject);
    const bool like_formula = std::ranges::count(condition.like_formulas, each.subject) > 0;
    if (relation == nullptr ? like_formula : relation->is_view) return Meaning::formula;
    const auto is_device_tag = [](const auto& tag) { return tag.second == kDevice; };
    const auto* const word = std::get_if<std::string>(&each.value);
    if (relation == nullptr || (word != nullptr && word->find('.') != word->npos) ||
        (std::ranges::count(each.selector, kDevice, &Condition::TagTest::key) > 0 &&
         std::ranges::none_of(relation->tags, is_device_tag)))
      meaning = Meaning::either;
  }
  return meaning;
}

bool has_signs_of_formula(const std::string& text) {
  const auto has = [&text](const char* part) { return text.find(part) != text.npos; };
  const auto signs = {"increase(", "dew_point(", "ifnull(", " unchanged",
                      " + ",       " - ",        " * ",     " / "};
  return !has("limit(") && std::ranges::any_of(signs, has);
}

}  // namespace

Result<Texts> result_columns(query::Reader& reader, const std::string& sql) {
  DUNLIN_ASSIGN(query::Table empty, reader.query("SELECT * FROM (" + sql + "\n) LIMIT 0"));
  return std::move(empty.columns);
}

std::optional<Hours> hours_of(const std::string& condition) {
  if (const Result<Condition> plain = Condition::parse(condition); plain.ok()) return plain->hours;
  const Result<ParsedFormula> formula = ParsedFormula::parse(
      is_query(condition) ? formula_in(condition) : condition, [](auto&) { return false; });
  return formula.ok() ? formula->hours : std::nullopt;
}

Result<std::string> present_query(query::Reader& reader, const std::string& condition) {
  std::string present = condition;
  if (const std::string text = formula_in(condition); !text.empty()) {
    Schema schema(reader);
    DUNLIN_ASSIGN(const series::Corrections corrections, schema.corrections());
    const auto formula =
        corrections.empty() ? Result(ParsedFormula()) : parse_formula(schema, text, corrections);
    // The saved SQL has the names of its day, which an undo may have taken back.
    const auto is_concerned = [&](const Operand& operand) {
      return std::ranges::any_of(corrections, [&](const series::Correction& each) {
        return each.is_standing() && std::ranges::any_of(each.streams, [&](const auto& stream) {
                 return operand.renamed || operand.name.starts_with(stream + ".");
               });
      });
    };
    if (formula.ok() && std::ranges::any_of(formula->operands, is_concerned)) {
      const Result<std::string> made = query_of_formula(reader, schema, text, *formula);
      if (made.ok()) present = *made;  // else the saved SQL shows what is wrong
    }
  }
  DUNLIN_ASSIGN(QueryRule rule, QueryRule::parse(present));
  return std::move(rule.sql);
}

bool is_formula(const std::string& sql) {
  return !formula_in(sql).empty();
}

Result<std::string> renamed_view(query::Reader& reader, const std::string& sql,
                                 const series::Corrections& before) {
  const std::string text = formula_in(sql);
  if (text.empty()) return text;
  Schema schema(reader);
  DUNLIN_ASSIGN(const ParsedFormula now, parse_formula(schema, text));
  const auto is_same = [&before](const Operand& present) {
    const auto former = ParsedFormula::parse(
        present.text, [](auto&) { return true; }, before);
    return former.ok() && former->operands[0].name == present.name &&
           former->operands[0].selector == present.selector;
  };
  if (std::ranges::all_of(now.operands, is_same)) return std::string();
  DUNLIN_ASSIGN(Translation made, Translator(reader, schema, text, now).value(zone_in(sql)));
  return std::move(made.view);
}

Result<std::string> condition_to_save(query::Reader& reader, const std::string& given) {
  if (is_query(given)) return checked_query(reader, given);
  DUNLIN_ASSIGN(const std::string text, with_zone(given, hours_of(given)));
  if (query::kind_of_statement(text) != query::StatementKind::reads && !Condition::parse(text).ok())
    return refusal("the query of a rule may only read");
  Schema schema(reader);
  DUNLIN_ASSIGN(const series::Corrections corrections, schema.corrections());
  const Result<Condition> plain = gateway::present_condition(text, corrections);
  const Meaning meaning = plain.ok() ? meaning_of_plain(schema, *plain) : Meaning::formula;
  if (meaning == Meaning::plain) return text;
  const Result<ParsedFormula> formula = parse_formula(schema, text);
  const Result<std::string> made =
      formula.ok() ? query_of_formula(reader, schema, text, *formula) : formula.error();
  if (made.ok()) return made;
  // A name such as `a.x-b.y` that begins with a known field is arithmetic. Any other may yet come.
  const auto is_split = [&](const std::string& subject) {
    return formula.ok() && std::ranges::count(formula->operands, subject, &Operand::name) == 0 &&
           schema.find(subject).relation == nullptr;
  };
  if (meaning == Meaning::either)
    return std::ranges::any_of(plain->subjects, is_split) ? made : Result(text);
  if (!plain.ok()) {
    const bool is_meant = (formula.ok() && formula->is_condition) || has_signs_of_formula(text);
    return is_meant ? made.error() : plain.error();
  }
  if (plain->like_formulas.empty() && !formula.ok())
    return refusal("a rule on a view compares numbers, without \"missing\", \"until\" or limit()");
  if (plain->like_formulas.empty()) return made;
  const auto unknown = std::ranges::find_if(plain->like_formulas, [&](std::size_t each) {
    return schema.find(plain->subjects[each]).relation == nullptr;
  });
  const std::string& name =
      plain->subjects[unknown == plain->like_formulas.end() ? plain->like_formulas[0] : *unknown];
  const bool is_clock =
      name.starts_with("time.") || name.starts_with("now.") || name.starts_with("date.");
  return refusal((is_clock ? "give a rule its hours like \"door.open == true between 22:00 and "
                             "06:00 on Mon-Fri\""
                           : made.error().context) +
                 "; if " + name + " is one name, put it in quotes");
}

Result<Translation> translate_formula(query::Reader& reader, const std::string& text,
                                      const std::string& zone) {
  Schema schema(reader);
  Result<ParsedFormula> formula = parse_formula(schema, text);
  if (formula.ok() && !formula->is_condition)
    return Translator(reader, schema, text, *std::move(formula)).value(zone);
  if (!formula.ok() && text.find_first_of("<>=") == text.npos && !Condition::parse(text).ok())
    return formula.error();
  DUNLIN_ASSIGN(std::string condition, condition_to_save(reader, text));
  return Translation{.condition = std::move(condition)};
}

}  // namespace dunlin::rules
