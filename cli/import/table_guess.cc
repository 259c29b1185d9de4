#include "cli/import/table_guess.h"

#include <algorithm>
#include <cctype>

#include "common/base/text/text.h"

namespace dunlin::cli {

bool is_decimal_text(std::string_view text) {
  if (text.starts_with('-')) text.remove_prefix(1);
  const std::size_t point = text.find_first_not_of("0123456789");
  return point != text.npos && text[point] == '.' && point > 0 && (point == 1 || text[0] != '0') &&
         point + 1 < text.size() && text.find_first_not_of("0123456789", point + 1) == text.npos &&
         text.size() <= 18;
}

std::string column_for_heading(std::string_view heading) {
  std::string name;
  bool gap = false;
  for (const char c : heading) {
    const bool valid = std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '_';
    if (valid && gap && !name.empty()) name += '_';
    if (valid) name += c;
    gap = !valid;
  }
  if (name.empty() || std::isdigit(name[0]) != 0) name.insert(0, "_");
  return name.substr(0, 64);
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
    if (const auto* text = std::get_if<std::string>(&row[i]))
      (is_decimal_text(*text) ? column.reals : column.texts) = true;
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
