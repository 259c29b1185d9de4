#include "cli/import/table_guess.h"

#include <iconv.h>

#include <algorithm>
#include <cctype>
#include <clocale>

#include "common/base/text/text.h"

namespace dunlin::cli {

namespace {

// Returns the spelling of one character in ASCII that the C library knows in a locale, or "?".
std::string ascii_in_locale(std::string character, const char* locale_name) {
  const locale_t locale = ::newlocale(LC_CTYPE_MASK, locale_name, nullptr);
  if (locale == nullptr) return "?";
  const locale_t former = ::uselocale(locale);
  char ascii[16] = "?";
  if (const iconv_t converter = ::iconv_open("ASCII//TRANSLIT", "UTF-8");
      reinterpret_cast<std::intptr_t>(converter) != -1) {
    char *in = character.data(), *out = ascii;
    std::size_t in_left = character.size(), out_left = sizeof ascii - 1;
    ::iconv(converter, &in, &in_left, &out, &out_left);
    ::iconv_close(converter);
  }
  ::uselocale(former);
  ::freelocale(locale);
  return ascii;
}

std::string transliterated(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    std::size_t size = 1;
    while (size < text.size() && (text[size] & 0xc0) == 0x80) ++size;
    const std::string character(text.substr(0, size));
    text.remove_prefix(size);
    // The first locale knows accents, and the second one Cyrillic and Greek.
    std::string ascii = size == 1 ? character : ascii_in_locale(character, "C.UTF-8");
    if (size > 1 && ascii == "?") ascii = ascii_in_locale(character, "C");
    if (size > 1) std::erase(ascii, '`');  // marks a soft sign
    out += ascii;
  }
  return out;
}

// Returns "" if the heading has no letter or digit that ASCII can spell.
std::string column_for_heading(std::string_view heading) {
  std::string name;
  bool gap = false;
  for (const char c : transliterated(heading)) {
    const bool valid = std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '_';
    if (valid && gap && !name.empty()) name += '_';
    if (valid) name += c;
    gap = !valid;
  }
  if (!name.empty() && std::isdigit(name[0]) != 0) name.insert(0, "_");
  return name;
}

}  // namespace

std::vector<std::string> columns_for_headings(const std::vector<std::string>& headings) {
  constexpr std::size_t kNameSizeMax = 64;
  std::vector<std::string> names;
  std::set<std::string> taken;
  for (const std::string& heading : headings) {
    std::string stem = column_for_heading(heading);
    if (stem.empty()) stem = "column_" + std::to_string(names.size() + 1);
    std::string name = stem.substr(0, kNameSizeMax);
    for (int n = 2; !taken.insert(lower(name)).second; ++n) {
      const std::string suffix = "_" + std::to_string(n);
      name = stem.substr(0, kNameSizeMax - suffix.size()) + suffix;
    }
    names.push_back(std::move(name));
  }
  return names;
}

std::string TableGuess::Column::type() const {
  if (texts || (reals && long_integers)) return "TEXT";
  return reals ? "REAL" : integers ? "INTEGER" : "TEXT";
}

TableGuess::TableGuess(const std::vector<std::string>& names) {
  for (const std::string& name : names) {
    if (lower(name) == "id") key_ = columns_.size();
    columns_.push_back({name});
  }
}

void TableGuess::add(const SqlValues& row) {
  constexpr std::int64_t kExactInReal = std::int64_t{1} << 53;
  for (std::size_t i = 0; i < row.size(); ++i) {
    Column& column = columns_[i];
    if (const auto* integer = std::get_if<std::int64_t>(&row[i])) {
      column.integers = true;
      column.long_integers |= *integer > kExactInReal || *integer < -kExactInReal;
    }
    column.texts |= std::holds_alternative<std::string>(row[i]);
    column.reals |= std::holds_alternative<double>(row[i]);
  }
  // A TEXT column stores 7 and "7" alike.
  const auto* const integer = std::get_if<std::int64_t>(&row[key_]);
  distinct_ = distinct_ && !std::holds_alternative<std::monostate>(row[key_]) &&
              keys_.insert(integer ? SqlValue(std::to_string(*integer)) : row[key_]).second;
}

std::string TableGuess::create_statement(const std::string& table) const {
  std::string id = "id";
  while (std::ranges::any_of(columns_, [&](const Column& each) { return lower(each.name) == id; }))
    id = "row_" + id;
  const auto declared = [](const Column& each) {
    return double_quoted(each.name) + " " + each.type();
  };
  std::string list =
      "\n  " + (has_key() ? declared(columns_[key_]) : id + " INTEGER") + " PRIMARY KEY";
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    if (!has_key() || i != key_) list += ",\n  " + declared(columns_[i]);
  }
  return "CREATE TABLE " + double_quoted(table) + "(" + list + "\n)";
}

}  // namespace dunlin::cli
