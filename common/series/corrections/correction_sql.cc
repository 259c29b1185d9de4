#include "common/series/corrections/correction_sql.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <set>

#include "common/base/text/text.h"
#include "common/series/time_functions.h"
#include "common/storage/sandbox/sql_words.h"

namespace dunlin::series {

namespace {

using Kind = Correction::Column::Kind;
using storage::Word;

bool is_any_of(const Word& word, std::initializer_list<std::string_view> texts) {
  return !word.quoted && std::ranges::find(texts, word.text) != texts.end();
}

// Refuses what could give another answer on another node or on another day.
Result<void> check_repeatable(const std::string& sql) {
  const std::vector<Word> words = storage::words_of(sql);
  for (std::size_t i = 0; i < words.size(); ++i) {
    if (is_any_of(words[i], {"select", "values"})) {
      return {Errc::invalid_argument,
              "a correction cannot have a subquery, because it also applies to readings that "
              "arrive later; list the values instead"};
    }
    const bool called = storage::is(words, i + 1, "(");
    const bool reads_clock =
        is_any_of(words[i], {"date", "time", "datetime", "julianday", "strftime", "unixepoch"}) &&
        called &&
        (storage::is(words, i + (words[i].text == "strftime" ? 3 : 2), ")") ||
         std::ranges::any_of(words, [](const Word& word) {
           return word.quoted &&
                  (word.text == "now" || word.text == "localtime" || word.text == "utc");
         }));
    if (reads_clock || is_any_of(words[i], {"current_date", "current_time", "current_timestamp"}) ||
        (called && is_any_of(words[i], {"random", "randomblob", "sqlite_version"}))) {
      return {Errc::invalid_argument, "a correction must give the same result on every node, so " +
                                          words[i].text + " cannot be used so; now() works"};
    }
  }
  return sql.empty() ? Result<void>() : storage::check_expression(sql + "\n");
}

// Returns the indices of the columns that an expression names.
std::set<std::size_t> columns_in(const Correction& correction, std::string_view sql) {
  std::set<std::size_t> found;
  for (const Word& word : storage::words_of(sql)) {
    for (std::size_t i = 0; i < correction.columns.size() && sql[word.begin] != '\''; ++i) {
      if (lower(correction.columns[i].name) == word.text) found.insert(i);
    }
  }
  return found;
}

// Returns the numbers of an expression that only compares one column with numbers. Its result can
// change only at these. Returns nothing for any other expression.
std::optional<std::set<double>> turning_points(std::string_view sql, const std::string& column) {
  constexpr double kExactMax = 9e15;
  std::set<double> points{0, 1};  // the column may stand for a truth, or be compared with one
  bool after_operand = false;
  std::size_t number_end = 0;
  for (const Word& word : storage::words_of(sql)) {
    if (word.begin < number_end) continue;
    const char first = sql[word.begin];
    const bool was_operand = std::exchange(after_operand, true);
    const bool negative = first == '-' && !was_operand;
    if (negative || first == '.' || (first >= '0' && first <= '9')) {
      double number = 0;
      const auto parsed = std::from_chars(&sql[word.begin], sql.data() + sql.size(), number);
      number_end = static_cast<std::size_t>(parsed.ptr - sql.data());
      if (parsed.ec != std::errc() || number_end < word.end || std::fabs(number) > kExactMax)
        return std::nullopt;
      points.insert(number);
    } else if ((word.text != column || first == '\'') && !is_any_of(word, {")", "null"})) {
      // Two signs in a row would be a shift.
      if (!is_any_of(word,
                     {"<", ">", "=", "!", "(", ",", "and", "or", "not", "between", "in", "is"}) ||
          sql.substr(word.begin, 2) == "<<" || sql.substr(word.begin, 2) == ">>")
        return std::nullopt;
      after_operand = false;
    }
  }
  return points;
}

struct BindCell {
  storage::Statement& statement;
  int index;
  void operator()(std::int64_t value) const { statement.bind(index, value); }
  void operator()(double value) const { statement.bind_real(index, value); }
  void operator()(const std::string& value) const { statement.bind_copy(index, value); }
  void operator()(const auto&) const { statement.bind_null(index); }
};

Result<Value> assigned_value(storage::Statement& row, int column) {
  const int type = sqlite3_column_type(row.raw(), column);
  if (type == SQLITE_INTEGER) return Value(row.integer(column));
  if (type == SQLITE_FLOAT) return Value(sqlite3_column_double(row.raw(), column));
  if (type == SQLITE_TEXT) return Value(std::string(row.text(column)));
  if (type == SQLITE_BLOB) return {Errc::invalid_argument, "a field cannot hold a blob"};
  return Value();
}

// Returns whether a test only spares the readings that lack the one field that is deleted.
bool tests_presence(const Correction& correction, const std::string& conjunct) {
  return correction.set.size() == 1 && !correction.sets_tags() &&
         conjunct == double_quoted(correction.set[0].column) + " IS NOT NULL";
}

}  // namespace

std::vector<std::string> conjuncts_of(std::string_view sql) {
  const std::vector<Word> words = storage::words_of(sql);
  if (words.empty()) return {};
  const auto text = [&](std::size_t first, std::size_t last) {
    return std::string(sql.substr(words[first].begin, words[last].end - words[first].begin));
  };
  // Each level of parentheses costs a call and a copy of the words.
  const auto is_deep = [](const Word& word) { return word.depth > 16; };
  if (std::ranges::any_of(words, is_deep)) return {text(0, words.size() - 1)};
  const auto outside = [](const Word& word) { return word.depth == 0; };
  if (words.size() > 2 && storage::is(words, 0, "(") &&
      std::ranges::count_if(words, outside) == 2 && storage::is(words, words.size() - 1, ")"))
    return conjuncts_of(text(1, words.size() - 2));
  std::vector<std::size_t> splits;
  for (std::size_t i = 0, between = 0, cases = 0; i < words.size(); ++i) {
    if (words[i].depth != 0 || words[i].quoted) continue;
    const std::string& word = words[i].text;
    if (word == "case") ++cases;
    if (word == "end" && cases > 0) --cases;
    if (cases > 0) continue;
    if (word == "or") return {text(0, words.size() - 1)};
    if (word == "between") ++between;
    if (word == "and" && between == 0) splits.push_back(i);
    if (word == "and" && between > 0) --between;
  }
  if (splits.empty()) return {text(0, words.size() - 1)};
  splits.push_back(words.size());
  std::vector<std::string> all;
  for (std::size_t first = 0; const std::size_t split : splits) {
    if (split == first) return {text(0, words.size() - 1)};  // SQLite will report the error
    std::ranges::move(conjuncts_of(text(first, split - 1)), std::back_inserter(all));
    first = split + 1;
  }
  return all;
}

bool CorrectionSql::Ranges::overlap(double min, double max) const {
  return std::ranges::any_of(
      ranges, [&](const auto& range) { return range.first <= max && min <= range.second; });
}

Result<bool> CorrectionSql::Compiled::step(storage::Statement& statement, const Row& row) {
  owner_->now_ = correction_->time;
  owner_->checks_ = 0;
  statement.reset();
  for (std::size_t i = 0; i < correction_->columns.size(); ++i)
    std::visit(BindCell{statement, static_cast<int>(i) + 1}, row(i));
  const Result<bool> found = statement.step();
  return found.ok() ? found : owner_->db_.blame(found.error());
}

Result<bool> CorrectionSql::Compiled::run(const Row& row, std::vector<Value>& values) {
  values.clear();
  DUNLIN_ASSIGN(const bool met, step(whole_, row));
  for (int i = 1; met && i < sqlite3_column_count(whole_.raw()); ++i) {
    DUNLIN_ASSIGN(values.emplace_back(), assigned_value(whole_, i));
  }
  return met;
}

Result<bool> CorrectionSql::Compiled::allows_series(const Row& row) {
  return series_.prepared() ? step(series_, row) : true;
}

Result<void> CorrectionSql::open() {
  // The limit counts work and not time, so that all nodes agree.
  const storage::Sandbox::Rules rules{.expired = [this] { return ++checks_ > 20'000; }};
  DUNLIN_ASSIGN(storage::Sandbox db, storage::Sandbox::scratch(rules));
  DUNLIN_TRY(register_time_functions(db));
  const auto now = [](sqlite3_context* out, int, sqlite3_value**) {
    sqlite3_result_int64(out, *static_cast<const UtcMicros*>(sqlite3_user_data(out)));
  };
  if (sqlite3_create_function(db.raw(), "now", 0, SQLITE_UTF8, &now_, now, nullptr, nullptr) !=
      SQLITE_OK)
    return storage::sqlite_error(db.raw(), "cannot register the function now");
  db_ = std::move(db);
  return {};
}

Result<storage::Statement> CorrectionSql::prepare(const Correction& correction,
                                                  const std::string& results,
                                                  const std::string& condition) {
  checks_ = 0;
  std::string row = "1";
  for (std::size_t i = 0; i < correction.columns.size(); ++i) {
    const Correction::Column& column = correction.columns[i];
    const std::string parameter = "?" + std::to_string(i + 1);
    // The cast changes no value, but gives the column the affinity that it has in the table.
    row += column.type == "NUMERIC" ? ", " + parameter
           : column.type == "TEXT"  ? ", CAST(" + parameter + " AS TEXT)"
                                    : ", CAST(" + parameter + " AS NUMERIC)";
    row += " AS " + double_quoted(column.name);
  }
  // The expressions first stand where SQLite refuses aggregates. A line break ends a comment.
  const std::string from = " FROM (SELECT " + row + ") WHERE ";
  Result<storage::Statement> statement =
      db_.prepare("SELECT 1" + from + "coalesce(NULL, 1" + results + ")");
  if (statement.ok())
    statement = db_.compile("SELECT 1" + results + from + "(" +
                            (condition.empty() ? "1" : condition) + "\n)");
  // The user has not written that statement, so leave it out of the message.
  if (!statement.ok()) return db_.blame(statement.error());
  return statement;
}

Result<void> CorrectionSql::add_ranges(const Correction& correction, const std::string& conjunct,
                                       std::size_t column, Compiled& out) {
  constexpr double kInfinity = std::numeric_limits<double>::infinity();
  const Correction::Column& named = correction.columns[column];
  if (named.kind != Kind::field || named.type == "TEXT") return {};
  const std::optional<std::set<double>> points = turning_points(conjunct, lower(named.name));
  if (!points) return {};
  DUNLIN_ASSIGN(storage::Statement test, prepare(correction, "", conjunct));
  DUNLIN_ASSIGN(const bool takes_null, out.step(test, [](std::size_t) { return Value(); }));
  if (takes_null) return {};
  // SQLite may round a number in another way than we do, so the ranges reach a little further.
  const auto beyond = [](double number, double side) {
    return number + std::copysign(std::fabs(number) * 1e-14, side);
  };
  Ranges found{column, {}};
  const auto add_if_met = [&](double low, double high, double inside) -> Result<void> {
    DUNLIN_ASSIGN(const bool met, out.step(test, [inside](std::size_t) { return Value(inside); }));
    if (met) found.ranges.emplace_back(low, high);
    return {};
  };
  double low = -kInfinity;
  for (const double point : *points) {
    DUNLIN_TRY(add_if_met(std::nextafter(low, point), std::nextafter(point, low),
                          low == -kInfinity ? point - 2 : (low + point) / 2));
    if (point != std::trunc(point)) {
      found.ranges.emplace_back(beyond(point, -1), beyond(point, 1));
    } else {
      DUNLIN_TRY(add_if_met(point, point, point));
    }
    low = point;
  }
  DUNLIN_TRY(add_if_met(std::nextafter(low, kInfinity), kInfinity, low + 2));
  if (!found.ranges.empty() && found.ranges.front().first < -1e308)
    found.ranges.front().first = -kInfinity;
  out.ranges.push_back(std::move(found));
  return {};
}

Result<CorrectionSql::Compiled*> CorrectionSql::compile(const Correction& correction) {
  constexpr std::size_t kCompiledMax = 256;
  if (const auto known = compiled_.find(&correction); known != compiled_.end())
    return &known->second;
  if (db_.raw() == nullptr) DUNLIN_TRY(open());
  Compiled out;
  out.correction_ = &correction;
  out.owner_ = this;
  std::string results, of_series;
  DUNLIN_TRY(check_repeatable(correction.condition));
  for (const Correction::Assignment& each : correction.set) {
    if (correction.sets_tags()) break;
    DUNLIN_TRY(check_repeatable(each.value));
    if (lower(each.value) != "null") out.needs_readings = true;
    results += ", (" + each.value + "\n)";
  }
  DUNLIN_ASSIGN(out.whole_, prepare(correction, results, correction.condition));
  for (const std::string& conjunct : conjuncts_of(correction.condition)) {
    const std::set<std::size_t> named = columns_in(correction, conjunct);
    const auto names_series = [&correction](std::size_t i) {
      const Kind kind = correction.columns[i].kind;
      return kind != Kind::field && kind != Kind::time && kind != Kind::seq;
    };
    if (std::ranges::all_of(named, names_series)) {
      of_series += (of_series.empty() ? "(" : " AND (") + conjunct + "\n)";
      continue;
    }
    if (!tests_presence(correction, conjunct)) out.needs_readings = true;
    if (named.size() == 1) DUNLIN_TRY(add_ranges(correction, conjunct, *named.begin(), out));
  }
  if (!of_series.empty()) {
    DUNLIN_ASSIGN(out.series_, prepare(correction, "", of_series));
  }
  if (compiled_.size() == kCompiledMax) compiled_.clear();
  return &compiled_.emplace(&correction, std::move(out)).first->second;
}

}  // namespace dunlin::series
