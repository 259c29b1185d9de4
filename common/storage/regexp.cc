// Compiles a regular expression into an NFA and simulates it without backtracking (Thompson, 1968).
#include "common/storage/regexp.h"

#include <algorithm>
#include <optional>
#include <vector>

#include "common/base/request_budget.h"

namespace dunlin::storage {

namespace {

constexpr int kStepsMax = 1000;  // limits a pattern's bytes and its compiled instructions
constexpr int kGroupDepthMax = 50;
// Limits instructions times text length, also on connections without a time limit.
constexpr std::uint64_t kWorkMax = 300'000'000;

// Returns the other case of a letter of ASCII, Latin-1 or basic Cyrillic, and otherwise `c`.
char32_t other_case(char32_t c) {
  // Each run has its first capital, its first small letter, and its length.
  static constexpr char32_t kRuns[][3] = {{'A', 'a', 26},       {0xc380, 0xc3a0, 23},
                                          {0xc398, 0xc3b8, 7},  {0xd080, 0xd190, 16},
                                          {0xd090, 0xd0b0, 16}, {0xd0a0, 0xd180, 16}};
  for (const auto& [capital, small, count] : kRuns) {
    if (c - capital < count) return c - capital + small;
    if (c - small < count) return c - small + capital;
  }
  return c;
}

// Returns whether a character lies among the letters with two cases that other_case() lacks.
bool has_unknown_case(char32_t c) {
  static constexpr char32_t kBlocks[][2] = {
      {0xc3bf, 0xca9e},     {0xcd85, 0xcd85},     {0xcdb0, 0xcfbf},        {0xd1a0, 0xd686},
      {0xe182a0, 0xe183bf}, {0xe18ea0, 0xe18fbd}, {0xe1b280, 0xe1b2bf},    {0xe1b5b9, 0xe1bfbc},
      {0xe284a6, 0xe28684}, {0xe292b6, 0xe293a9}, {0xe2b080, 0xe2b4ad},    {0xea9980, 0xea9fbf},
      {0xeaad93, 0xeaaebf}, {0xefbca1, 0xefbd9a}, {0xf0909080, 0xf09ea583}};
  return std::ranges::any_of(kBlocks,
                             [c](const auto& ends) { return ends[0] <= c && c <= ends[1]; });
}

struct Step {
  enum class Kind { character, begin, end, jump, fork } kind = Kind::character;
  // The distance to the target instruction of a `jump` or `fork`. A `fork` continues both at the
  // target and at the next instruction.
  int offset = 0;
  std::u32string ranges = {};  // the character ranges to match: "az09" means [a-z0-9]
  bool negated = false;
  bool any_case = false;

  bool lists(char32_t c) const {
    for (std::size_t i = 0; i < ranges.size(); i += 2) {
      if (ranges[i] <= c && c <= ranges[i + 1]) return true;
    }
    return false;
  }
  bool takes(char32_t c) const {
    return (lists(c) || (any_case && lists(other_case(c)))) != negated;
  }
};
using Steps = std::vector<Step>;

int length(const Steps& steps) {
  return static_cast<int>(steps.size());
}
void add_steps(Steps& to, const Steps& more) {
  to.insert(to.end(), more.begin(), more.end());
}

// Consumes the first UTF-8 character of `text`. Returns its bytes as one number, which sorts like
// its code point.
char32_t take_character(std::string_view& text) {
  char32_t c = 0;
  std::size_t size = 0;
  do {
    c = c << 8 | static_cast<unsigned char>(text[size++]);
  } while (c >= 0xc0 && size < std::min<std::size_t>(4, text.size()) &&
           (text[size] & 0xc0) == 0x80);
  text.remove_prefix(size);
  return c;
}

class PatternParser {
 public:
  PatternParser(std::string_view pattern, bool for_sql) : rest_(pattern), for_sql_(for_sql) {}

  Result<Steps> parse() {
    if (rest_.size() > kStepsMax) return syntax_error("is too long");
    DUNLIN_ASSIGN(Steps steps, choice(0));
    if (!rest_.empty()) return syntax_error("has a ) without a (");
    return steps;
  }

 private:
  Error syntax_error(const char* what) const {
    return {Errc::invalid_argument, std::string(for_sql_ ? "the pattern of REGEXP " : "") + what};
  }
  bool eat(std::string_view word) {
    if (!rest_.starts_with(word)) return false;
    rest_.remove_prefix(word.size());
    return true;
  }

  Result<Steps> choice(int depth) {
    if (depth > kGroupDepthMax) return syntax_error("has too many groups within each other");
    DUNLIN_ASSIGN(Steps steps, sequence(depth));
    while (eat("|")) {
      DUNLIN_ASSIGN(const Steps other, sequence(depth));
      steps.insert(steps.begin(), Step{Step::Kind::fork, length(steps) + 2});
      steps.push_back({Step::Kind::jump, length(other) + 1});
      add_steps(steps, other);
      if (length(steps) > kStepsMax) return syntax_error("is too long");
    }
    return steps;
  }

  Result<Steps> sequence(int depth) {
    Steps steps;
    while (!rest_.empty() && rest_[0] != '|' && rest_[0] != ')') {
      DUNLIN_TRY(RequestBudget::check());
      DUNLIN_ASSIGN(const Steps once, atom(depth));
      DUNLIN_ASSIGN(Steps all, repeat(once));
      std::ranges::move(all, std::back_inserter(steps));
      if (length(steps) > kStepsMax) return syntax_error("is too long");
    }
    return steps;
  }

  std::optional<int> number() {
    std::optional<int> n;
    for (; !rest_.empty() && rest_[0] >= '0' && rest_[0] <= '9'; rest_.remove_prefix(1))
      n = std::min(n.value_or(0) * 10 + (rest_[0] - '0'), kStepsMax + 1);
    return n;
  }

  Result<Steps> repeat(const Steps& once) {
    std::optional<int> least = 0, most;
    if (eat("{")) {
      least = number();
      most = eat(",") ? number() : least;
      if (!least || !eat("}") || most.value_or(*least) < *least)
        return syntax_error("has a wrong {m,n}");
    } else if (eat("+")) {
      least = 1;
    } else if (eat("?")) {
      most = 1;
    } else if (!eat("*")) {
      return once;
    }
    eat("?");  // ignore the lazy modifier, which does not change whether a text matches
    const int copies = most.value_or(*least + 1);
    if (copies * length(once) > kStepsMax) return syntax_error("repeats too much");
    Steps steps;
    for (int i = 0; i < copies; ++i) {
      DUNLIN_TRY(RequestBudget::check());
      if (i >= *least) steps.push_back({Step::Kind::fork, length(once) + (most ? 1 : 2)});
      add_steps(steps, once);
    }
    if (!most) steps.push_back({Step::Kind::jump, -length(once) - 1});
    return steps;
  }

  Result<Steps> atom(int depth) {
    if (eat("(?i)")) {
      any_case_ = true;
      return Steps();
    }
    const bool outer_case = any_case_;
    any_case_ = any_case_ || rest_.starts_with("(?i:");
    if (eat("(?i:") || eat("(?:") || eat("(")) {
      DUNLIN_ASSIGN(Steps steps, choice(depth + 1));
      any_case_ = outer_case;
      if (!eat(")")) return syntax_error("lacks a )");
      return steps;
    }
    if (eat("^")) return Steps{{Step::Kind::begin}};
    if (eat("$")) return Steps{{Step::Kind::end}};
    if (eat(".")) return Steps{{.negated = true}};
    if (rest_.find_first_of("*+?{") == 0)
      return syntax_error("has *, +, ? or { with nothing to repeat");
    DUNLIN_ASSIGN(Step step, eat("[") ? set() : character());
    if (any_case_ && std::ranges::any_of(step.ranges, has_unknown_case))
      return syntax_error("has a letter that (?i) does not cover; list both cases in [ ] instead");
    step.any_case = any_case_;
    return Steps{std::move(step)};
  }

  Result<Step> set() {
    Step step{.negated = eat("^")};
    do {
      DUNLIN_ASSIGN(Step item, character());
      if (item.negated || (item.ranges[0] == '[' && eat(":")))
        return syntax_error("has \\D, \\S, \\W or [:name:] within [ ]");
      if (item.ranges.front() == item.ranges.back() && !rest_.starts_with("-]") && eat("-")) {
        DUNLIN_ASSIGN(const Step last, character());
        if (last.ranges.back() < item.ranges.front())
          return syntax_error("has a range that runs backwards");
        item.ranges.back() = last.ranges.back();
      }
      step.ranges += item.ranges;
    } while (!eat("]"));
    return step;
  }

  Result<Step> character() {
    const bool escaped = eat("\\");
    if (rest_.empty()) return syntax_error("ends too early");
    const char32_t c = take_character(rest_);
    if (!escaped || !Step{.ranges = U"09AZaz"}.takes(c)) return Step{.ranges = {c, c}};
    if (c == 'd' || c == 'D') return Step{.ranges = U"09", .negated = c == 'D'};
    if (c == 'w' || c == 'W') return Step{.ranges = U"09AZ__az", .negated = c == 'W'};
    if (c == 's' || c == 'S') return Step{.ranges = U"\t\r  ", .negated = c == 'S'};
    if (c == 'n' || c == 't') return Step{.ranges = c == 'n' ? U"\n\n" : U"\t\t"};
    return syntax_error("has an unknown letter or a digit after a backslash");
  }

  std::string_view rest_;
  const bool for_sql_;
  bool any_case_ = false;
};

std::optional<bool> matches(const Steps& steps, std::string_view text,
                            const std::function<bool()>& expired) {
  // Records the text position at which each instruction last ran, so that none runs twice for one
  // character.
  std::vector<std::size_t> visited(steps.size(), 0);
  std::vector<int> due, next;
  for (std::size_t round = 1;; ++round, due.swap(next)) {
    if (round % 256 == 0 && expired()) return std::nullopt;
    const bool at_end = text.empty();
    const char32_t c = at_end ? 0 : take_character(text);
    for (due.push_back(0); !due.empty();) {  // a match may begin at each character
      const int at = due.back();
      due.pop_back();
      if (at == length(steps)) return true;
      if (std::exchange(visited[static_cast<std::size_t>(at)], round) == round) continue;
      const Step& step = steps[static_cast<std::size_t>(at)];
      if (step.offset != 0) due.push_back(at + step.offset);
      if (step.kind == Step::Kind::character && step.takes(c)) next.push_back(at + 1);
      if (step.kind == Step::Kind::fork || (step.kind == Step::Kind::begin && round == 1) ||
          (step.kind == Step::Kind::end && at_end))
        due.push_back(at + 1);
    }
    if (at_end) return false;
  }
}

}  // namespace

struct Regexp::Program {
  Steps steps;
};

Result<Regexp> Regexp::compile(std::string_view pattern) {
  DUNLIN_ASSIGN(Steps steps, PatternParser(pattern, false).parse());
  Regexp regexp;
  regexp.program_ = std::make_shared<const Program>(Program{std::move(steps)});
  return regexp;
}

std::optional<bool> Regexp::search(std::string_view text,
                                   const std::function<bool()>& expired) const {
  return matches(program_->steps, text, expired);
}

void sql_regexp(sqlite3_context* context, sqlite3_value** arguments,
                const std::function<bool()>& expired) {
  std::string_view texts[2];
  for (const int i : {0, 1}) {
    const auto* const text = reinterpret_cast<const char*>(sqlite3_value_text(arguments[i]));
    if (text == nullptr) return;  // a NULL argument makes the result NULL
    texts[i] = {text, static_cast<std::size_t>(sqlite3_value_bytes(arguments[i]))};
  }
  auto* steps = static_cast<Steps*>(sqlite3_get_auxdata(context, 0));
  const bool fresh = steps == nullptr;
  if (fresh) {
    Result<Steps> parsed = PatternParser(texts[0], true).parse();
    if (!parsed.ok()) return sqlite3_result_error(context, parsed.error().context.c_str(), -1);
    steps = new Steps(*std::move(parsed));
  }
  std::uint64_t work = 0;
  for (const Step& step : *steps)
    work += std::uint64_t{1 + step.ranges.size() / 2} * texts[1].size();
  if (work > kWorkMax) {
    sqlite3_result_error(context, "the text is too long for this pattern of REGEXP", -1);
  } else if (const std::optional<bool> found = matches(*steps, texts[1], expired)) {
    sqlite3_result_int(context, *found ? 1 : 0);
  } else {
    sqlite3_result_error(context, "the statement takes too long", -1);
  }
  // Cache the compiled pattern for later rows. Do this last, because SQLite may free it at once.
  if (fresh) sqlite3_set_auxdata(context, 0, steps, [](void* p) { delete static_cast<Steps*>(p); });
}

}  // namespace dunlin::storage
