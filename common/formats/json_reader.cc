#include "common/formats/json_reader.h"

#include <algorithm>
#include <cctype>
#include <nlohmann/json.hpp>

#include "common/base/request_budget.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/core/log/limits.h"
#include "common/formats/form.h"
#include "common/formats/number.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

using Json = nlohmann::ordered_json;  // keeps fields in their original order
constexpr int kDepthMax = 16;
// Sensors that share an input may have different members. So a mapped member counts as missing only
// after this many documents without it.
constexpr int kObjectsBeforeMissing = 100;

// A clock that was never set is older than 2010, unless it begins at its firmware's date.
constexpr UtcMicros kYear2010 = 1'262'304'000'000'000;
// A number may be an uptime, so it counts as a Unix time only this close to its arrival.
constexpr Duration kUnixTimeBehindMax = std::chrono::days(30),
                   kUnixTimeAheadMax = std::chrono::days(2);

// Splits a JSON path, "/a~1b/c" or "a.b", into its components.
std::vector<std::string> split_path(std::string_view key) {
  const bool pointer = key.starts_with('/');
  const char separator = pointer ? '/' : '.';
  if (pointer) key.remove_prefix(1);
  std::vector<std::string> path(1);
  for (std::size_t i = 0; i < key.size(); ++i) {
    if (key[i] == separator) {
      path.emplace_back();
    } else if (pointer && key[i] == '~' && i + 1 < key.size()) {
      path.back().push_back(key[++i] == '1' ? '/' : '~');
    } else {
      path.back().push_back(key[i]);
    }
  }
  return path;
}

// Returns a member of an object or an element of an array; null if it does not exist.
const Json* step(const Json& json, const std::string& key) {
  if (json.is_object()) {
    const auto member = json.find(key);
    return member == json.end() ? nullptr : &*member;
  }
  if (json.is_array()) {
    const auto index = parse_integer(key);
    if (!index || *index < 0 || static_cast<std::size_t>(*index) >= json.size()) return nullptr;
    return &json[static_cast<std::size_t>(*index)];
  }
  return nullptr;
}

// Puts integers in quotes if they do not fit 64 bits, because the JSON library would round them.
std::string with_long_integers_quoted(std::string_view json) {
  std::string out;
  bool quoted = false;
  for (std::size_t i = 0; i < json.size();) {
    const std::size_t end =
        quoted ? i : std::min(json.find_first_not_of("0123456789+-.eE", i), json.size());
    const std::string_view number = json.substr(i, end - i);
    const bool is_long =
        number.size() > 18 && number.find_first_of("+.eE") == number.npos && !parse_integer(number);
    out += is_long ? '"' + std::string(number) + '"' : std::string(number);
    i = end;
    if (i == json.size()) break;
    if (json[i] == '"') quoted = !quoted;
    if (quoted && json[i] == '\\' && i + 1 < json.size()) out += json[i++];
    out += json[i++];
  }
  return out;
}

// Finds how the numbers of a document were written, because the JSON library keeps only their
// values. The text and the document must outlive this object.
class Spellings {
 public:
  Spellings(std::string_view text, const Json& document) : rest_(text) {
    visit(document);
    std::ranges::sort(found_);
  }

  // Returns "" if the spelling is unknown, or if the number is an integer.
  std::string_view of(const Json& number) const {
    const auto at = std::ranges::lower_bound(found_, &number, {}, &Found::first);
    return at != found_.end() && at->first == &number ? at->second : std::string_view();
  }

 private:
  using Found = std::pair<const Json*, std::string_view>;

  void visit(const Json& json) {
    if (json.is_structured()) {
      for (const Json& each : json) visit(each);
    } else if (json.is_number()) {
      // A repeated member disturbs the order, so compare the values.
      const std::string_view text = next_number();
      if (json.is_number_float() && parse_real(text) == json.get<double>())
        found_.emplace_back(&json, text);
    }
  }

  std::string_view next_number() {
    bool quoted = false;
    for (std::size_t i = 0; i < rest_.size(); ++i) {
      const char c = rest_[i];
      if (quoted && c == '\\') ++i;
      if (c == '"') quoted = !quoted;
      if (quoted || c < '0' || c > '9') continue;
      const std::size_t first = i > 0 && rest_[i - 1] == '-' ? i - 1 : i;
      const std::size_t end = std::min(rest_.find_first_not_of("0123456789+-.eE", i), rest_.size());
      const std::string_view number = rest_.substr(first, end - first);
      rest_.remove_prefix(end);
      return number;
    }
    return rest_ = {};
  }

  std::string_view rest_;
  std::vector<Found> found_;
};

// Returns a scalar as the value of a tag. 9 and 9.0 give the same text, and null gives "".
std::string tag_text(const Json& json) {
  if (json.is_null()) return "";
  if (json.is_string()) return json.get<std::string>();
  std::string text = json.dump();
  if (text.ends_with(".0")) text.resize(text.size() - 2);
  return text;
}

// The JSON library searches an object for each new member.
Result<void> check_size(std::string_view json) {
  if (nests_too_deeply(json)) return {Errc::malformed, "the JSON is nested too deeply"};
  constexpr std::size_t kMembersMax = 10'000;
  std::vector<std::size_t> members;  // of each open object or array
  bool quoted = false;
  for (std::size_t i = 0; i < json.size(); ++i) {
    const char c = json[i];
    if (quoted && c == '\\') ++i;
    if (c == '"') quoted = !quoted;
    if (quoted) continue;
    if (c == '{' || c == '[') members.push_back(0);
    if ((c == '}' || c == ']') && !members.empty()) members.pop_back();
    if (c == ':' && !members.empty() && ++members.back() > kMembersMax)
      return {Errc::too_large, "a JSON object has more than 10000 members"};
  }
  return {};
}

Json parse(std::string_view text) {
  Json document = parse_json<Json>(text);
  if (!document.is_discarded()) return document;
  const std::string cleared = repaired_json(text);
  return cleared == text ? document : parse_json<Json>(cleared);
}

// Returns whether `text` is printable UTF-8 that does not start like a JSON object, array or
// string.
bool is_plain(std::string_view text) {
  const std::size_t first = text.find_first_not_of(" \t\r\n");
  return first != std::string_view::npos && is_utf8(text) &&
         std::string_view("{[\"").find(text[first]) == std::string_view::npos &&
         std::none_of(text.begin(), text.end(),
                      [](unsigned char c) { return c < ' ' && c != '\t'; });
}

// Returns whether `text` has tags, as the error page of a web server does.
bool is_markup(std::string_view text) {
  for (std::size_t at = text.find('<'); at != text.npos; at = text.find('<', at + 1)) {
    const char next = at + 1 < text.size() ? text[at + 1] : ' ';
    if (std::isalpha(static_cast<unsigned char>(next)) != 0 || next == '!' || next == '?')
      return text.find('>', at) != text.npos;
  }
  return false;
}

// Adds a scalar with the type that it has in JSON.
void add_natural(const std::string& name, const Json& json, const Spellings& spellings,
                 Reading& out) {
  constexpr std::int64_t kExact = std::int64_t{1}
                                  << 53;  // doubles cannot represent all larger integers
  if (json.is_null()) out.add_missing(name);
  if (json.is_boolean()) out.add_boolean(name, json.get<bool>());
  if (json.is_string()) {
    NamedValue& value = out.add(name, FieldType::text);
    guess_quoted_value(json.get_ref<const std::string&>(), value);
    // A number in quotes gets the type that it would have without them, unless that loses digits.
    constexpr std::int64_t kDigitsKept = 1'000'000'000'000'000;
    const Cell cell = value.cell;
    const std::int64_t limit = cell.decimals == 0 ? kExact : kDigitsKept;
    if (cell.kind != Cell::Kind::integer) return;
    const bool is_long = cell.integer > limit || cell.integer < -limit;
    if (is_long && (cell.decimals == 0 || shortest_text(*parse_real(value.text)) != value.text))
      return;
    value.field.type = FieldType::float64;
    value.cell = Cell();
    value.cell.kind = Cell::Kind::real;
    value.cell.real = parse_real(value.text).value_or(0);
  }
  if (!json.is_number()) return;
  const auto whole = json.is_number_integer() ? parse_integer(json.dump()) : std::nullopt;
  if (whole && (*whole > kExact || *whole < -kExact)) {
    out.add_integer(name, *whole);
  } else {
    out.add_real(name, json.get<double>());
    out.values.back().text = spellings.of(json);
  }
}

// Adds a scalar with the configured type.
void add_mapped(const Field& field, const Json& json, Reading& out) {
  if (field.type == FieldType::tag) return out.add_tag(field.name, tag_text(json));
  NamedValue& value = out.values.emplace_back();
  value.field = field;
  if (json.is_null()) return;
  const std::string text = json.is_string() ? json.get<std::string>() : json.dump();
  if (const Result<void> read = read_value(text, value); !read.ok()) out.complain(read.error());
}

}  // namespace

std::string repaired_json(std::string_view json) {
  const auto is_word = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '-' || c == '+';
  };
  std::string out;
  bool quoted = false;
  for (std::size_t i = 0; i < json.size();) {
    if (!quoted && json[i] == '0') {
      const std::size_t before = out.find_last_not_of(" \t\r\n-");
      const bool leads =
          before != out.npos && (out[before] == ':' || out[before] == ',' || out[before] == '[');
      while (leads && json[i] == '0' && i + 1 < json.size() && json[i + 1] >= '0' &&
             json[i + 1] <= '9')
        ++i;
    }
    std::size_t end = i;
    while (!quoted && end < json.size() && is_word(json[end])) ++end;
    const std::string_view word = json.substr(i, end - i);
    if (word.size() > 2 && is_missing(word)) {
      out += "null";
      i = end;
      continue;
    }
    if (json[i] == '"') quoted = !quoted;
    if (quoted && json[i] == '\\' && i + 1 < json.size()) out += json[i++];
    out += json[i++];
    if (!quoted && out.back() == ':') {
      const std::size_t next = json.find_first_not_of(" \t\r\n", i);
      if (next != json.npos && (json[next] == ',' || json[next] == '}')) out += "null";
    }
    if (end > i) {
      out += json.substr(i, end - i);
      i = end;
    }
  }
  return out;
}

struct JsonReader::Access {
  const JsonReader& reader;
  const bool wrapped;
  const Spellings& spellings;
  std::vector<Reading>& out;
  const std::optional<UtcMicros> arrival;

  const Json* found_time = nullptr;  // the member that find_time() has taken last
  const Json* outer = nullptr;       // the document, while the elements of `each` are read

  static const Json* find(const Json& json, const Key& key) {
    const Json* const found = key.text.empty() ? nullptr : follow(json, key);
    if (found != nullptr) *key.seen = true;
    return found;
  }

  static const Json* follow(const Json& json, const Key& key) {
    if (const Json* member = step(json, key.text))
      return member;  // a member's name may itself contain dots
    const Json* at = &json;
    for (const std::string& part : key.path) {
      if (at != nullptr) at = step(*at, part);
    }
    return at;
  }

  bool ignored(const std::string& name, const Json& json) const {
    const auto names = [&](const Key& key) { return name == key.text || name == key.dotted; };
    if (name.empty()) return false;
    if (&json == found_time) return true;
    const auto names_from_outside = [&](const Key& key) {
      return key.dotted == reader.root_.dotted + "." + name;
    };
    if (!reader.root_.text.empty() &&
        (std::ranges::any_of(reader.ignore_, names_from_outside) ||
         std::ranges::any_of(reader.tags_, names_from_outside) ||
         names_from_outside(reader.time_) || names_from_outside(reader.name_)))
      return true;
    return std::ranges::any_of(reader.ignore_, names) || std::ranges::any_of(reader.tags_, names) ||
           (!json.is_structured() && (names(reader.time_) || names(reader.name_)));
  }

  Result<void> flatten(const std::string& name, const Json& json, int depth, Reading& to) {
    if (to.values.size() >= kFieldsMax) {
      to.complain(
          {Errc::too_large, "the JSON has more than 256 values; choose some in [input.fields]"});
      return {};
    }
    DUNLIN_TRY(RequestBudget::check());
    if (ignored(name, json)) return {};
    if (!json.is_structured()) {
      add_natural(name.empty() ? "value" : name, json, spellings, to);
    } else if (depth == kDepthMax) {
      return {Errc::too_large, "the JSON is nested deeper than 16 levels"};
    }
    const std::string prefix = name.empty() ? "" : name + ".";
    if (json.is_object()) {
      for (const auto& [key, member] : json.items()) {
        DUNLIN_TRY(flatten(prefix + key, member, depth + 1, to));
      }
    } else if (json.is_array()) {
      for (std::size_t i = 0; i < json.size(); ++i) {
        DUNLIN_TRY(flatten(prefix + std::to_string(i), json[i], depth + 1, to));
      }
    }
    return {};
  }

  // `around` is the object that contains `json` as its `root`, or null.
  void map(const Json& json, const Json* around, Reading& to) {
    for (const Mapping& mapping : reader.mappings_) {
      const bool plain = !json.is_structured() && mapping.key.text == "value";
      const Json* value = plain ? &json : find(json, mapping.key);
      if (plain) *mapping.key.seen = true;
      if (value == nullptr && around != nullptr) value = find(*around, mapping.key);
      if (value == nullptr && outer != nullptr) value = find(*outer, mapping.key);
      if (value == nullptr) continue;
      if (value->is_structured()) {
        to.complain({Errc::malformed, excerpt(mapping.key.text) + " is not a single value"});
      } else if (mapping.spec.inferred) {
        add_natural(mapping.spec.field.name, *value, spellings, to);
      } else {
        add_mapped(mapping.spec.field, *value, to);
      }
    }
  }

  static Result<void> add_tag(const std::string& name, const Json& value, Reading& to) {
    if (value.is_structured())
      return {Errc::malformed, "the tag " + excerpt(name) + " is not a single value"};
    to.add_tag(name, tag_text(value));
    return RequestBudget::check();
  }

  // Looks for each tag among the values, in their object, and in the document around it.
  Result<void> read_tags(const Json& json, const Json& values, Reading& to) {
    for (const Key& key : reader.tags_) {
      const Json* value = find(values, key);
      if (value == nullptr) value = find(json, key);
      if (value == nullptr && outer != nullptr) value = find(*outer, key);
      if (value != nullptr) DUNLIN_TRY(add_tag(key.dotted, *value, to));
    }
    if (&json == &values || !reader.root_.text.empty()) return {};
    if (!json.contains("tags") || !json["tags"].is_object()) return {};
    for (const auto& [name, value] : json["tags"].items()) DUNLIN_TRY(add_tag(name, value, to));
    return {};
  }

  // Returns whether it has given the reading the time of a member that no setting names.
  bool take_if_time(const std::string& name, const Json& member, Reading& to) const {
    if (!member.is_string() && !member.is_number()) return false;
    const std::string text = member.is_string() ? member.get<std::string>() : member.dump();
    std::optional<Duration> repeats_after;
    const Result<std::int64_t> time = reader.time_format_.parse(text, &repeats_after);
    if (!time.ok()) return false;
    if (reader.time_format_.is_local(text)) {
      const bool is_date = text.size() <= 10;
      if (is_date || ignored(name, member)) return false;
      if (repeats_after == kZoneUnknown && !reader.has_preset_) to.repeats_after = kZoneUnknown;
      if (!reader.has_zone_) return false;
    } else if (parse_real(text) && (arrival ? *time < *arrival - kUnixTimeBehindMax.count() ||
                                                  *time > *arrival + kUnixTimeAheadMax.count()
                                            : *time < kYear2010)) {
      return false;
    }
    if (arrival && *time < kYear2010) return false;
    to.time_us = *time;
    to.repeats_after = repeats_after;
    return true;
  }

  void find_time(const Json& json, Reading& to) {
    if (!json.is_object() || json.size() < 2) return;
    for (const std::string& wanted : reader.time_names_) {
      for (auto member = json.begin(); member != json.end(); ++member) {
        const std::string& name = member.key();
        if (name.size() != wanted.size() || lower(name) != wanted ||
            !take_if_time(name, *member, to))
          continue;
        found_time = &*member;
        return;
      }
    }
  }

  void read_time(const Json& json, Reading& to) {
    const Json* time = find(json, reader.time_);
    if (time == nullptr) return find_time(json, to);
    if (time->is_null()) return;
    if (!time->is_string() && !time->is_number()) {
      return to.complain({Errc::malformed, "the time is neither a text nor a number"});
    }
    std::optional<Duration> repeats_after;
    const Result<std::int64_t> read = reader.time_format_.parse(
        time->is_string() ? time->get<std::string>() : time->dump(), &repeats_after);
    if (!read.ok()) return to.complain(read.error());
    to.time_us = *read;
    to.repeats_after = repeats_after;
  }

  // Reads the stream's name, which may be a text or a number.
  Result<void> read_name(const Json& name, Reading& to) {
    if (!name.is_string() && !name.is_number())
      return {Errc::malformed, "the name of the stream is not a text"};
    to.stream = stream_name_from(name.is_string() ? name.get<std::string>() : name.dump());
    return {};
  }

  // Adds the values of `json` to the reading `to`. If `json` is one element of an array of
  // readings, `to` already holds the values that the enclosing document gives to all elements.
  Result<void> read_one(const Json& json, Reading to) {
    const Json* values = &json;
    if (wrapped && reader.root_.text.empty() && json.is_object() && json.contains("fields") &&
        json["fields"].is_object()) {
      values = &json["fields"];
      if (json.contains("stream")) DUNLIN_TRY(read_name(json["stream"], to));
    }
    if (!reader.root_.text.empty()) {
      values = find(json, reader.root_);
      if (values == nullptr || values->is_null())
        return {Errc::not_found, "the JSON has no member " + excerpt(reader.root_.text)};
    }
    if (const Json* name = find(json, reader.name_)) DUNLIN_TRY(read_name(*name, to));
    read_time(json, to);
    if (!reader.root_.text.empty()) {
      if (const Json* name = find(*values, reader.name_)) DUNLIN_TRY(read_name(*name, to));
      read_time(*values, to);
    }
    DUNLIN_TRY(read_tags(json, *values, to));
    if (reader.mappings_.empty()) {
      DUNLIN_TRY(flatten("", *values, 0, to));
    } else {
      map(*values, reader.root_.text.empty() ? nullptr : &json, to);
    }
    if (std::ranges::all_of(to.values, &NamedValue::is_tag)) {
      return to.complaint.value_or(Error{Errc::malformed, "the JSON has no value to store"});
    }
    out.push_back(std::move(to));
    return {};
  }

  Result<void> read(const Json& json, Reading to) {
    const Json* elements = find(json, reader.each_);
    if (elements != nullptr) {
      if (!elements->is_array())
        to.complain({Errc::malformed,
                     "`each` names " + excerpt(reader.each_.text) + ", which is not an array"});
      if (elements->is_array()) outer = &json;
      read_time(json, to);
      if (const Json* name = find(json, reader.name_)) DUNLIN_TRY(read_name(*name, to));
    } else if (json.is_array() && !json.empty() && json.front().is_object()) {
      elements = &json;
    }
    if (elements == nullptr || !elements->is_array()) return read_one(json, std::move(to));
    std::optional<Error> first;
    for (const Json& element : *elements) {
      DUNLIN_TRY(RequestBudget::check());
      const Result<void> read = read_one(element, to);
      if (!read.ok() && !first) first = read.error();
    }
    if (!first) return {};
    if (out.empty()) return *first;
    out.back().complain(*first);
    return {};
  }

  // Reports the members that the settings name, and that no document has had so far.
  void complain_of_unseen(Reading& to) const {
    const auto check = [&](const char* setting, const Key& key) {
      if (key.text.empty() || *key.seen) return;
      to.complain({Errc::not_found, std::string(setting) + " names " + excerpt(key.text) +
                                        ", which no message has had"});
    };
    check("`name`", reader.name_);
    for (const Key& tag : reader.tags_) check("`tags`", tag);
    check("`each`", reader.each_);
    check("`time`", reader.time_);
    if (*reader.objects_ > kObjectsBeforeMissing || ++*reader.objects_ != kObjectsBeforeMissing)
      return;
    for (const Mapping& mapping : reader.mappings_) check("[input.fields]", mapping.key);
  }
};

JsonReader::Key JsonReader::key_from(std::string text) {
  Path path = split_path(text);
  std::string dotted;
  for (const std::string& part : path) dotted += (&part == &path.front() ? "" : ".") + part;
  return {std::move(text), std::move(path), std::move(dotted)};
}

JsonReader JsonReader::from(config::Table& table, const std::string& time_default) {
  JsonReader reader;
  config::Table fields = table.table("fields");
  for (const auto& [key, text] : fields.text_pairs()) {
    Result<FieldSpec> spec = parse_field_spec(text);
    if (!spec.ok()) {
      fields.reject(key, spec.error().context);
      continue;
    }
    reader.mappings_.push_back({key_from(key), std::move(spec).value()});
  }
  for (const std::string& name : tags_key(table)) reader.tags_.push_back(key_from(name));
  reader.root_ = key_from(table.text("root"));
  reader.time_ = key_from(table.text("time", time_default));
  *reader.time_.seen = !table.has("time");
  reader.each_ = key_from(table.text("each"));
  reader.name_ = key_from(table.text("name"));
  reader.time_format_ = TimeFormat::from(table, time_default);
  if (reader.time_.text.empty()) TimeFormat::refuse_keys(table);
  for (const std::string& name : table.texts("ignore")) reader.ignore_.push_back(key_from(name));
  if (!reader.ignore_.empty() && !reader.mappings_.empty())
    table.add_error("ignore", "has no effect, because [input.fields] already chooses the members");
  reader.has_zone_ = table.has("timezone");
  reader.has_preset_ = std::ranges::count(table.keys(), "preset") > 0;
  for (const std::string name : {"time", "timestamp", "datetime"}) {
    const auto names_it = [&](const Key& key) { return lower(key.path.back()) == name; };
    if (!table.has("time") && !table.has("time_format") &&
        std::ranges::none_of(reader.mappings_, names_it, &Mapping::key) &&
        std::ranges::none_of(reader.tags_, names_it) &&
        std::ranges::none_of(reader.ignore_, names_it))
      reader.time_names_.push_back(name);
  }
  if (!table.has("ignore")) reader.ignore_ = {key_from("Time"), key_from("last_seen")};
  return reader;
}

Result<void> JsonReader::read(std::string_view json, const std::string& stream, bool wrapped,
                              std::vector<Reading>& out, std::optional<UtcMicros> arrival) const {
  DUNLIN_TRY(check_size(json));
  const RequestBudget::Scope scope;  // the message of an input has no budget yet
  const std::size_t before = out.size();
  Result<void> read;
  try {
    const std::string text = with_long_integers_quoted(json);
    Json document = parse(text);
    if (document.is_discarded()) {
      if (is_markup(json)) return {Errc::malformed, excerpt(json) + " is HTML or XML, not JSON"};
      DUNLIN_TRY(check_not_form(json));
      if (!is_plain(json)) return {Errc::malformed, excerpt(json) + " is not JSON"};
      document = std::string(json);
    }
    Reading reading;
    reading.stream = stream;
    const Spellings spellings(text, document);
    Access access{*this, wrapped, spellings, out, arrival};
    read = access.read(document, std::move(reading));
    if (const Result<void> budget = RequestBudget::outcome(); !budget.ok()) read = budget;
    if (read.ok() && out.size() > before && document.is_structured())
      access.complain_of_unseen(out.back());
  } catch (const std::exception& error) {
    read = {Errc::malformed, excerpt(error.what())};
  }
  if (!read.ok()) out.resize(before);
  return read;
}

}  // namespace dunlin::formats
