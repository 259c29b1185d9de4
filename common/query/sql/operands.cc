#include "common/query/sql/operands.h"

#include <algorithm>
#include <cctype>
#include <charconv>

#include "common/base/text/text.h"
#include "common/base/time/time_zone.h"
#include "common/query/sql/default_zone.h"
#include "common/series/datum.h"
#include "common/series/time_functions.h"

namespace dunlin::query {

namespace {

using Holds = Operand::Holds;
constexpr int kOperandDepthMax = 200;

Operand constant_operand(const SqlValue& value) {
  if (value.index() == 0) return {Holds::null};
  if (const auto* const text = std::get_if<std::string>(&value))
    return {begins_like_date(*text) ? Holds::date : Holds::text, {"text"}, value};
  const std::optional<double> number = Datum::of(value).as_number();
  if (!number) return {};
  return {Holds::number, {std::holds_alternative<double>(value) ? "double" : "int64"}, *number};
}

// Returns what arithmetic or a cast makes of an operand. '2016-01-01' becomes 2016.
Holds as_number(const Operand& of) {
  if (of.is_time() || of.holds == Holds::scaled) return Holds::scaled;
  const bool is_date = of.text() != nullptr ? !number_in_text(*of.text()) : !of.type.zone.empty();
  return of.holds == Holds::seconds || is_date ? Holds::seconds : Holds::number;
}

bool mentions(const Operand& constant, std::string_view part) {
  return constant.text() != nullptr && constant.text()->find(part) != std::string::npos;
}

// Returns whether a modifier of a date function is meant as the name of a zone. SQLite would answer
// NULL for a misspelt one, whereas time_text() names it.
bool is_zone_name(const Operand& modifier) {
  const std::string text = modifier.text() ? lower(*modifier.text()) : "";
  return !text.empty() && std::isalpha(text[0] & 0x7f) != 0 && !mentions(modifier, " ") &&
         std::string_view(" auto ceiling floor julianday localtime subsec subsecond unixepoch utc ")
                 .find(' ' + text + ' ') == std::string_view::npos;
}

// Returns "" for a format of strftime() whose texts differ in length.
std::string layout_of_format(std::string_view format) {
  constexpr std::pair<std::string_view, const char*> kParts[] = {
      {"mdHMSWIUV", "00"}, {"YG", "0000"},  {"F", "0000-00-00"}, {"T", "00:00:00"},
      {"R", "00:00"},      {"f", "00.000"}, {"j", "000"},        {"wu", "0"}};
  std::string layout;
  for (std::size_t at = 0; at < format.size(); ++at) {
    if (format[at] != '%' || at + 1 == format.size()) {
      layout += std::isdigit(format[at] & 0x7f) != 0 ? '0' : format[at];
      continue;
    }
    const auto* const part =
        std::ranges::find_if(kParts, [letter = format[++at]](const auto& each) {
          return each.first.find(letter) != each.first.npos;
        });
    if (part == std::end(kParts)) return "";
    layout += part->second;
  }
  return layout;
}

Operand sum_of(const Operand& left, bool adds, const Operand& right) {
  if (adds && !left.is_time() && (right.is_time() || (left.is_length() && !right.is_length())))
    return sum_of(right, adds, left);
  if (left.takes_length() && right.is_length()) {
    const bool is_time = (left.is_time() && !left.may_be_length) || left.may_be_date();
    return {Holds::time, {is_time ? "time" : "", "", left.zone()}, {}, !is_time};
  }
  if (!left.is_time()) {
    return {as_number(right) == Holds::scaled ? Holds::scaled
            : left.is_interval()              ? Holds::number
                                              : as_number(left),
            {"", (left.is_length() && right.is_length()) || right.is_time() ? "us" : ""}};
  }
  if (right.number() && std::fabs(*right.number()) < 1e15) return Operand::time_in(left.type.zone);
  if ((right.is_time() && !right.may_be_length) || right.is_text())
    return {Holds::scaled, {"", adds ? "" : "us"}};
  // The other operand may be a time, too, so the answer does not call the result one.
  return {Holds::time, {"", "", left.type.zone}};
}

}  // namespace

bool spells_time(std::string_view text) {
  return begins_like_date(text) || (text.find_first_of("-.0123456789 ") == 0 && is_interval(text));
}

bool Operand::is_interval() const {
  return text() != nullptr && series::is_interval(*text());
}

std::string zone_among(std::span<const Operand> arguments) {
  std::string zone;
  for (const Operand& each : arguments) {
    const std::string* const text = each.text();
    // A POSIX rule could have a quote, which SQL would have to escape.
    if (text && *text != "localtime" && text->find('\'') == text->npos &&
        TimeZone::from(*text).ok())
      return *text;
    if (!text && !each.is_number() && each.holds != Holds::null) zone = kVaryingZone;
  }
  return zone;
}

Operand Operand::either(const Operand& a, const Operand& b) {
  if (a.holds == Holds::null || b.holds == Holds::null) return a.holds == Holds::null ? b : a;
  const auto common = [](const std::string& x, const std::string& y) { return x == y ? x : ""; };
  Operand both{a.holds, {common(a.type.name, b.type.name), common(a.type.unit, b.type.unit)}};
  const Operand &first = a.is_time() ? a : b, &second = a.is_time() ? b : a;
  both.type.zone = !first.is_time() ? common(a.type.zone, b.type.zone)
                   : second.is_time() && a.type.zone != b.type.zone ? kVaryingZone
                                                                    : first.type.zone;
  both.layout = common(a.layout, b.layout);
  both.is_long_bucket = a.is_long_bucket && b.is_long_bucket;
  both.words = a.words;
  both.words.insert(b.words.begin(), b.words.end());
  both.namesake = a.namesake ? a.namesake : b.namesake;
  if (a.holds == b.holds) return both;
  both.holds = first.is_time()
                   ? (first.is_number() && second.is_number() ? Holds::time : Holds::time_or_text)
               : a.holds == Holds::scaled || b.holds == Holds::scaled ? Holds::scaled
               : a.is_text() && b.is_text()                           ? Holds::text
               : a.is_number() && b.is_number()                       ? Holds::number
                                                                      : Holds::unknown;
  return both;
}

Operands::Operands(const SqlOutline& outline, std::span<const SqlValue> parameters, FindColumn find)
    : sql_(outline), size_(outline.words.size()), find_(std::move(find)) {
  term_ends_.resize(size_);
  ends_.resize(size_);
  for (std::size_t at = size_; at-- > 0;) {
    std::size_t last = find_term_end(at);
    while (last > at && sql_.is(last, "collate")) last += 2;
    term_ends_[at] = last = std::min(last, size_);
    const std::size_t next = after_operator(last);
    ends_[at] = last > at && end(next) > next && next > last ? end(next) : last;
  }
  read_scopes();
  read_parameters(parameters);
}

// ---- syntax ----

std::size_t Operands::find_term_end(std::size_t at) const {
  const storage::Word& word = sql_.words[at];
  if (sql_.is_any(at, {"+", "-", "~", "exists"})) return term_end(at + 1);
  if (sql_.is(at, "(")) return sql_.after[at];
  if (sql_.is_any(at, {"?", ":", "@", "$"})) {
    const bool joined = at + 1 < size_ && sql_.words[at + 1].begin == word.end;
    return at + (joined && (word.text != "?" || number_from<int>(sql_.words[at + 1].text)) ? 2 : 1);
  }
  if (sql_.is(at, "case")) {
    // A column may be called "end", so skip whole operands.
    std::size_t next = at + 1;
    for (bool closes = false; next < size_ && !(closes && sql_.is(next, "end"));) {
      closes = end(next) > next || sql_.is_any(next, {"isnull", "notnull"});
      next = std::max(end(next), next + 1);
    }
    return next + 1;
  }
  if (!sql_.is_name(at)) {
    double number = 0;
    const char* const text = sql_.sql.data();
    const char* const last = std::from_chars(text + word.begin, text + sql_.sql.size(), number).ptr;
    std::size_t next = word.quoted || sql_.is(at, "null") ? at + 1 : at;
    while (next < size_ && text + sql_.words[next].begin < last) ++next;
    return next;
  }
  while (sql_.is(at + 1, ".") && sql_.is_name(at + 2)) at += 2;
  if (!sql_.is(at + 1, "(")) return at + 1;
  std::size_t next = sql_.after[at + 1];
  while (sql_.is_any(next, {"filter", "over"}) && term_end(next + 1) > next + 1)
    next = sql_.after[next + 1];
  return next;
}

// Returns the index after an operator that binds more tightly than a comparison, or else `at`.
std::size_t Operands::after_operator(std::size_t at) const {
  if (sql_.is(at, "-") && sql_.is(at + 1, ">")) return at + (sql_.is(at + 2, ">") ? 3 : 2);
  if (sql_.is_any(at, {"|", "<", ">"}) && sql_.is(at + 1, sql_.words[at].text)) return at + 2;
  return sql_.is_any(at, {"+", "-", "*", "/", "%", "&", "|"}) ? at + 1 : at;
}

std::size_t Operands::product_end(std::size_t at) const {
  std::size_t last = term_end(at);
  while (last < end(at) && (!sql_.is_any(last, {"+", "-"}) || sql_.is(last + 1, ">")))
    last = term_end(after_operator(last));
  return last;
}

bool Operands::is_column(std::size_t first, std::size_t last) const {
  return sql_.is_name(first) && term_end(first) == last && sql_.is_name(last - 1) &&
         (last == first + 1 || sql_.is(last - 2, "."));
}

bool Operands::goes_on(std::size_t at) const {
  return sql_.is_any(end(at), {"<", ">", "=", "!", "is", "in", "not", "and", "or", "between",
                               "like", "glob", "regexp", "isnull", "notnull"});
}

bool Operands::begins_term(std::size_t at) const {
  if (at == 0) return true;
  if (sql_.is(at - 1, "from")) return sql_.is(at - 2, "distinct");
  if (sql_.is(at - 1, "(") && sql_.is(at - 2, "over")) return false;
  return sql_.is_any(at - 1,
                     {"select", "distinct", "all",  "where", "having", "on",     "by",      "and",
                      "or",     "not",      "is",   "like",  "glob",   "regexp", "between", "case",
                      "when",   "then",     "else", ",",     "(",      "+",      "-",       "*",
                      "/",      "%",        "&",    "|",     "~",      "<",      ">",       "="});
}

std::size_t Operands::column_end(std::size_t at) const {
  if (!sql_.is_name(at) || !begins_term(at)) return at;
  std::size_t name = at;
  while (sql_.is(name + 1, ".") && sql_.is_name(name + 2)) name += 2;
  const bool is_blob =
      name + 1 < size_ && sql_.is(name, "x") && sql_.sql[sql_.words[name].end] == '\'';
  if (is_blob || sql_.tables.contains(name) || sql_.is_any(name + 1, {"(", "."}) ||
      (sql_.is(name, "current") && sql_.is(name + 1, "row")))
    return at;
  // Neither the name of a common table nor those of its columns are expressions.
  for (const auto& [table, place] : sql_.subqueries) {
    if (at == place || (at > place && sql_.is(place + 1, "(") && at < sql_.after[place + 1]))
      return at;
  }
  return name + 1;
}

std::optional<std::size_t> Operands::implied_number(std::size_t at) const {
  const auto found = implied_numbers_.find(at);
  return found == implied_numbers_.end() ? std::nullopt : std::optional(found->second);
}

std::vector<std::size_t> Operands::items(std::size_t at) const {
  while (sql_.is_any(at, {"select", "distinct", "all"})) ++at;
  std::vector<std::size_t> found{at};
  for (; at < size_ &&
         !sql_.is_any(at, {")", "select", "where", "group", "order", "limit", "returning"}) &&
         (!sql_.is(at, "from") || sql_.is(at - 1, "distinct"));
       at = sql_.after[at]) {
    if (sql_.is(at, ",")) found.push_back(at + 1);
  }
  return found;
}

void Operands::read_scopes() {
  struct Level {
    std::size_t select, close;
  };
  std::vector<Level> levels(2, {size_, size_});
  for (std::size_t at = 0; at < size_; ++at) {
    if (sql_.is(at, ")") && levels.size() > 2) levels.pop_back();
    if (sql_.is(at, "select")) {
      levels.back().select = at;
      outer_[at] = levels[levels.size() - 2].select;
    }
    // The table of a write stands for a SELECT around its other clauses.
    if (sql_.target && (at == sql_.target || sql_.is(at, "returning") ||
                        (sql_.is(at, "conflict") && sql_.is(at - 1, "on") && levels.size() == 2))) {
      levels.back().select = *sql_.target;
      outer_[*sql_.target] = size_;
    }
    select_of_.push_back(levels.back().select);
    close_of_.push_back(levels.back().close);
    if (sql_.tables.contains(at) || sql_.derived_tables.contains(at))
      sources_.emplace(levels.back().select, at);
    if (sql_.is(at, "(")) levels.push_back({levels.back().select, sql_.after[at] - 1});
  }
}

void Operands::read_parameters(std::span<const SqlValue> values) {
  std::map<std::string, std::size_t> named;
  for (std::size_t at = 0, highest = 0; at < size_; ++at) {
    if (!sql_.is_any(at, {"?", ":", "@", "$"})) continue;
    const std::string name =
        find_term_end(at) > at + 1 ? name_in(sql_.sql, sql_.words[at + 1]) : "";
    const std::size_t number =
        sql_.is(at, "?") ? number_from<std::size_t>(name).value_or(highest + 1)
                         : named.emplace(sql_.words[at].text + name, highest + 1).first->second;
    highest = std::max(highest, number);
    if (name.empty()) implied_numbers_[at] = number;
    parameters_[at] = number - 1 < values.size() ? constant_operand(values[number - 1]) : Operand();
    parameters_[at].type = {};  // a cached statement keeps its types for other values
  }
}

const std::vector<std::size_t>& Operands::selects_of(std::size_t query) {
  const auto [known, fresh] = selects_.try_emplace(query);
  for (bool in_values = false; fresh && query < size_ && !sql_.is(query, ")");
       query = sql_.after[query]) {
    if (sql_.is_any(query, {"select", "values"})) in_values = sql_.is(query, "values");
    if (sql_.is(query, in_values ? "(" : "select"))
      known->second.push_back(query + (in_values ? 1 : 0));
  }
  return known->second;
}

const std::vector<Operands::Item>& Operands::results_of(std::size_t select) {
  const auto [known, fresh] = results_.try_emplace(select);
  bool after_star = false;
  for (const std::size_t at : fresh ? items(select) : std::vector<std::size_t>()) {
    const std::string name = name_of_item(at);
    after_star = after_star || name == "*";
    known->second.push_back(
        {at, name, sql_.is(at + 1, ".") ? sql_.words[at].text : "", after_star});
  }
  return known->second;
}

const Operands::Item* Operands::sorted_result(std::size_t select, std::size_t at) {
  if (!sql_.is_name(at) || goes_on(at) || (end(at) != at + 1 && !sql_.is(at + 1, "collate")))
    return nullptr;
  const std::vector<Item>& list = results_of(select);
  const auto found = std::ranges::find(list, sql_.words[at].text, &Item::name);
  return found == list.end() ? nullptr : &*found;
}

std::string Operands::name_of_item(std::size_t at) const {
  std::size_t last = end(at);
  if (last > at && sql_.is_name(last) && !sql_.is_any(last, {"isnull", "notnull"}))
    return sql_.words[last].text;
  while (last < size_ && !sql_.is_any(last, {"as", ",", ")", "from", "where", "union", "select"}))
    last = sql_.after[last];
  if (sql_.is(last, "as") && last + 1 < size_) return sql_.words[last + 1].text;
  while (sql_.is(at, "(") && sql_.after[at] == last && end(at + 1) == last - 1) {
    ++at;
    --last;
  }
  return is_column(at, last) || sql_.is(last - 1, "*") ? sql_.words[last - 1].text : "";
}

// ---- expressions ----

Operand Operands::item(std::size_t at) {
  return goes_on(at) ? Operand{Holds::number, {"bool"}} : operand(at);
}

Operand Operands::between(std::size_t first, std::size_t last) {
  if (first >= last) return {};
  // The empty entry ends the cycles of words that only look like columns.
  const auto [known, fresh] = known_.try_emplace({first, last});
  if (!fresh) return known->second;
  too_deep_ = ++depth_ > kOperandDepthMax || too_deep_;
  if (!too_deep_) known->second = term_end(first) == last ? term(first) : arithmetic(first, last);
  --depth_;
  return known->second;
}

Operand Operands::arithmetic(std::size_t first, std::size_t last) {
  std::size_t at = product_end(first);
  if (at < last) {
    Operand sum = between(first, at);
    const bool is_unquoted_date = sql_.words[first].text.size() == 4 && sum.number() &&
                                  at == first + 1 && sql_.is(at, "-") && sql_.is(at + 2, "-");
    for (; at < last; at = product_end(at + 1)) {
      known_.try_emplace({first, at}, sum);
      sum = sum_of(sum, sql_.is(at, "+"), between(at + 1, product_end(at + 1)));
    }
    return is_unquoted_date ? Operand{Holds::seconds} : sum;
  }
  Operand product = between(first, term_end(first));
  bool computes = false;  // a later || takes only its neighbour, and so leaves a number
  for (at = term_end(first); at < last; at = term_end(after_operator(at))) {
    const std::size_t next = after_operator(at);
    const Operand right = between(next, term_end(next));
    if (sql_.is(at, "-") || (sql_.is(at, "|") && next == at + 2)) {
      if (!computes) product = sql_.is(at, "-") ? Operand() : Operand{Holds::text, {"text"}};
      continue;
    }
    computes = true;
    if (sql_.is(at, "*") && product.number() && right.number()) {
      product = {Holds::number, {}, *product.number() * *right.number()};
      continue;
    }
    const bool is_length = sql_.is(at, "%")
                               ? product.is_time()
                               : (sql_.is(at, "*") ? product.is_length() != right.is_length()
                                                   : product.is_length() && right.number()) &&
                                     product.holds != Holds::scaled && right.holds != Holds::scaled;
    product = {as_number(product) == Holds::scaled ? Holds::scaled : Holds::number,
               {"", is_length ? "us" : ""}};
  }
  return product;
}

Operand Operands::term(std::size_t at) {
  const storage::Word& word = sql_.words[at];
  if (const auto found = parameters_.find(at); found != parameters_.end()) return found->second;
  if (sql_.sql[word.begin] == '\'') return constant_operand(name_in(sql_.sql, word));
  if (sql_.is(at, "null")) return {Holds::null};
  if (sql_.is(at, "+")) return between(at + 1, term_end(at));
  if (sql_.is(at, "-")) {
    const Operand positive = between(at + 1, term_end(at));
    return {as_number(positive),
            {"", positive.is_length() ? "us" : ""},
            positive.number() ? -*positive.number() : SqlValue()};
  }
  if (sql_.is(at, "("))
    return sql_.is_any(at + 1, {"select", "with", "values"}) ? result(at + 1, 0) : item(at + 1);
  if (sql_.is(at, "case")) {
    Operand any{Holds::null};
    for (std::size_t i = at + 1; i < term_end(at); i = std::max(end(i), i + 1)) {
      if (sql_.is_any(i, {"then", "else"})) any = Operand::either(any, item(i + 1));
    }
    return any.varying();
  }
  if (sql_.is(at, "current_date"))
    return {.holds = Holds::date, .type = {"text", "", kAnyZone}, .layout = layout_of_format("%F")};
  if (sql_.is_any(at, {"true", "false"})) return {Holds::number, {"bool"}};
  if (sql_.is_any(at, {"current_time", "current_timestamp"}))
    return {.holds = Holds::date,
            .type = {"text", "", "UTC"},
            .layout = layout_of_format(sql_.is(at, "current_time") ? "%T" : "%F %T")};
  if (sql_.is_name(at)) return sql_.is(at + 1, "(") ? call(at) : column(at);
  const std::string text =
      sql_.sql.substr(word.begin, sql_.words[term_end(at) - 1].end - word.begin);
  if (const auto whole = number_from<std::int64_t>(text)) return constant_operand(*whole);
  const std::optional<double> real = number_in_text(text);
  return real ? constant_operand(*real) : Operand{Holds::number};
}

std::string Operands::zone_in(const std::vector<std::size_t>& list, std::size_t first) {
  std::vector<Operand> arguments;
  for (; first < list.size(); ++first) arguments.push_back(item(list[first]));
  return zone_among(arguments);
}

Operands::DateCall Operands::date_call(std::size_t at) {
  DateCall call{sql_.is(at + 2, ")") ? std::vector<std::size_t>() : items(at + 2)};
  call.counts = sql_.is_any(at, {"julianday", "unixepoch"});
  if (sql_.is(at, "strftime") && !call.arguments.empty()) {
    const Operand format = item(call.arguments[0]);
    call.counts = mentions(format, "%s") || mentions(format, "%J");
    call.arguments.erase(call.arguments.begin());
  }
  for (const std::size_t each : call.arguments) {
    const Operand modifier = item(each);
    if (modifier.text() && (lower(*modifier.text()) == "localtime" || *modifier.text() == "utc"))
      call.converts = true;
    if (each != call.arguments[0] && is_zone_name(modifier))
      (each == call.arguments[1] ? call.names_zone : call.late_zone) = true;
  }
  const Operand value = call.arguments.empty() ? Operand() : item(call.arguments[0]);
  if (!call.names_zone && (!value.is_time() || call.converts)) return call;
  call.zone = value.type.zone;
  if (call.arguments.size() == 1) return call;
  // After a time, a text that is computed is a modifier, and one from a table is a zone.
  const std::size_t second = call.arguments[1];
  const Operand named = item(second);
  const std::string zone = call.names_zone ? *named.text() : zone_among({&named, 1});
  call.names_zone = !zone.empty() && (named.text() || is_column(second, end(second)) ||
                                      sql_.is(second + 1, "select"));
  if (call.names_zone) call.zone = zone.find('\'') == zone.npos ? zone : kVaryingZone;
  return call;
}

// A date names a day in any zone, whereas a time of day belongs to one zone.
Operand Operands::date_text(std::size_t at) {
  const DateCall call = date_call(at);
  const Operand format = sql_.is(at, "strftime")
                             ? item(at + 2)
                             : constant_operand(sql_.is(at, "date")   ? "%F"
                                                : sql_.is(at, "time") ? "%T"
                                                                      : "%F %T");
  bool has_clock = mentions(format, "%H") || mentions(format, "%T");
  Holds holds = format.text() ? Holds::digits : Holds::text;
  for (std::size_t i = 0; format.text() && i < format.text()->size(); i += 2) {
    const std::string part = format.text()->substr(i, 2);
    if (part[0] != '%' || part.find_first_of("FTRpP") != part.npos) holds = Holds::date;
  }
  std::string zone = call.zone;
  for (const std::size_t each : call.arguments) {
    const Operand argument = item(each);
    const std::string text = argument.text() ? lower(*argument.text()) : "now";
    if (each == call.arguments[0] ? text != "now" : text.starts_with("start of")) has_clock = false;
    if (call.converts && (text == "localtime" || text == "utc"))
      zone = text == "utc" ? "UTC" : "local";
  }
  return {.holds = holds,
          .type = {"text", "",
                   !zone.empty() ? zone
                   : has_clock   ? "UTC"
                                 : kAnyZone},
          .layout = format.text() ? layout_of_format(*format.text()) : ""};
}

Operand Operands::cast(std::size_t at) {
  const Operand inner = item(at + 2);
  const std::size_t type = sql_.after[at + 1] - 2;
  const bool whole = sql_.is_any(type, {"int", "integer", "bigint"});
  if (inner.is_time()) return whole && inner.holds == Holds::time ? inner : Operand{Holds::scaled};
  if (sql_.is(type, "text")) return inner.is_text() ? inner : Operand{Holds::text, {"text"}};
  if (!whole && !sql_.is_any(type, {"real", "numeric", "date", "datetime", "timestamp"})) return {};
  return {as_number(inner), {whole ? "int64" : sql_.is(type, "real") ? "double" : ""}};
}

Operand Operands::call(std::size_t at) {
  if (sql_.is(at, "cast")) return cast(at);
  if (sql_.is_any(at, {"now", "time_of", "as_time"})) return Operand::time_in("");
  if (sql_.is_any(at, {"date", "datetime", "time", "strftime"})) return date_text(at);
  if (sql_.is_any(at, {"minutes", "hours", "days"})) return {Holds::number, {"int64", "us"}};
  if (sql_.is_any(at, {"unixepoch", "julianday"})) return {Holds::seconds};
  if (sql_.is(at, "count")) return {Holds::number, {"int64"}};
  if (sql_.is(at, "time_text")) return {Holds::time_text, {"text"}};
  if (sql_.is(at, "value_at")) return {.words = {kValueAtSource}};
  const std::vector<std::size_t> list = items(at + 2);
  if (sql_.is(at, "add_interval")) return Operand::time_in(zone_in(list, 3));
  if (sql_.is_any(at, {"time_bucket", "date_trunc"}) && list.size() > 1) {
    const std::string zone = zone_in(list, 2);
    const Operand width = item(list[0]), time = item(list[1]);
    Operand start = Operand::time_in(zone.empty() && time.is_time() ? time.type.zone : zone);
    const bool has_origin = list.size() > (zone.empty() ? 2U : 3U);
    start.is_long_bucket = !has_origin && width.text() && exceeds_hour(*width.text());
    return start;
  }
  if (sql_.is_any(at, {"min", "max", "coalesce", "ifnull", "iif", "if"})) {
    Operand any{Holds::null};
    for (std::size_t i = sql_.is_any(at, {"iif", "if"}) ? 1 : 0; i < list.size(); ++i)
      any = Operand::either(any, item(list[i]));
    // The texts in min() and max() become times.
    if (any.is_time() && sql_.is_any(at, {"min", "max"})) any.holds = Holds::time;
    if (sql_.is_any(at, {"min", "max"})) any.words.clear();
    return any.varying();
  }
  Operand first = item(list[0]);
  if (sql_.is_any(at, {"first", "last", kSkipWord})) first.words.clear();
  if (sql_.is_any(at, {"nullif", "lag", "lead", "first", "last", "first_value", "last_value",
                       "nth_value", kSkipWord}))
    return first.varying();
  if (sql_.is_any(at, {"avg", "mean", "median", "percentile", "round", "abs", "floor", "ceil"})) {
    if (first.is_time()) return {Holds::time, first.type};
    return {as_number(first), {"double", first.type.unit}};
  }
  if (sql_.is_any(at, {"sum", "total", "stddev"})) {
    const bool whole =
        sql_.is(at, "sum") && (first.type.name == "int64" || first.type.name == "bool");
    return {as_number(first), {whole ? "int64" : "double", first.type.unit}};
  }
  if (sql_.is_any(at, {"substr", "substring", "replace", "trim", "printf", "format"}))
    return {Holds::text, {"text"}};
  return {};
}

// ---- names ----

// Takes the tables of a SELECT first, then its aliases, and then the SELECT around it.
Operand Operands::column(std::size_t at) {
  const std::size_t first = at;
  while (sql_.is(at + 1, ".") && sql_.is_name(at + 2)) at += 2;
  const std::string &name = sql_.words[at].text, table = at > first ? sql_.words[at - 2].text : "";
  for (std::size_t select = select_of_[at]; select != size_; select = outer_.at(select)) {
    if (const std::optional<Operand> found = in_sources(select, table, name)) return *found;
    if (select == sql_.target) return {};
    const auto source = sources_.lower_bound(select);
    if (source == sources_.end() || source->first != select) continue;
    for (const Item& each : results_of(select)) {
      if (table.empty() && at > source->second && each.name == name) return item(each.at);
    }
    // The Reader resolves the subqueries of a lone expression later, when it runs them.
    if (outer_.at(select) == size_) return {};
  }
  return find_("", {}, name).value_or(Operand());
}

std::vector<Operand> Operands::joined(std::size_t at, const std::string& name) {
  std::vector<Operand> found;
  for (auto [each, last] = sources_.equal_range(select_of_[at]); each != last && each->second <= at;
       ++each) {
    const std::optional<Operand> column = in_source(each->second, name);
    if (column && found.size() == 2) found.pop_back();
    if (column) found.push_back(*column);
  }
  return found;
}

// Returns the word by which a statement calls a table or a subquery, or else its first word.
std::size_t Operands::alias_of(std::size_t source) const {
  std::size_t alias =
      sql_.after[sql_.is(source + 1, "(") && sql_.is_name(source) ? source + 1 : source];
  if (sql_.is(alias, "as")) ++alias;
  return sql_.is_name(alias) && !sql_.is_any(alias, {"full", "right", "window"}) ? alias : source;
}

std::string Operands::starred_table(std::size_t select, const std::string& name) {
  // USING and NATURAL JOIN make one column of two.
  const bool merges = std::ranges::any_of(sql_.words, [](const storage::Word& word) {
    return word.text == "using" || word.text == "natural";
  });
  for (const Item& result : results_of(select)) {
    if (result.name != "*" || !in_sources(select, result.table, name)) continue;
    if (!result.table.empty() || merges) return result.table;
    for (auto [each, last] = sources_.equal_range(select); each != last; ++each) {
      const std::size_t alias = alias_of(each->second);
      if (in_source(each->second, name)) return sql_.is_name(alias) ? sql_.words[alias].text : "";
    }
  }
  return "";
}

// Looks a column up in the tables of a SELECT. `table` is "" for all of them.
std::optional<Operand> Operands::in_sources(std::size_t select, const std::string& table,
                                            const std::string& name) {
  for (auto [each, last] = sources_.equal_range(select); each != last; ++each) {
    const std::size_t source = each->second;
    const bool is_new_row = source == sql_.target && table == "excluded";
    if (!table.empty() && !is_new_row && table != sql_.words[alias_of(source)].text) continue;
    const auto [known, fresh] = known_columns_.try_emplace({source, name});
    too_deep_ = ++depth_ > kOperandDepthMax || too_deep_;
    if (fresh && !too_deep_) known->second = in_source(source, name);
    --depth_;
    if (known->second) return known->second;
  }
  return std::nullopt;
}

std::optional<Operand> Operands::in_source(std::size_t source, const std::string& name) {
  if (sql_.is(source, "(")) return in_query(source + 1, size_, name);
  const std::string& table = sql_.words[source].text;
  if (source == sql_.target) return find_(table, {}, name);
  // The innermost common table of this name counts. A view counts everywhere.
  std::size_t definition = size_;
  for (auto [each, last] = sql_.subqueries.equal_range(table); each != last; ++each) {
    const std::size_t at = each->second;
    const bool is_view = at < sql_.statement && sql_.is(at - 1, "(") && sql_.words[at].depth == 1;
    const bool in_scope =
        source < close_of_[at] &&
        (at < source || (source >= sql_.statement && close_of_[at] > close_of_[source]));
    const bool visible =
        is_view ? !sql_.is(source - 2, "main") : in_scope && !sql_.is(source - 1, ".");
    if (visible && (definition == size_ || at < source)) definition = at;
  }
  if (definition == size_) {
    std::vector<Operand> arguments;
    for (const std::size_t each :
         sql_.is(source + 1, "(") ? items(source + 2) : std::vector<std::size_t>())
      arguments.push_back(item(each));
    return find_(table, arguments, name);
  }
  const bool lists_names = sql_.is(definition + 1, "(");
  std::size_t query = lists_names ? sql_.after[definition + 1] : definition + 1;
  while (sql_.is_any(query, {"as", "not", "materialized", "("})) ++query;
  std::optional<Operand> found = lists_names ? std::nullopt : in_query(query, source, name);
  const std::vector<std::size_t> names =
      lists_names ? items(definition + 2) : std::vector<std::size_t>();
  for (std::size_t i = 0; i < names.size() && !found; ++i) {
    if (names[i] < size_ && sql_.words[names[i]].text == name)
      found = result_before(source, query, {i, ""});
  }
  if (found && definition < sql_.statement) found->namesake.reset();  // a view has chosen
  return found;
}

std::optional<Operand> Operands::in_query(std::size_t query, std::size_t user,
                                          const std::string& name) {
  const std::vector<std::size_t>& selects = selects_of(query);
  if (selects.empty()) return std::nullopt;
  const std::vector<Item>& list = results_of(selects[0]);
  for (std::size_t i = 0; i < list.size(); ++i) {
    if (list[i].name == name ||
        (list[i].name == "*" && in_sources(selects[0], list[i].table, name)))
      return result_before(user, query, {i, name});
  }
  return std::nullopt;
}

Operand Operands::result(std::size_t query, std::size_t place, const std::string& name) {
  return result_before(size_, query, {place, name});
}

// A recursive table is described by the parts before the one in which `user` names it.
Operand Operands::result_before(std::size_t user, std::size_t query, const Place& place) {
  Operand any{Holds::null};
  for (const std::size_t select : selects_of(query)) {
    if (user < size_ && select == select_of_[user]) break;
    const std::vector<Item>& list = results_of(select);
    const auto& [index, name] = place;
    std::optional<Operand> found;
    if (index < list.size() && !list[index].after_star) found = item(list[index].at);
    for (auto each = list.begin(); each != list.end() && !found && !name.empty(); ++each) {
      if (each->name == "*") found = in_sources(select, each->table, name);
      if (each->name == name) found = item(each->at);
    }
    // A `*` may stand for any column.
    if (!found && list.back().after_star) found = Operand{.words = {kAnySource}};
    any = Operand::either(any, found.value_or(Operand()));
  }
  return any;
}

}  // namespace dunlin::query
