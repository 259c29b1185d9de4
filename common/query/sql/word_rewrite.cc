#include "common/query/sql/word_rewrite.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/series/datum.h"

namespace dunlin::query {

namespace {

class WordRewrite {
 public:
  WordRewrite(const SqlOutline& outline, Operands& operands,
              const std::vector<std::string>& columns)
      : sql_(outline), operands_(operands), columns_(columns) {}

  Result<RewrittenWords> run() {
    show_results();
    std::vector<std::size_t> sorts;
    for (std::size_t at = 0; at < sql_.words.size(); ++at) {
      visit_term(at);
      if (sql_.is(at, "select")) visit_select(at);
      if (sql_.is(at, "order") && !operands_.selects_of(query_of(at)).empty()) sorts.push_back(at);
    }
    for (const std::string& source : filtered_) shown_.erase(source);
    for (const Taken& each : taken_) {
      if (!is_shown(each.sources)) continue;
      // A comparison converts a text such as '5' only beside a column or a cast.
      const std::string call = std::string(kSkipWord) + "(";
      wraps_.push_back({each.first, each.last, each.casts ? "CAST(" + call : call,
                        each.casts ? ") AS NUMERIC)" : ")"});
    }
    // A sort key may repeat a subquery, which must have its own keys by then.
    std::ranges::stable_sort(sorts, std::greater(),
                             [this](std::size_t at) { return sql_.words[at].depth; });
    for (const std::size_t at : sorts) DUNLIN_TRY(visit_sort(at));
    for (std::size_t at = 0; at < sql_.words.size() && !wraps_.empty(); ++at) {
      if (sql_.is(at, "select") && sql_.words[at].depth > 0) keep_names(at);
    }
    return RewrittenWords{with_wraps(sql_, wraps_), std::move(shown_), sorts_first_};
  }

 private:
  // What a statement does with the values of a term.
  enum class Use : std::uint8_t {
    passes,    // it is a result or a sort key, whose reader decides
    words,     // it needs the words
    numbers,   // it computes with the numbers
    compares,  // it compares them with a number
  };
  // A term of which the statement takes only the numbers.
  struct Taken {
    std::size_t first, last;
    WordSources sources;
    bool casts;
  };

  void show(const Operand& of) { shown_.insert(of.words.begin(), of.words.end()); }
  bool is_shown(const WordSources& sources) const {
    if (sources.empty() || shown_.empty()) return false;
    return sources.contains(kAnySource) || shown_.contains(kAnySource) ||
           std::ranges::any_of(sources, [this](const auto& each) { return shown_.contains(each); });
  }
  // Returns the first word of the innermost query or window around a word.
  std::size_t query_of(std::size_t at) const {
    const std::optional<std::size_t> open = sql_.enclosing(at);
    return open ? *open + 1 : sql_.statement;
  }
  // Returns the name of a result of the statement, or "" if several have it.
  std::string unique_name(std::size_t place) const {
    const auto is_same = [&](const std::string& each) {
      return sqlite3_stricmp(each.c_str(), columns_[place].c_str()) == 0;
    };
    return std::ranges::count_if(columns_, is_same) == 1 ? lower(columns_[place]) : "";
  }

  void show_results() {
    for (std::size_t i = 0; i < columns_.size(); ++i)
      show(operands_.result(sql_.statement, i, unique_name(i)));
  }

  // A subquery that tells its rows apart needs the words, even if its reader only counts the rows.
  void visit_select(std::size_t select) {
    const std::vector<std::size_t>& parts = operands_.selects_of(query_of(select));
    const auto is_set = [this](std::size_t at) {
      return sql_.is_any(at - 1, {"union", "except", "intersect"});
    };
    if (sql_.words[select].depth == 0 ||
        (!sql_.is(select + 1, "distinct") && std::ranges::none_of(parts, is_set)))
      return;
    for (const Operands::Item& each : operands_.results_of(select)) {
      if (each.name == "*") shown_.emplace(kAnySource);
      if (each.name != "*") show(operands_.item(each.at));
    }
  }

  void visit_term(std::size_t at) {
    if (sql_.is(at, "group")) {
      for (const std::size_t each : operands_.items(at + 2)) {
        if (const auto place = place_in(each)) show(result_at(query_of(at), *place));
      }
    }
    std::size_t last = operands_.column_end(at);
    if (sql_.is(at, "value_at") && sql_.is(at + 1, "(")) last = sql_.after[at + 1];
    if (sql_.is(at, "(") && sql_.is_any(at + 1, {"select", "with", "values"})) {
      if (sql_.is(at - 1, "in")) show(operands_.result(at + 1, 0));
      const std::vector<std::size_t>& selects = operands_.selects_of(at + 1);
      const bool is_scalar = !selects.empty() && operands_.results_of(selects[0]).size() == 1;
      if (is_scalar && operands_.begins_term(at) && !sql_.derived_tables.contains(at))
        last = sql_.after[at];
    }
    if (last == at) return;
    const Operand term = operands_.between(at, operands_.term_end(at));
    if (term.words.empty()) return;
    const Use use = use_of(at, operands_.term_end(at));
    if (use == Use::words) show(term);
    if (use == Use::words || use == Use::passes) return;
    const bool casts = use == Use::compares && term.holds == Operand::Holds::number_field;
    taken_.push_back({at, last, term.words, casts});
    if (use == Use::compares && term.words.size() == 1 && !term.words.contains(kValueAtSource) &&
        filters_all_rows(at, last))
      filtered_.insert(*term.words.begin());
  }

  // Returns whether a compared column is a condition that every row of the only table must meet.
  // Then no word can show, and the usual `SELECT * FROM air WHERE t > 30` needs no skip_word().
  bool filters_all_rows(std::size_t first, std::size_t last) const {
    if (sql_.tables.size() != 1 || !sql_.derived_tables.empty() || sql_.words[first].depth > 0 ||
        !sql_.is_any(first - 1, {"where", "and"}) || !sql_.is_any(last, {"<", ">", "=", "between"}))
      return false;
    bool in_where = false;
    for (std::size_t at = 0; at < sql_.words.size(); at = sql_.after[at]) {
      if (sql_.is_any(at, {"where", "group", "order"})) in_where = sql_.is(at, "where");
      if (in_where ? sql_.is_any(at, {"or", "case"}) : at == first) return false;
    }
    return true;
  }

  // SQLite names a result after its text, and the reader of a subquery may use that name.
  void keep_names(std::size_t select) {
    for (const Operands::Item& each : operands_.results_of(select)) {
      const std::size_t last = operands_.end(each.at);
      const auto is_inside = [&](const Wrap& wrap) {
        return wrap.first >= each.at && wrap.last <= last;
      };
      if (!each.name.empty() || operands_.goes_on(each.at) ||
          std::ranges::none_of(wraps_, is_inside))
        continue;
      wraps_.push_back(
          {each.at, last, "", " AS " + double_quoted(text_with_wraps(sql_, {}, each.at, last))});
    }
  }

  // ---- uses ----

  Use use_of(std::size_t first, std::size_t last) {
    const std::size_t before = first - 1;
    const auto joins_texts = [this](std::size_t at) {
      return (sql_.is(at, "|") && sql_.is(at + 1, "|")) ||
             (sql_.is(at, "-") && sql_.is(at + 1, ">"));
    };
    if (joins_texts(before - 1) || joins_texts(last)) return Use::words;
    const std::initializer_list<std::string_view> signs{"+", "-", "*", "/", "%", "&", "|", "~"};
    if (sql_.is_any(before, signs) || sql_.is_any(last, signs)) return Use::numbers;
    if (const std::optional<Use> use = use_as_right_side(first)) return *use;
    if (const std::optional<Use> use = use_as_left_side(last)) return *use;
    if (sql_.is_any(before, {"case", "when"})) return Use::words;
    if (sql_.is_any(before, {"then", "else"}) && sql_.is_any(last, {"when", "else", "end"})) {
      for (std::size_t at = first; at-- > 0;) {
        if (sql_.is(at, "case") && operands_.term_end(at) > last)
          return use_of(at, operands_.term_end(at));
      }
    }
    if (!sql_.is_any(before, {"select", "distinct", "all", "by", ",", "("}) ||
        sql_.is_any(last, {"and", "or"}))
      return Use::numbers;
    return use_in_list(first, last);
  }

  // Words equal texts and other words. They are less or greater only than texts.
  Use use_beside(std::size_t other, bool orders) {
    const Operand value = operands_.operand(other);
    if (!orders) return value.is_number() && value.words.empty() ? Use::compares : Use::words;
    const bool is_text = value.text() != nullptr && !number_in_text(*value.text());
    return is_text ? Use::words : Use::compares;
  }

  std::optional<Use> use_as_left_side(std::size_t last) {
    std::size_t at = sql_.is(last, "not") ? last + 1 : last;
    if (sql_.is_any(at, {"like", "glob", "regexp", "isnull", "notnull", "null"})) return Use::words;
    if (sql_.is(at, "between")) return use_beside(at + 1, true);
    if (sql_.is(at, "in")) {
      if (!sql_.is(at + 1, "(") || sql_.is_any(at + 2, {"select", "with", "values"}))
        return Use::words;
      const auto is_number = [this](std::size_t each) {
        return use_beside(each, false) == Use::compares;
      };
      return std::ranges::all_of(operands_.items(at + 2), is_number) ? Use::compares : Use::words;
    }
    if (!sql_.is_any(at, {"<", ">", "=", "!", "is"})) return std::nullopt;
    const bool orders = sql_.is_any(at, {"<", ">"}) && !(sql_.is(at, "<") && sql_.is(at + 1, ">"));
    while (sql_.is_any(at, {"<", ">", "=", "!", "is", "not", "distinct", "from"})) ++at;
    return use_beside(at, orders);
  }

  std::optional<Use> use_as_right_side(std::size_t first) {
    if (sql_.is_any(first - 1, {"like", "glob", "regexp"})) return Use::words;
    std::size_t at = first;
    while (sql_.is_any(at - 1, {"<", ">", "=", "!", "is", "not", "distinct", "from"})) --at;
    if (!sql_.is_any(at, {"<", ">", "=", "!", "is"})) return std::nullopt;
    const bool orders = sql_.is_any(at, {"<", ">"}) && !(sql_.is(at, "<") && sql_.is(at + 1, ">"));
    std::size_t left = 0;
    while (left < at && operands_.end(left) != at) ++left;
    return use_beside(left, orders);
  }

  // Handles a term that is a whole item of a list or a whole argument.
  Use use_in_list(std::size_t first, std::size_t last) {
    const std::size_t begin = query_of(first);
    std::size_t clause = sql_.words.size();
    for (std::size_t at = begin; at < first; at = sql_.after[at]) {
      if (sql_.is_any(at, {"select", "group", "partition", "order", "limit"})) clause = at;
    }
    if (sql_.is_any(clause, {"group", "partition"})) return Use::words;
    // The order of a window has no room for a second key, because RANGE takes only one.
    if (sql_.is(clause, "order") && operands_.selects_of(begin).empty()) return Use::numbers;
    if (clause < first || begin == sql_.statement) return Use::passes;

    const std::size_t open = begin - 1, call = open - 1;
    if (sql_.is_any(call, {"in", "using"})) return Use::words;
    if (sql_.is(call, "values")) return Use::passes;
    if (!sql_.is_name(call)) return use_of(open, std::max(operands_.term_end(open), last));
    if (sql_.is(call, "cast")) return sql_.is(last + 1, "text") ? Use::words : Use::numbers;
    const bool is_first = first == begin;
    if (sql_.is_any(call, {"coalesce", "ifnull"}) ||
        (is_first ? sql_.is_any(call,
                                {"nullif", "lag", "lead", "first_value", "last_value", "nth_value"})
                  : sql_.is_any(call, {"iif", "if"})))
      return use_of(call, operands_.term_end(call));
    const bool takes_texts =
        sql_.words[call].text.starts_with("json") ||
        sql_.is_any(call, {"concat", "concat_ws", "glob",    "group_concat", "hex",
                           "instr",  "length",    "like",    "lower",        "ltrim",
                           "quote",  "regexp",    "replace", "rtrim",        "string_agg",
                           "substr", "substring", "trim",    "typeof",       "upper"});
    if (takes_texts) return Use::words;
    return sql_.is_any(call, {"printf", "format"}) && prints_texts(begin) ? Use::words
                                                                          : Use::numbers;
  }

  // Returns whether the format of printf() has only %s. Its other parts would print a word as 0.
  bool prints_texts(std::size_t at) {
    const Operand format = operands_.item(at);
    if (format.text() == nullptr) return false;
    const std::string& text = *format.text();
    for (std::size_t i = text.find('%'); i != text.npos; i = text.find('%', i + 2)) {
      if (i + 1 == text.size() || (text[i + 1] != 's' && text[i + 1] != '%')) return false;
    }
    return true;
  }

  // ---- ORDER BY ----

  // Returns the index of the result that a term such as the 2 of ORDER BY 2 stands for.
  std::optional<std::size_t> place_in(std::size_t at) const {
    if (at >= sql_.words.size() || sql_.words[at].quoted) return std::nullopt;
    const std::optional<std::size_t> number = number_from<std::size_t>(sql_.words[at].text);
    if (!number || *number == 0 || operands_.end(at) != at + 1 || operands_.goes_on(at))
      return std::nullopt;
    return *number - 1;
  }
  // Returns "" if the result has no name, or if a `*` of a subquery hides it.
  // NOLINTNEXTLINE(bugprone-easily-swappable-parameters): the order is that of Operands::result()
  std::string name_at(std::size_t query, std::size_t place) {
    if (query == sql_.statement) return place < columns_.size() ? unique_name(place) : "";
    const std::vector<Operands::Item>& list = operands_.results_of(operands_.selects_of(query)[0]);
    return place < list.size() && !list[place].after_star ? list[place].name : "";
  }
  Operand result_at(std::size_t query, std::size_t place) {
    if (operands_.selects_of(query).empty()) return {};
    return operands_.result(query, place, name_at(query, place));
  }

  // Returns the text of an operand for a second place. Its parameters keep their numbers.
  std::string repeated(std::size_t first) {
    std::vector<Wrap> wraps;
    for (std::size_t at = first; at < operands_.end(first); ++at) {
      if (const std::optional<std::size_t> number = operands_.implied_number(at))
        wraps.push_back({at, at + 1, "", std::to_string(*number)});
    }
    wraps.insert(wraps.end(), wraps_.begin(), wraps_.end());
    return text_with_wraps(sql_, std::move(wraps), first, operands_.end(first));
  }

  // Returns an expression with the values of a sort key, or "" if it shows no words.
  std::string sorted_words(std::size_t query, std::size_t at) {
    const std::vector<std::size_t>& selects = operands_.selects_of(query);
    const std::vector<Operands::Item>& list = operands_.results_of(selects[0]);
    const std::optional<std::size_t> place = place_in(at);
    const Operands::Item* result = operands_.sorted_result(selects[0], at);
    if (place && *place < list.size() && !list[*place].after_star) result = &list[*place];
    const bool is_name = sql_.is_name(at) && operands_.end(at) == at + 1 && !operands_.goes_on(at);
    if (selects.size() == 1 && (result != nullptr || (!place && !is_name))) {
      const std::size_t first = result != nullptr ? result->at : at;
      return is_shown(operands_.item(first).words) ? repeated(first) : "";
    }
    if (result != nullptr && result->name.empty()) return "";
    const std::string name = place ? name_at(query, *place) : sql_.words[at].text;
    const std::size_t index =
        result != nullptr ? static_cast<std::size_t>(result - list.data()) : list.size();
    // Only a lone SELECT can sort by a column that is not among its results.
    const Operand key =
        selects.size() == 1 && !place ? operands_.item(at) : operands_.result(query, index, name);
    // A name that Operands cannot find is the text of an expression, which a rewrite may change.
    if (name.empty() || !is_shown(key.words) || (place && key.words.contains(kAnySource)))
      return "";
    const std::string table = selects.size() == 1 ? operands_.starred_table(selects[0], name) : "";
    return (table.empty() ? "" : double_quoted(table) + ".") + double_quoted(name);
  }

  // Returns whether a compound query can become a subquery of its ORDER BY, which may then have
  // expressions. In a recursive table, that clause orders the search.
  bool can_nest(std::size_t query, std::size_t order) {
    const std::size_t select = operands_.selects_of(query)[0];
    std::size_t table = query - 2;
    while (sql_.is_any(table, {"as", "not", "materialized"})) --table;
    if (sql_.is(table, ")")) table = sql_.enclosing(table).value_or(0) - 1;
    const auto is_recursive = [&](std::size_t each) {
      return each > query && each < order && table < query &&
             sql_.words[each].text == sql_.words[table].text;
    };
    const bool has_star = operands_.results_of(select).back().after_star;
    const auto names_result = [&](std::size_t at) {
      return place_in(at) || operands_.sorted_result(select, at) != nullptr ||
             (has_star && operands_.end(at) == at + 1);
    };
    return sql_.is(select, "select") &&
           (!sql_.is_any(query - 2, {"as", "materialized"}) ||
            std::ranges::none_of(sql_.tables, is_recursive)) &&
           std::ranges::all_of(operands_.items(order + 2), names_result);
  }

  // Turns `ORDER BY x DESC` into `ORDER BY skip_word(x) DESC, x DESC`. So words sort beside NULL.
  Result<void> visit_sort(std::size_t order) {
    constexpr std::size_t kRepeatedBytesMax = 64 << 10;
    const std::size_t query = query_of(order), known = wraps_.size();
    const bool is_compound = operands_.selects_of(query).size() > 1;
    if (shown_.empty() || (is_compound && !can_nest(query, order))) return {};
    for (const std::size_t at : operands_.items(order + 2)) {
      std::string key = sorted_words(query, at);
      if (key.empty()) continue;
      // No index has the order of a field. The parts of a compound query may be merged lazily.
      if (query == sql_.statement && at == order + 2 && !is_compound) sorts_first_ = true;
      repeated_bytes_ += key.size();
      if (repeated_bytes_ > kRepeatedBytesMax)
        return {Errc::invalid_argument, "the terms of ORDER BY are too long"};
      key.insert(0, std::string(kSkipWord) + "(");
      key += ")";
      std::size_t last = operands_.end(at);
      while (sql_.is_any(last, {"asc", "desc", "nulls", "first", "last"}))
        key += " " + sql_.words[last++].text;
      wraps_.push_back({at, last, key + ", ", ""});
    }
    if (is_compound && wraps_.size() > known)
      wraps_.push_back({operands_.selects_of(query)[0], order, "SELECT * FROM (", ")"});
    return {};
  }

  const SqlOutline& sql_;
  Operands& operands_;
  const std::vector<std::string>& columns_;
  WordSources shown_, filtered_;
  std::vector<Taken> taken_;
  std::vector<Wrap> wraps_;
  std::size_t repeated_bytes_ = 0;
  bool sorts_first_ = false;
};

}  // namespace

Result<RewrittenWords> rewrite_words(const SqlOutline& outline, Operands& operands,
                                     const std::vector<std::string>& columns) {
  if (!outline.is_any(outline.statement, {"select", "with", "values"})) return RewrittenWords();
  return WordRewrite(outline, operands, columns).run();
}

}  // namespace dunlin::query
