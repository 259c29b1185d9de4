#include "gateway/corrections/condition_split.h"

#include <algorithm>
#include <cmath>
#include <set>
#include <vector>

#include "common/series/corrections/correction_sql.h"

namespace dunlin::corrections {

namespace {

class ConditionSplitter {
 public:
  ConditionSplitter(Reader& reader, const KnownNames& names, Correction& out)
      : reader_(reader), names_(names), out_(out) {}

  // Moves a part of the condition into the members that the index can use, if it fits there.
  bool takes(const std::string& sql) {
    const Words words = storage::words_of(sql);
    const TableColumn* const column = sql[0] == '\'' ? nullptr : names_.find(words[0].text);
    if (column == nullptr || words.size() < 3) return false;
    std::string sign;
    std::size_t rest = 1;
    while (is(words, rest, "<") || is(words, rest, ">") || is(words, rest, "="))
      sign += words[rest++].text;
    if (!sign.empty() && !std::set<std::string>{"<", "<=", ">", ">=", "=", "=="}.contains(sign))
      return false;
    if (column->kind == Correction::Column::Kind::time) return takes_time(sql, words, sign, rest);
    const bool is_tag =
        column->kind == Correction::Column::Kind::tag && !column->mixed && column->one_name;
    const bool is_device = column->kind == Correction::Column::Kind::device && out_.nodes.empty();
    // The column `node` changes when a board is replaced, so the record must name the authors.
    const bool is_node = column->kind == Correction::Column::Kind::node && out_.nodes.empty();
    if (!is_tag && !is_device && !is_node) return false;
    std::optional<std::vector<std::string>> texts = allowed_texts(sql, words, sign, rest);
    if (texts && is_node)
      std::erase_if(*texts, [this](const std::string& id) { return !names_.is_present_node(id); });
    if (texts && is_tag) out_.tags.push_back({column->declared, *texts});
    if (texts && !is_tag) out_.nodes = names_.authors_of(*texts);
    return texts && (is_tag || !out_.nodes.empty());
  }

 private:
  // Narrows the time range by `time SIGN value`. Returns false unless the value is a number.
  bool narrow_time(const std::string& sign, const std::optional<Value>& value) {
    constexpr double kFar = 9e18;
    const auto* const integer = value ? std::get_if<std::int64_t>(&*value) : nullptr;
    const auto* const real = value ? std::get_if<double>(&*value) : nullptr;
    if (!integer && !real) return false;
    if (!(std::fabs(integer ? static_cast<double>(*integer) : *real) < kFar)) return false;
    const UtcMicros below = integer ? *integer : static_cast<UtcMicros>(std::floor(*real));
    const UtcMicros above = integer ? *integer : static_cast<UtcMicros>(std::ceil(*real));
    if (sign[0] != '<') out_.time_min = std::max(out_.time_min, sign == ">" ? below + 1 : above);
    if (sign[0] != '>') out_.time_max = std::min(out_.time_max, sign == "<" ? above - 1 : below);
    return true;
  }

  bool takes_time(const std::string& sql, const Words& words, const std::string& sign,
                  std::size_t rest) {
    if (!sign.empty())
      return narrow_time(sign, constant_value(reader_, sql, words, rest, words.size()));
    std::size_t second = 2;
    while (second < words.size() && !(is(words, second, "and") && words[second].depth == 0))
      ++second;
    // If only the first half works, it does no harm beside the whole condition.
    return is(words, 1, "between") && second < words.size() &&
           narrow_time(">=", constant_value(reader_, sql, words, 2, second)) &&
           narrow_time("<=", constant_value(reader_, sql, words, second + 1, words.size()));
  }

  // Returns the texts that `column = ...`, `column IN (...)` or `column IS NULL` allows.
  std::optional<std::vector<std::string>> allowed_texts(const std::string& sql, const Words& words,
                                                        const std::string& sign, std::size_t rest) {
    if (words.size() == 3 && is(words, 1, "is") && is(words, 2, "null"))
      return std::vector<std::string>{""};
    const auto outside = [](const storage::Word& word) { return word.depth == 0; };
    const bool listed = is(words, 1, "in") && is(words, 2, "(") && words.size() > 4 &&
                        std::ranges::count_if(words, outside) == 4 && outside(words.back());
    std::vector<Value> values;
    if (listed && is(words, 3, "select")) {
      const Result<Table> found =
          reader_.query("WITH list(x) AS (" + text_between(sql, words, 3, words.size() - 1) +
                        ") SELECT DISTINCT CAST(x AS TEXT) FROM list");
      if (!found.ok() || found->truncated) return std::nullopt;
      for (const std::vector<Value>& row : found->rows) values.push_back(row[0]);
    } else if (listed || sign == "=" || sign == "==") {
      for (const auto& [first, end] : listed ? items_of(words, 3, words.size() - 1)
                                             : std::vector{std::pair(rest, words.size())}) {
        const std::optional<Value> value = constant_value(reader_, sql, words, first, end, "TEXT");
        if (!value) return std::nullopt;
        values.push_back(*value);
      }
    } else {
      return std::nullopt;
    }
    std::vector<std::string> texts;
    for (const Value& value : values) {
      const auto* const text = std::get_if<std::string>(&value);
      if (text != nullptr && !text->empty()) texts.push_back(*text);
    }
    return texts;
  }

  Reader& reader_;
  const KnownNames& names_;
  Correction& out_;
};

}  // namespace

std::optional<Value> constant_value(Reader& reader, const std::string& sql, const Words& words,
                                    std::size_t first, std::size_t end, const char* type) {
  // These operators bind less tightly than the comparison before the expression.
  static const std::set<std::string_view> kWeakOperators = {
      "<",    ">",  "=",      "!",     "is",      "in",     "not",     "like",   "and",
      "glob", "or", "regexp", "match", "between", "isnull", "notnull", "collate"};
  for (std::size_t i = first; i < end; ++i) {
    if (words[i].depth == words[first].depth && !words[i].quoted &&
        kWeakOperators.contains(words[i].text))
      return std::nullopt;
  }
  const std::string value = "(" + text_between(sql, words, first, end) + ")";
  const Result<Table> found =
      reader.query("SELECT " + (type == nullptr ? value : "CAST(" + value + " AS " + type + ")"));
  if (!found.ok() || found->rows.size() != 1) return std::nullopt;
  return found->rows[0][0];
}

Result<void> split_condition(Reader& reader, const KnownNames& names, Correction& correction) {
  DUNLIN_TRY(names.rewrite_expression(correction.condition));
  for (const storage::Word& word : storage::words_of(correction.condition)) {
    if (word.depth < 0) return refusal("the condition closes a parenthesis that is not open");
  }
  const std::vector<std::string> all = conjuncts_of(correction.condition);
  if (all.empty() && !correction.condition.empty()) return refusal("the condition is empty");
  ConditionSplitter splitter(reader, names, correction);
  std::vector<std::string> left;
  for (const std::string& conjunct : all) {
    if (!splitter.takes(conjunct)) left.push_back(conjunct);
  }
  correction.condition.clear();
  for (const std::string& each : left)
    correction.condition +=
        left.size() == 1 ? each : (correction.condition.empty() ? "(" : " AND (") + each + ")";
  return {};
}

}  // namespace dunlin::corrections
