#include "common/formats/regex_format.h"

#include <re2/re2.h>

#include <algorithm>
#include <deque>
#include <map>
#include <set>

#include "common/formats/field_spec.h"
#include "common/formats/p1_telegram.h"
#include "common/formats/text.h"
#include "common/formats/time_format.h"

namespace dunlin::formats {

namespace {

constexpr std::size_t kPatternsMax = 64, kPatternBytesMax = 1000;
constexpr std::int64_t kPatternMemoryMax = 64 << 10;

struct RegexRules {
  std::deque<re2::RE2> patterns;
  std::map<std::string, FieldSpec> fields;  // by group; the others get a guessed type
  std::string time;                         // the group with the time
  TimeFormat time_format;
  bool p1 = false;
};

class RegexParser final : public Parser {
 public:
  explicit RegexParser(std::shared_ptr<const RegexRules> rules) : rules_(std::move(rules)) {}

  Result<std::span<Reading>> parse(std::string_view text, const Context& context) override {
    if (rules_->p1) {
      DUNLIN_ASSIGN(text, telegram_.add(text));
    }
    reading_.clear();
    reading_.stream = context.stream;
    std::set<std::string_view> found;
    for (const re2::RE2& pattern : rules_->patterns) {
      std::vector<re2::StringPiece> groups(1 + std::size_t(pattern.NumberOfCapturingGroups()));
      if (text.empty() || !pattern.Match({text.data(), text.size()}, 0, text.size(),
                                         re2::RE2::UNANCHORED, groups.data(), int(groups.size())))
        continue;
      for (const auto& [number, name] : pattern.CapturingGroupNames()) {
        const re2::StringPiece group = groups[static_cast<std::size_t>(number)];
        const std::string_view value = without_blanks({group.data(), group.size()});
        if (!value.empty() && found.insert(name).second) DUNLIN_TRY(take(name, value));
      }
    }
    return std::span(&reading_, std::ranges::all_of(reading_.values, &NamedValue::is_tag) ? 0 : 1);
  }

 private:
  Result<void> take(const std::string& group, std::string_view text) {
    if (group == rules_->time) {
      DUNLIN_ASSIGN(reading_.time_us, rules_->time_format.parse(text, &reading_.repeats_after));
      return {};
    }
    const auto defined = rules_->fields.find(group);
    const FieldSpec spec =
        defined != rules_->fields.end() ? defined->second : FieldSpec{{group}, true};
    NamedValue& value = reading_.values.emplace_back(NamedValue{spec.field});
    if (spec.inferred) {
      guess_value(text, value);
    } else if (const Result<void> read = read_value(text, value); !read.ok()) {
      reading_.complain({read.error().code, group + ": " + read.error().context});
    }
    return {};
  }

  const std::shared_ptr<const RegexRules> rules_;
  P1Telegram telegram_;
  Reading reading_;
};

// Returns the names of all groups.
std::set<std::string> compile_patterns(config::Table& table, RegexRules& rules) {
  const std::vector<std::string> texts = table.text_or_texts("pattern");
  const auto too_long = [](const std::string& text) { return text.size() > kPatternBytesMax; };
  if (texts.empty() || texts.size() > kPatternsMax || std::ranges::any_of(texts, too_long)) {
    table.add_error("pattern", "the format regex needs 1 to 64 patterns of at most 1000 bytes");
    return {};
  }
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_max_mem(kPatternMemoryMax);
  std::set<std::string> groups;
  for (std::string text : texts) {
    // Other tools write (?<name>...), which the RE2 of Debian 12 does not know.
    re2::RE2::GlobalReplace(&text, R"(((?:^|[^\\])\(\?)<(\w+>))", R"(\1P<\2)");
    const re2::RE2& pattern = rules.patterns.emplace_back(text, options);
    if (!pattern.ok()) {
      table.add_error("pattern", "is invalid: " + pattern.error());
    } else if (pattern.NamedCapturingGroups().empty()) {
      table.add_error("pattern", "needs a named group, such as (?P<temperature>\\S+)");
    }
    for (const auto& [name, number] : pattern.NamedCapturingGroups()) groups.insert(name);
  }
  return groups;
}

}  // namespace

std::function<std::unique_ptr<Parser>()> regex_parsers(config::Table& table) {
  const auto rules = std::make_shared<RegexRules>();
  const std::set<std::string> groups = compile_patterns(table, *rules);
  const auto check_group = [&](config::Table& where, const std::string& key,
                               const std::string& name) {
    if (!groups.empty() && !groups.contains(name))
      where.add_error(key, "no pattern has the group " + excerpt(name));
  };
  rules->p1 = table.choice("framing", "line", {"line", "p1"}) == "p1";
  config::Table fields = table.table("fields");
  for (const auto& [group, text] : fields.text_pairs()) {
    check_group(fields, group, group);
    const Result<FieldSpec> spec = parse_field_spec(text);
    if (spec.ok()) rules->fields[group] = *spec;
    if (!spec.ok()) fields.reject(group, spec.error().context);
  }
  for (const std::string& tag : tags_key(table)) {
    check_group(table, "tags", tag);
    FieldSpec& spec = rules->fields.try_emplace(tag, FieldSpec{{tag}}).first->second;
    spec = {{spec.field.name, FieldType::tag}};
  }
  rules->time = table.text("time", "time");
  if (table.has("time") && !rules->time.empty()) check_group(table, "time", rules->time);
  if (!groups.contains(rules->time)) TimeFormat::refuse_keys(table);
  rules->time_format = TimeFormat::from(table);
  return [rules] { return std::make_unique<RegexParser>(rules); };
}

}  // namespace dunlin::formats
