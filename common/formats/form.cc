#include "common/formats/form.h"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>

#include "common/base/text/encoding.h"
#include "common/base/text/text.h"

namespace dunlin::formats {

namespace {

// Keeps a % without two hex digits, because firmware often does not encode its values.
std::string form_decoded(std::string_view text) {
  std::string out;
  for (std::size_t at = 0; at < text.size(); ++at) {
    out += text[at] == '+' ? ' ' : text[at];
    if (text[at] != '%' || at + 2 >= text.size()) continue;
    if (const auto byte = number_from<std::uint8_t>(text.substr(at + 1, 2), 16)) {
      out.back() = static_cast<char>(*byte);
      at += 2;
    }
  }
  return out;
}

// Repairs a time such as 8:5:0.
std::string with_two_digits(std::string time) {
  for (std::size_t at = time.find(':'); at != time.npos; at = time.find(':', at + 1)) {
    if (std::min(time.find_first_not_of("0123456789", at + 1), time.size()) == at + 2)
      time.insert(at + 1, 1, '0');
  }
  return time;
}

bool is_form_name(std::string_view name) {
  return !name.empty() && name.find_first_of(" \t\r\n\"{<,?") == name.npos;
}

bool names_secret(const std::string& name) {
  constexpr std::array kEndings{"passkey", "password", "token", "secret", "apikey", "api_key"};
  return name == "key" || name == "pass" || name == "wspw" ||
         std::ranges::any_of(kEndings, [&name](const char* each) { return name.ends_with(each); });
}

}  // namespace

Result<std::string> json_of_form(std::string_view form, const std::string& time_key,
                                 const std::string& encoding) {
  const Error invalid{Errc::malformed, "the message is not a form such as temperature=21&rain=0"};
  const auto in_quotes = [](const std::string& text) {
    return nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  };
  const auto text_of = [&](std::string_view part) {
    const std::string bytes = form_decoded(part);
    return bytes.size() == part.size() ? bytes : decode_leniently(bytes, encoding);
  };
  form = form.substr(0, form.find_last_not_of(std::string_view(" \r\n\0", 4)) + 1);
  std::string members;
  while (!form.empty()) {
    const std::string_view pair = form.substr(0, form.find('&'));
    form.remove_prefix(std::min(form.size(), pair.size() + 1));
    const std::size_t equals = pair.find('=');
    if (equals == pair.npos) continue;
    if (!is_form_name(pair.substr(0, equals))) return invalid;
    const std::string name = text_of(pair.substr(0, equals));
    std::string value = text_of(pair.substr(equals + 1));
    if (name == time_key) value = with_two_digits(value);
    if (names_secret(lower(name))) continue;
    members += (members.empty() ? "" : ",") + in_quotes(name) + ":";
    members += name == time_key && lower(value) == "now" ? "null" : in_quotes(value);
  }
  if (members.empty()) return invalid;
  return "{" + members + "}";
}

std::string without_form_secrets(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const std::string_view pair = text.substr(0, text.find('&'));
    const std::string_view name = pair.substr(0, pair.find('='));
    const std::string_view last_word = name.substr(name.find_last_of(" \t\r\n?") + 1);
    const bool hides = name.size() < pair.size() && names_secret(lower(form_decoded(last_word)));
    out += hides ? std::string(name) + "=***" : std::string(pair);
    if (pair.size() < text.size()) out += '&';
    text.remove_prefix(std::min(text.size(), pair.size() + 1));
  }
  return out;
}

Result<void> check_not_form(std::string_view text) {
  const std::size_t equals = text.find('=');
  if (equals == text.npos || !is_form_name(text.substr(0, equals)) ||
      text.find('=', text.find('&', equals)) >= text.find('"'))
    return {};
  return {
      Errc::malformed,
      R"(this is a form; it needs an [[input]] with format = "form", such as one of type = "http")"};
}

}  // namespace dunlin::formats
