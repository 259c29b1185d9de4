#include <algorithm>
#include <cmath>
#include <utility>

#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/base/text/utf8.h"
#include "common/expression/expression.h"
#include "common/expression/lexer.h"
#include "common/expression/spelling.h"

namespace dunlin::expression {

namespace {

using Kind = Node::Kind;

// A filter has only the limit of the depth, because it is neither replicated nor shown in alerts.
constexpr std::size_t kSourceBytesMax = 512, kFieldsMax = 16, kDepthMax = 16;
constexpr std::size_t kExcerptBytesMax = 60;

constexpr std::pair<std::string_view, Sign> kSignSpellings[] = {
    {"<", Sign::less},   {"<=", Sign::less_or_equal},    {">", Sign::greater}, {"=", Sign::equal},
    {"==", Sign::equal}, {">=", Sign::greater_or_equal}, {"!=", Sign::unequal}};
constexpr std::pair<std::string_view, Kind> kFunctions[] = {
    {"abs", Kind::abs},       {"min", Kind::min},           {"max", Kind::max},
    {"ifnull", Kind::ifnull}, {"increase", Kind::increase}, {"dew_point", Kind::dew_point},
    {"sum", Kind::sum}};

constexpr char kSelectorAdvice[] =
    "select series by tag like \"freezer.temperature{unit=left, shop!='Main Street'} > -15\"";
constexpr char kSignAdvice[] = "compare with <, <=, >, >=, == or !=";
constexpr char kDurationAdvice[] = "write the duration like 30s, 10m, 2h or 1d";
constexpr char kWholeComparisons[] = "each side of \"and\" and \"or\" is a whole comparison";

bool is_control(unsigned char c) {
  return c < ' ' || c == 0x7f;
}

// A recursive descent. Each function that returns an index has added that node as the last one.
class Parser {
 public:
  Parser(std::string_view source, Place place, const Exists& exists)
      : lexer_(source, place), place_(place), exists_(exists) {}

  Result<Tree> parse() {
    if (place_ == Place::formula && lexer_.take_keyword("every")) {
      DUNLIN_ASSIGN(tree_.every, duration());
    }
    DUNLIN_ASSIGN(tree_.root, joined(Kind::any));
    if (!tree_.nodes.back().is_truth) {
      if (!tree_.every.empty()) return expected("a comparison");
      if (lexer_.take_keyword("in")) tree_.zone = lexer_.take_before(" ");
    } else if (place_ != Place::filter) {
      DUNLIN_TRY(clauses());
    }
    if (!lexer_.rest().empty()) return bad_ending();
    return std::move(tree_);
  }

  std::string respelt() const { return lexer_.respelt(); }

 private:
  // The left side of a comparison names a field, and the right side may be a word or a text.
  enum class Side : std::uint8_t { left, right };

  std::string noun() const { return place_ == Place::formula ? "formula" : "condition"; }

  std::string excerpt_of_rest() const {
    std::string text = fitted_utf8(lexer_.rest(), kExcerptBytesMax);
    std::ranges::replace_if(text, is_control, ' ');
    return '"' + text + (lexer_.rest().size() > kExcerptBytesMax ? "...\"" : "\"");
  }

  Error expected(const std::string& what) const {
    if (const auto advice = misspelt_number(lexer_.rest_with_digits())) return *advice;
    return refusal("the " + noun() + " needs " + what +
                   (lexer_.rest().empty() ? " at its end" : " before " + excerpt_of_rest()));
  }

  Error example() const {
    return refusal(place_ == Place::filter
                       ? "write a condition like \"type != TPMS and rssi > -100\""
                       : "write a condition like \"freezer.temperature > -15 for 10m\" or "
                         "\"freezer missing for 10m\"");
  }

  // Explains why the rest cannot follow a whole expression.
  Error bad_ending() const {
    if (place_ == Place::formula) return expected("an operator or the end");
    if (place_ == Place::filter)
      return refusal("cannot understand " + excerpt_of_rest() +
                     "; join comparisons with `and` or `or`, and put a text with blanks in quotes");
    if (in_until_)
      return refusal(
          "\"until\" comes last, as in \"freezer.temperature > -15 for 10m until < -17\"");
    if (lexer_.position() != after_hold_)
      return refusal("cannot understand " + excerpt_of_rest() +
                     "; a comparison may only go on with \"and\", \"or\", \"for 10m\", "
                     "\"until\" or \"between 22:00 and 06:00\"; " +
                     kSelectorAdvice);
    const std::string rest = " " + std::string(lexer_.rest());
    if (rest.contains(" by "))
      return refusal("leave out \"by\"; a rule always watches each series on its own");
    if (rest.contains(" and ") || rest.contains(" or "))
      return refusal("the duration follows the last comparison, and holds for all of them");
    return refusal(rest.contains('=') ? kSelectorAdvice : kDurationAdvice);
  }

  // Explains why no sign follows the left side, in a place where only comparisons stand.
  Error lacking_sign(const Node& left) {
    if (lexer_.take_keyword("and") || lexer_.take_keyword("or"))
      return refusal(std::string(kWholeComparisons) + "; put a name with these words in quotes");
    if (lexer_.rest().empty()) return example();
    return refusal(left.selector.empty() ? kSignAdvice : kSelectorAdvice);
  }

  // Adds a node that ends with the last token.
  std::size_t add(Node node, std::size_t begin) {
    node.begin = begin;
    node.end = std::max(begin, lexer_.token_end());
    tree_.nodes.push_back(std::move(node));
    return tree_.nodes.size() - 1;
  }

  Result<std::size_t> as_value(const Result<std::size_t>& node) const {
    if (node.ok() && tree_.nodes[*node].is_truth)
      return refusal("a comparison is no number; join two with \"and\"");
    return node;
  }

  // The hours may stand before, between or after the other clauses.
  Result<void> clauses() {
    DUNLIN_TRY(hours());
    if (lexer_.take_keyword("for")) {
      DUNLIN_ASSIGN(tree_.hold, duration());
      after_hold_ = lexer_.position();
    }
    DUNLIN_TRY(hours());
    if (lexer_.take_keyword("until")) {
      in_until_ = true;
      DUNLIN_TRY(joined(Kind::any));
      DUNLIN_TRY(hours());
    }
    const Result<Duration> hold = parse_duration(tree_.hold);
    if (tree_.hours && hold.ok() && !tree_.hours->has_room_for(*hold))
      return refusal("the duration must be shorter than the hours of the rule");
    return {};
  }

  Result<void> hours() {
    if (tree_.hours) return {};
    DUNLIN_ASSIGN(tree_.hours, lexer_.take_hours());
    return {};
  }

  Result<std::string> duration() {
    std::string text = lexer_.take_duration();
    if (text.empty()) return misspelt_number(lexer_.rest()).value_or(refusal(kDurationAdvice));
    return text;
  }

  Result<std::size_t> joined(Kind kind) {
    const bool any = kind == Kind::any;
    const auto next = [&] { return any ? joined(Kind::all) : comparison(); };
    const std::size_t begin = lexer_.position();
    DUNLIN_ASSIGN(std::size_t left, next());
    while (lexer_.take_keyword(any ? "or" : "and") || lexer_.take_keyword(any ? "OR" : "AND")) {
      DUNLIN_ASSIGN(const std::size_t right, next());
      if (!tree_.nodes[left].is_truth || !tree_.nodes[right].is_truth)
        return refusal(kWholeComparisons);
      left = add({.kind = kind, .left = left, .right = right, .is_truth = true}, begin);
    }
    return left;
  }

  Result<std::size_t> comparison() {
    const std::size_t begin = lexer_.position();
    DUNLIN_ASSIGN(const std::size_t left, sum(Side::left));
    if (tree_.nodes[left].is_truth) return left;
    Node made{.kind = Kind::compare, .left = left, .right = left, .is_truth = true};
    if (lexer_.take_keyword("missing")) {
      made.kind = Kind::missing;
    } else if (lexer_.take_keyword("unchanged")) {
      made.kind = Kind::unchanged;
      if (!lexer_.take_keyword("for")) return expected("\"unchanged for 1d\"");
      DUNLIN_ASSIGN(made.text, duration());
    } else {
      made.text = lexer_.take_sign();
      if (made.text.empty() && place_ == Place::formula) return left;
      if (made.text.empty()) return lacking_sign(tree_.nodes[left]);
      const auto* const known = std::ranges::find_if(
          kSignSpellings, [&made](const auto& each) { return each.first == made.text; });
      if (known == std::end(kSignSpellings)) return refusal(kSignAdvice);
      made.sign = known->second;
      // After == or !=, a filter has other advice for a list such as 1,2.
      const auto advice = misspelt_number(lexer_.rest());
      if (advice && place_ == Place::filter && made.sign < Sign::equal) return *advice;
      DUNLIN_ASSIGN(made.right, as_value(sum(Side::right)));
    }
    return add(std::move(made), begin);
  }

  Result<std::size_t> sum(Side side) { return arithmetic(side, true); }

  // Reads a sum or a product.
  Result<std::size_t> arithmetic(Side side, bool is_sum) {
    const auto next = [&] { return is_sum ? arithmetic(side, false) : factor(side); };
    const std::size_t begin = lexer_.position();
    DUNLIN_ASSIGN(std::size_t left, next());
    while (true) {
      Kind kind = is_sum ? Kind::add : Kind::multiply;
      if (!lexer_.take(is_sum ? "+" : "*")) {
        if (!lexer_.take(is_sum ? "-" : "/")) return left;
        kind = is_sum ? Kind::subtract : Kind::divide;
      }
      DUNLIN_TRY(as_value(left));
      DUNLIN_ASSIGN(const std::size_t right, as_value(next()));
      left = add({.kind = kind, .left = left, .right = right}, begin);
    }
  }

  Result<std::size_t> factor(Side side) {
    if (depth_ > kDepthMax) return refusal("the " + noun() + " has too many parentheses");
    tree_.depth = std::max(tree_.depth, depth_);
    const std::size_t begin = lexer_.position();
    ++depth_;
    DUNLIN_ASSIGN(Node node, unnested_factor(side));
    --depth_;
    return add(std::move(node), begin);
  }

  Result<Node> unnested_factor(Side side) {
    if (side == Side::right && lexer_.take("limit(")) return limit();
    if (side == Side::right && place_ != Place::formula) return value();
    if (lexer_.take("(")) {
      DUNLIN_ASSIGN(const std::size_t inner, joined(Kind::any));
      if (!lexer_.take(")")) return expected("a closing parenthesis");
      const bool is_truth = tree_.nodes[inner].is_truth;
      return Node{.kind = Kind::group, .left = inner, .right = inner, .is_truth = is_truth};
    }
    // Elsewhere than in a formula, a name may begin like any of the following.
    if (place_ != Place::formula) return field();
    if (lexer_.take("-")) {
      DUNLIN_ASSIGN(const std::size_t inner, as_value(factor(side)));
      return Node{.kind = Kind::negate, .left = inner, .right = inner};
    }
    if (const std::string_view name = lexer_.take_function(); !name.empty()) return call(name);
    if (const std::optional<double> number = lexer_.take_number())
      return Node{.kind = Kind::number, .number = *number};
    return field();
  }

  Result<Node> call(std::string_view name) {
    const auto* const known =
        std::ranges::find_if(kFunctions, [name](const auto& each) { return each.first == name; });
    if (known == std::end(kFunctions))
      return refusal(
          "a formula has no function " + std::string(name) +
          "(); it has increase, sum, dew_point, ifnull, abs, min and max, and SQL has more");
    Node made{.kind = known->second};
    if (made.kind == Kind::increase || made.kind == Kind::sum) {
      const std::size_t begin = lexer_.position();
      DUNLIN_ASSIGN(Node argument, field());
      made.left = made.right = add(std::move(argument), begin);
      if (!lexer_.take(","))
        return expected("a duration, as in " + std::string(name) + "(water.litres, 1h),");
      DUNLIN_ASSIGN(made.text, duration());
    } else {
      DUNLIN_ASSIGN(made.left, as_value(sum(Side::left)));
      made.right = made.left;
      if (made.kind != Kind::abs) {
        if (!lexer_.take(",")) return expected("a second argument");
        DUNLIN_ASSIGN(made.right, as_value(sum(Side::left)));
      }
    }
    if (!lexer_.take(")")) return expected("a closing parenthesis");
    return made;
  }

  Result<Node> limit() {
    const std::string table(lexer_.take_before(".)"));
    const std::string column(lexer_.take(".") ? lexer_.take_before(")") : "");
    if (table.empty() || column.empty() || !lexer_.take(")"))
      return refusal(
          "take a limit from a table like \"climate.temperature > limit(rooms.highest)\"");
    return Node{.kind = Kind::limit, .text = table + "." + column};
  }

  Result<Node> value() {
    const bool in_parentheses = depth_ > 1;
    const char* const ends_in_rule = in_parentheses ? " )" : " ";
    DUNLIN_ASSIGN(Lexer::Value value,
                  lexer_.take_value(place_ == Place::rule ? ends_in_rule : " \t\n<>=!()"));
    if (value.is_quoted) return Node{.kind = Kind::text, .text = std::move(value.text)};
    if (value.text.empty() || (place_ == Place::rule && value.text == "for"))
      return refusal("a value must follow the comparison");
    if (const auto advice = misspelt_number(value.text); advice && place_ == Place::rule)
      return *advice;
    const std::optional<double> number = number_from<double>(value.text);
    if (!number || !std::isfinite(*number))
      return Node{.kind = Kind::word, .text = std::move(value.text)};
    return Node{.kind = Kind::number, .text = std::move(value.text), .number = *number};
  }

  Result<Node> field() {
    if (++fields_ > kFieldsMax && place_ != Place::filter)
      return refusal(place_ == Place::rule ? "a condition has at most 16 comparisons"
                                           : "a formula has at most 16 fields");
    DUNLIN_ASSIGN(Lexer::Name name, lexer_.take_name(exists_));
    if (name.unquoted.empty() && !in_until_)
      return place_ == Place::formula ? expected("a number, or a field like water.total,")
                                      : example();
    Node made{
        .kind = Kind::field, .text = std::move(name.text), .unquoted = std::move(name.unquoted)};
    if (!lexer_.take("{")) return made;
    do {
      DUNLIN_ASSIGN(TagTest test, tag_test());
      made.selector.push_back(std::move(test));
    } while (lexer_.take(","));
    if (lexer_.take("}")) return made;
    return refusal("a tag's value is one word, or a text in quotes, and never a pattern; " +
                   std::string(kSelectorAdvice));
  }

  Result<TagTest> tag_test() {
    std::string key(lexer_.take_before("<>=!,}"));
    const std::string_view sign = lexer_.take_sign();
    if (key.empty() || (sign != "=" && sign != "==" && sign != "!="))
      return refusal(kSelectorAdvice);
    DUNLIN_ASSIGN(Lexer::Value value, lexer_.take_value(" ,}<>=!~|*"));
    if (value.text.empty() && !value.is_quoted) return refusal(kSelectorAdvice);
    return TagTest{std::move(key), std::move(value.text), sign != "!="};
  }

  Lexer lexer_;
  const Place place_;
  const Exists& exists_;
  Tree tree_;
  std::size_t depth_ = 0;  // the factors that have begun and not ended
  std::size_t fields_ = 0;
  std::size_t after_hold_ = 0;  // the position after the duration of `for`
  bool in_until_ = false;
};

}  // namespace

Result<Tree> parse(std::string_view source, Place place, const Exists& exists) {
  if (place != Place::filter && (source.size() > kSourceBytesMax || !is_utf8(source) ||
                                 std::ranges::any_of(source, is_control)))
    return refusal(std::string(place == Place::rule ? "a condition" : "a formula") +
                   " is one line of at most 512 bytes of UTF-8");
  return Parser(source, place, exists).parse();
}

std::optional<std::string> with_brief_durations(std::string_view source, Place place) {
  const Exists none;
  Parser parser(source, place, none);
  if (source.size() > kSourceBytesMax || !parser.parse().ok()) return std::nullopt;
  return parser.respelt();
}

}  // namespace dunlin::expression
