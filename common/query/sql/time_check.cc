#include "common/query/sql/time_check.h"

#include <algorithm>
#include <utility>

#include "common/base/text.h"
#include "common/series/datum.h"

namespace dunlin::query {

namespace {

// Infers the types of a statement's operands from its tokens, because SQLite shows no syntax tree.
class TimeCheck {
 public:
  TimeCheck(const SqlOutline& outline, std::span<const ReadColumn> columns,
            std::span<const SqlValue> parameters, ReadSet* read_set)
      : read_set_(read_set), sql_(outline), size_(outline.words.size()) {
    for (const ReadColumn& column : columns) {
      columns_[lower(column.name)][column.table] =
          column.holds == ReadColumn::Holds::time           ? Type::time
          : column.holds == ReadColumn::Holds::text         ? Type::text
          : column.holds == ReadColumn::Holds::text_field   ? Type::text_field
          : column.holds == ReadColumn::Holds::number_field ? Type::number_field
                                                            : Type::unknown;
    }
    read_parameters(parameters);
    std::vector<std::size_t> selects{size_};
    for (std::size_t i = 0; i < size_; ++i) {
      if (sql_.is(i, "(")) selects.push_back(selects.back());
      if (sql_.is(i, ")") && selects.size() > 1) selects.pop_back();
      if (sql_.is(i, "select")) selects.back() = i;
      select_of_.push_back(selects.back());
      if (sql_.is(i, "time_text") && sql_.is(i + 1, "(")) {
        const std::size_t alias = sql_.after[i + 1] + (sql_.is(sql_.after[i + 1], "as") ? 1 : 0);
        if (sql_.is_name(alias)) time_texts_.insert(sql_.words[alias].text);
      }
      if (sql_.tables.contains(i)) sources_.emplace(selects.back(), sql_.words[i].text);
    }
  }

  Result<void> run() {
    constexpr int kAliasDepthMax = 8;
    for (int pass = 0; pass < kAliasDepthMax; ++pass) {
      read_operands();
      const Aliases found = find_aliases();
      if (std::exchange(aliases_, found) == found) break;
    }
    for (std::size_t i = 0; i < size_; ++i) {
      if (sql_.is(i + 1, "(")) DUNLIN_TRY(check_call(i));
      if (begins_operand(i)) DUNLIN_TRY(check_operator(i));
    }
    return {};
  }

 private:
  enum class Type {
    unknown,
    time,
    scaled,  // a number that was computed from a time, in any unit
    text,
    digits,   // a text that SQLite turns into a number, but only beside a plain column
    seconds,  // a date as a number of seconds, days or years
    stamp,    // a number that is a time of these decades in another unit, or spells a date
    text_field,
    number_field,
  };
  struct Operand {
    Type type = Type::unknown;
    std::size_t end = 0;  // the index of the word after it
  };
  struct Alias {
    Type type;
    std::size_t begin, end;  // the words of the SELECT that defines it
    bool operator==(const Alias&) const = default;
  };
  using Aliases = std::map<std::string, std::vector<Alias>>;

  static bool is_time(Type type) { return type == Type::time || type == Type::scaled; }
  static Type type_of_text(const std::string& text) {
    const bool date = (text.size() == 4 || text.size() == 8) && text >= "19" && text < "21";
    const std::optional<double> number = date ? std::nullopt : number_from<double>(text);
    return !number ? Type::text : is_stamp(*number) ? Type::stamp : Type::digits;
  }
  static bool is_stamp(double number) {
    for (const double time_of_day : {1.0, 1e4, 1e6}) {  // 20260301, with 0830 or 083000 after it
      const double date = number / time_of_day, day = std::fmod(date, 1e4);
      if (date >= 2000e4 && date < 2100e4 && day >= 101 && day < 1232) return true;
    }
    return std::ranges::any_of(std::array{1.0, 1e3, 1e9}, [number](double unit) {
      return number >= 1.2e9 * unit && number < 2.2e9 * unit;
    });
  }

  Operand operand(std::size_t at) const { return at < size_ ? sums_[at] : Operand{{}, size_}; }
  bool is_number(std::size_t at) const {
    return at < size_ && !sql_.words[at].quoted && number_from<int>(sql_.words[at].text);
  }
  bool is_column(std::size_t at, std::size_t end) const {
    return sql_.is_name(at) && (end == at + 1 || (end == at + 3 && sql_.is(at + 1, ".")));
  }
  bool begins_operand(std::size_t at) const {
    return !sql_.is_any(at - 1, {".", "+", "-", "*", "/", "%", "|", "?", ":", "@", "$"}) &&
           !sql_.is_name(at - 1) && !(sql_.is(at - 1, ">") && sql_.is_any(at - 2, {"-", ">"}));
  }
  std::string spelled(std::size_t at) const {
    const std::size_t begin = sql_.words[at].begin;
    return sql_.sql.substr(begin, sql_.words[operand(at).end - 1].end - begin);
  }

  // Returns where the items of a list begin: arguments, or the results of a SELECT or of VALUES.
  std::vector<std::size_t> items(std::size_t at) const {
    if (sql_.is(at, "values")) at += 2;
    while (sql_.is_any(at, {"select", "distinct", "all"})) ++at;
    std::vector<std::size_t> found{at};
    for (; at < size_ && !sql_.is_any(at, {")", "from", "select", "order"}); at = sql_.after[at]) {
      if (sql_.is(at, ",")) found.push_back(at + 1);
    }
    return found;
  }
  // Returns the type of an item, unless its first operand is only a part of it.
  Type type_of_item(std::size_t at) const {
    const Operand first = operand(at);
    const bool whole = first.end == size_ || sql_.is_name(first.end) ||
                       sql_.is_any(first.end, {",", ")", "as", "from", "union", "when", "else"});
    return whole ? first.type : Type::unknown;
  }

  void read_parameters(std::span<const SqlValue> values) {
    std::map<std::string, std::size_t> named;
    for (std::size_t i = 0, highest = 0; i < size_; ++i) {
      if (!sql_.is_any(i, {"?", ":", "@", "$"})) continue;
      const bool bare = i + 1 == size_ || (sql_.is(i, "?") && !is_number(i + 1));
      const std::string name = bare ? "" : name_in(sql_.sql, sql_.words[i + 1]);
      const std::size_t number =
          sql_.is(i, "?") ? number_from<std::size_t>(name).value_or(highest + 1)
                          : named.emplace(sql_.words[i].text + name, highest + 1).first->second;
      highest = std::max(highest, number);
      const auto* const text =
          number - 1 < values.size() ? std::get_if<std::string>(&values[number - 1]) : nullptr;
      parameters_[i] = {text != nullptr ? type_of_text(*text) : Type::unknown, i + (bare ? 1 : 2)};
      if (number - 1 < values.size()) values_[i] = Datum::of(values[number - 1]);
      if (number - 1 < values.size() &&
          is_stamp(Datum::of(values[number - 1]).as_number().value_or(0)))
        parameters_[i].type = Type::stamp;
    }
  }

  // Takes a column of the SELECT's own tables first, and its own aliases last. In between, all
  // other columns and aliases of the name must agree.
  Type type_of_name(std::size_t at) const {
    std::set<Type> types, own;
    if (const auto found = columns_.find(sql_.words[at].text); found != columns_.end()) {
      for (const auto& [table, type] : found->second) {
        if (sql_.is(at - 1, ".") ? table == sql_.table_of(at)
                                 : sources_.contains({select_of_[at], table}))
          return type;
        types.insert(type);
      }
    }
    if (const auto found = aliases_.find(sql_.words[at].text); found != aliases_.end()) {
      for (const Alias& alias : found->second)
        (at >= alias.begin && at < alias.end ? own : types).insert(alias.type);
    }
    if (types.empty()) types = own;
    if (types.contains(Type::scaled)) types.erase(Type::time);
    return types.size() == 1 ? *types.begin() : Type::unknown;
  }

  // Returns the type that arithmetic or a cast gives an operand. A column of texts may hold
  // microseconds, whereas '2016-01-01' becomes 2016.
  Type as_number(std::size_t at, const Operand& of) const {
    if (of.type != Type::text)
      return of.type == Type::digits || of.type >= Type::text_field ? Type::unknown : of.type;
    return is_column(at, of.end) ? Type::unknown : Type::seconds;
  }

  Type type_of_call(std::size_t at) const {
    if (sql_.is_any(at, {"now", "time_of"})) return Type::time;
    if (sql_.is_any(at, {"date", "datetime", "time", "strftime", "time_text"})) return Type::text;
    if (sql_.is_any(at, {"unixepoch", "julianday"})) return Type::seconds;
    if (sql_.is(at, "cast")) {
      const Operand inner = operand(at + 2);
      if (!sql_.is(inner.end, "as")) return Type::unknown;
      return sql_.is(inner.end + 1, "text") ? inner.type : as_number(at + 2, inner);
    }
    const std::vector<std::size_t> arguments = items(at + 2);
    const Type first = type_of_item(arguments.front());
    if (sql_.is_any(at, {"substr", "replace", "trim"}))
      return first == Type::text ? first : Type::unknown;
    if (sql_.is_any(at, {"coalesce", "ifnull", "iif"}) && first == Type::unknown)
      return type_of_item(arguments.back());
    const bool passes = sql_.is_any(at, {"min", "max", "avg", "coalesce", "ifnull", "nullif", "lag",
                                         "lead", "first_value", "last_value"});
    return passes ? first : Type::unknown;
  }

  Operand primary(std::size_t at) const {
    const storage::Word& word = sql_.words[at];
    if (const auto found = parameters_.find(at); found != parameters_.end()) return found->second;
    if (sql_.sql[word.begin] == '\'') return {type_of_text(word.text), at + 1};
    if (sql_.is_any(at, {"current_date", "current_time", "current_timestamp"}))
      return {Type::text, at + 1};
    if (sql_.is(at, "(")) return {type_of_item(items(at + 1).front()), sql_.after[at]};
    if (is_number(at) && word.text.size() == 4 && sql_.is(at + 1, "-") && sql_.is(at + 3, "-") &&
        is_number(at + 4))
      return {Type::seconds, at + 5};  // a date without quotes
    if (!word.quoted && is_stamp(number_in_text(word.text).value_or(0)))
      return {Type::stamp, at + (sql_.is(at + 1, ".") && is_number(at + 2) ? 3 : 1)};
    if (sql_.is(at, "+")) return products_[at + 1];
    if (is_number(at) && sql_.is(at + 1, ".") && is_number(at + 2)) return {{}, at + 3};
    if (!sql_.is_name(at)) return {{}, at + 1};
    if (!sql_.is(at + 1, "(")) {
      while (sql_.is(at + 1, ".") && sql_.is_name(at + 2)) at += 2;
      return {type_of_name(at), at + 1};
    }
    std::size_t end = sql_.after[at + 1];
    while (sql_.is_any(end, {"filter", "over"}) && end + 1 < size_) end = sql_.after[end + 1];
    return {type_of_call(at), end};
  }

  // Finds the operand that begins at each word. Each depends only on later ones.
  void read_operands() {
    products_.assign(size_ + 2, {{}, size_});
    sums_ = products_;
    for (std::size_t at = size_; at-- > 0;) {
      Operand left = primary(at);
      if (sql_.is(left.end, "-") && sql_.is(left.end + 1, ">")) {
        left = {{}, products_[left.end + (sql_.is(left.end + 2, ">") ? 3 : 2)].end};
      } else if (sql_.is(left.end, "|") && sql_.is(left.end + 1, "|")) {
        const Operand right = products_[left.end + 2];
        left = {left.type == Type::text || right.type == Type::text ? Type::text : Type::unknown,
                right.end};
      } else if (sql_.is_any(left.end, {"*", "/", "%"})) {
        left = {is_time(left.type) ? Type::scaled : Type::unknown, products_[left.end + 1].end};
      }
      products_[at] = sums_[at] = left;
      if (!sql_.is_any(left.end, {"+", "-"})) continue;
      const Operand right = sums_[left.end + 1];
      sums_[at] = {right.type == Type::time ? Type::scaled : as_number(at, left), right.end};
    }
  }

  Aliases find_aliases() const {
    Aliases found;
    std::vector<std::size_t> open;
    for (std::size_t i = 0; i < size_; ++i) {
      if (sql_.is(i, ")") && !open.empty()) open.pop_back();
      if (sql_.is(i, "(")) {
        open.push_back(i);
        add_column_list(i, found);
      }
      if (!sql_.is(i, "select")) continue;
      const std::size_t begin = open.empty() ? 0 : open.back();
      const std::size_t end = open.empty() ? size_ : sql_.after[begin];
      for (const std::size_t item : items(i)) {
        std::size_t name = operand(item).end;
        if (!sql_.is_name(name)) {
          while (name < size_ && !sql_.is_any(name, {"as", ",", ")", "from", "select"}))
            name = sql_.after[name];
          if (!sql_.is(name++, "as")) continue;
        }
        if (sql_.is_name(name))
          found[sql_.words[name].text].push_back({type_of_item(item), begin, end});
      }
    }
    return found;
  }

  // Adds the names of `(a, b) AS (SELECT ...)`, if such a list begins at a parenthesis.
  void add_column_list(std::size_t at, Aliases& found) const {
    std::size_t query = sql_.after[at];
    if (!sql_.is(query, "as")) return;
    while (sql_.is_any(query, {"as", "not", "materialized", "("})) ++query;
    if (!sql_.is_any(query, {"select", "values"})) return;
    std::size_t end = query;
    while (end < size_ && !sql_.is(end, ")")) end = sql_.after[end];
    const std::vector<std::size_t> names = items(at + 1), results = items(query);
    for (std::size_t i = 0; i < names.size() && names.size() == results.size(); ++i) {
      if (sql_.is_name(names[i]))
        found[sql_.words[names[i]].text].push_back({type_of_item(results[i]), query, end});
    }
  }

  // Warns a query of a likely mistake, and refuses a correction. `example` ends the sentence.
  Result<void> suspect(const std::string& sentence, const std::string& example) const {
    if (read_set_ == nullptr) return {Errc::invalid_argument, sentence + " " + example};
    read_set_->warn(Warning::Code::incomplete, sentence, example);
    return {};
  }

  // Returns the text of an operand that is only a literal or a parameter.
  std::optional<std::string> constant_text(std::size_t at) const {
    if (at >= size_ || operand(at).end != primary(at).end) return std::nullopt;
    if (sql_.sql[sql_.words[at].begin] == '\'') return name_in(sql_.sql, sql_.words[at]);
    if (!values_.contains(at) || values_.at(at).kind != Datum::Kind::text) return std::nullopt;
    return std::string(values_.at(at).text());
  }

  // Returns the value of a product of literals and parameters, or 0 for any other operand.
  double constant_product(std::size_t at) const {
    if (sql_.is(at, "(") && products_[at].end == sql_.after[at] &&
        products_[at + 1].end + 1 == sql_.after[at])
      ++at;
    double product = 1;
    for (const std::size_t end = products_[at].end; at < end; ++at) {
      const std::size_t begin = sql_.words[at].begin, next = primary(at).end;
      const std::string text = sql_.sql.substr(begin, sql_.words[next - 1].end - begin);
      product *=
          (values_.contains(at) ? values_.at(at).as_number() : number_in_text(text)).value_or(0);
      at = next;
      if (at < end && !sql_.is(at, "*")) return 0;
    }
    return std::round(product);
  }

  // Checks the number that is added to the time at `left`, or subtracted from it.
  Result<void> check_duration(std::size_t left, std::size_t right) const {
    const double micros = constant_product(right);
    const auto is_multiple = [micros](double of) { return std::fmod(micros, of) == 0; };
    // Readings may well be a fraction of a second apart, so beside a column only hours stand out.
    const bool seconds = !is_multiple(1e6) && (!is_column(left, right - 1) || is_multiple(3600));
    const bool milliseconds = is_multiple(86'400e3) && !is_multiple(60e6);
    if (micros <= 1 || !(seconds || milliseconds)) return {};
    return suspect(
        "time is a number of microseconds, so write days(7), hours(1) or minutes(0.5) in place of",
        spelled(right));
  }

  // Returns whether an operand is a call of time_text(), or the alias of one.
  bool is_time_text(std::size_t at) const {
    const std::size_t end = operand(at).end;
    if (is_column(at, end))
      return operand(at).type == Type::text && time_texts_.contains(sql_.words[end - 1].text);
    return sql_.is(at, "time_text") && sql_.is(at + 1, "(") && end == sql_.after[at + 1];
  }

  // Checks a comparison with a text that the left operand can never resemble.
  Result<void> compare_with_text(std::size_t left, std::size_t right) const {
    const std::optional<std::string> text = constant_text(right);
    if (operand(left).type == Type::number_field && text && !number_in_text(*text)) {
      return suspect(
          "A word in a field of numbers is NULL, except in a query with the argument 'stored', as "
          "in air('stored'). So no reading matches",
          spelled(right));
    }
    if (!is_time_text(left)) return {};
    constexpr std::string_view kLayout = "0000-00-00T00:00:00.000";
    std::string layout = text.value_or("").substr(0, kLayout.size());
    std::ranges::replace_if(
        layout, [](char c) { return c >= '0' && c <= '9'; }, '0');
    if (kLayout.starts_with(layout) && !is_number(right) &&
        !sql_.is_any(right, {"datetime", "current_timestamp"}))
      return {};
    return {Errc::invalid_argument,
            "time_text() gives texts such as '2026-03-01T08:30:00.000Z', so compare time itself "
            "with time_of(" +
                spelled(right) + ")"};
  }

  Result<void> compare(std::size_t left, std::size_t right) const {
    DUNLIN_TRY(compare_with_text(left, right));
    DUNLIN_TRY(compare_with_text(right, left));
    if (!is_time(operand(left).type)) std::swap(left, right);
    const Operand time = operand(left);
    const Type other = operand(right).type == Type::text_field ? Type::text : operand(right).type;
    if (!is_time(time.type)) return {};
    if (other == Type::text && time.type == Type::scaled) {
      return {Errc::invalid_argument,
              spelled(left) + " is a number and not a text, so compare time itself with time_of(" +
                  spelled(right) + ")"};
    }
    if (other == Type::text) return text_is_no_time(spelled(right));
    if (other == Type::digits && !is_column(left, time.end))
      return {Errc::invalid_argument,
              "time is a number of microseconds, so write CAST(" + spelled(right) + " AS INTEGER)"};
    // Beside anything but the column itself, such a number may be a duration.
    const bool is_stamped = other == Type::stamp && is_column(left, time.end) &&
                            sql_.words[time.end - 1].text == "time";
    if (is_stamped && time.type == Type::time && read_set_ != nullptr) {
      read_set_->warn(
          Warning::Code::incomplete,
          "time is a number of microseconds, so the query means 1970 or the far future with",
          spelled(right));
      return {};
    }
    if ((other != Type::seconds && !is_stamped) || time.type != Type::time) return {};
    return {Errc::invalid_argument,
            "time is a number of microseconds, and " + spelled(right) +
                " is not; write time_of('2026-03-01 08:30') or now() - days(7)"};
  }

  Error needs_text(std::size_t time, std::size_t user) const {
    return {Errc::invalid_argument, "time is a number of microseconds, so give time_text(" +
                                        spelled(time) + ") to " +
                                        name_in(sql_.sql, sql_.words[user])};
  }

  // SQLite would sum a word as 0, and sort '9' above 100.
  Error needs_number(std::size_t field) const {
    return {Errc::invalid_argument,
            "the field " + spelled(field) + " has only texts; write CAST(" + spelled(field) +
                " AS REAL), in which a word is 0, or give the field a numeric type"};
  }

  Result<void> check_call(std::size_t at) const {
    const std::vector<std::size_t> arguments = items(at + 2);
    if (sql_.is(at, "value_at") && arguments.size() > 2 && type_of_item(arguments[2]) == Type::text)
      return text_is_no_time(spelled(arguments[2]));
    if (sql_.is(at, "value_at") && arguments.size() > 2 &&
        (type_of_item(arguments[2]) == Type::seconds || type_of_item(arguments[2]) == Type::stamp))
      return {Errc::invalid_argument,
              "value_at() takes microseconds; write now() or time_of('2026-03-01')"};
    if (sql_.is_any(at, {"avg", "sum", "total"}) && type_of_item(arguments[0]) == Type::text_field)
      return needs_number(arguments[0]);
    for (const std::size_t argument : arguments) {
      if (sql_.is_any(at, {"min", "max"})) DUNLIN_TRY(compare(arguments.front(), argument));
      if (sql_.is_any(at, {"date", "datetime", "time", "strftime", "julianday", "unixepoch"}) &&
          type_of_item(argument) == Type::time)
        return needs_text(argument, at);
    }
    return {};
  }

  // Checks the operator after the operand that begins at `left`.
  Result<void> check_operator(std::size_t left) const {
    if (const Operand term = products_[left];
        term.type == Type::time && sql_.is_any(term.end, {"+", "-"}) &&
        as_number(term.end + 1, products_[term.end + 1]) == Type::seconds) {
      return {Errc::invalid_argument,
              "time is a number of microseconds, so add or subtract days(7), hours(1) or "
              "time_of('2026-03-01')"};
    }
    if (const Operand term = products_[left];
        term.type == Type::time && sql_.is_any(term.end, {"+", "-"}))
      DUNLIN_TRY(check_duration(left, term.end + 1));
    std::size_t at = operand(left).end;
    if (sql_.is(at, "not")) ++at;
    if (sql_.is_any(at, {"like", "glob", "regexp"}) && operand(left).type == Type::time)
      return needs_text(left, at);
    if (sql_.is(at, "between")) {
      if (operand(left).type == Type::text_field && is_number(at + 1)) return needs_number(left);
      DUNLIN_TRY(compare(left, at + 1));
      while (at < size_ && !sql_.is(at, "and")) at = sql_.after[at];
      return compare(left, at + 1);
    }
    if (sql_.is(at, "in") && sql_.is(at + 1, "(") && !sql_.is(left, "(")) {
      for (const std::size_t item : items(at + 2)) DUNLIN_TRY(compare(left, item));
    }
    if (!sql_.is_any(at, {"<", ">", "=", "!", "is"})) return {};
    const bool orders = sql_.is_any(at, {"<", ">"}) && !sql_.is(at + 1, ">");
    while (sql_.is_any(at, {"<", ">", "=", "!", "is", "not", "distinct", "from"})) ++at;
    if (orders && operand(left).type == Type::text_field &&
        is_number(at + (sql_.is(at, "-") ? 1 : 0)))
      return needs_number(left);
    if (orders && operand(at).type == Type::text_field && is_number(left)) return needs_number(at);
    return compare(left, at);
  }

  ReadSet* const read_set_;
  const SqlOutline& sql_;
  const std::size_t size_;
  std::map<std::string, std::map<std::string, Type>> columns_;  // by name and table
  std::map<std::size_t, Operand> parameters_;
  std::map<std::size_t, Datum> values_;                    // of the parameters
  std::set<std::string> time_texts_;                       // the aliases of time_text()
  std::vector<std::size_t> select_of_;                     // for each word, where its SELECT begins
  std::set<std::pair<std::size_t, std::string>> sources_;  // each SELECT with its tables
  Aliases aliases_;
  std::vector<Operand> products_, sums_;  // the operand at each word, without and with + and -
};

}  // namespace

Error text_is_no_time(const std::string& expression) {
  return {Errc::invalid_argument,
          "time is a number of microseconds and not a text, so write time_of(" + expression +
              "); a second argument names a zone other than UTC"};
}

Result<void> check_times(const SqlOutline& outline, std::span<const ReadColumn> columns,
                         std::span<const SqlValue> parameters, ReadSet* read_set) {
  return TimeCheck(outline, columns, parameters, read_set).run();
}

Result<void> check_time_bound(sqlite3_value* bound) {
  if (sqlite3_value_type(bound) != SQLITE_TEXT) return {};
  const auto* const text = reinterpret_cast<const char*>(sqlite3_value_text(bound));
  if (text == nullptr || number_from<double>(text)) return {};
  return text_is_no_time("'" + std::string(text) + "'");
}

}  // namespace dunlin::query
