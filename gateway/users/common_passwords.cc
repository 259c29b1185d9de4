#include "gateway/users/common_passwords.h"

#include <string_view>

#include "common/base/text/text.h"

namespace dunlin::gateway {

namespace {

// Openwall's list of common passwords, and the words that a guesser would try on this product.
constexpr std::string_view kCommonWords =
#include "gateway/users/password.lst.inc"
    "\ndunlin\nadministrator\noperator\nviewer\ngateway\nsensor\nraspberry\nraspberrypi\n"
    "homeassistant\ngrafana\ninfluxdb\npasswort\n";

constexpr std::string_view kKeyRuns =
    "abcdefghijklmnopqrstuvwxyz 01234567890123456789 12345678910 qwertyuiopasdfghjklzxcvbnm "
    "qwertzuiop azertyuiop 1q2w3e4r5t6y7u8i9o0p q1w2e3r4t5y6u7i8o9p0 1qaz2wsx3edc4rfv "
    "qazwsxedcrfv 123qweasdzxc 1234qwerasdfzxcv zaq12wsx 1qazxsw23edc";

bool is_key_run(const std::string& text) {
  return kKeyRuns.find(text) != kKeyRuns.npos ||
         kKeyRuns.find(std::string(text.rbegin(), text.rend())) != kKeyRuns.npos;
}

// Turns "p@ssw0rd" into "password".
std::string with_plain_letters(std::string text) {
  constexpr std::string_view kSigns = "@4310$5", kLetters = "aaeioss";
  for (char& c : text) {
    if (const std::size_t at = kSigns.find(c); at != kSigns.npos) c = kLetters[at];
  }
  return text;
}

bool is_common_word(const std::string& text, const std::string& user) {
  const auto is_listed = [&](const std::string& word) {
    return word == user || kCommonWords.find("\n" + word + "\n") != kCommonWords.npos;
  };
  // The shortest text whose repetition gives `text`.
  const std::string unit = text.substr(0, (text + text).find(text, 1));
  return unit.size() <= 3 || is_key_run(unit) || is_listed(unit) ||
         is_listed(with_plain_letters(unit));
}

}  // namespace

bool is_common_password(const std::string& password, const std::string& user) {
  constexpr std::size_t kSuffixBytesMax = 5, kDigitsMax = 10;  // as in "2026!", and in a date
  const std::string text = lower(password);
  for (std::size_t split = 1; split < text.size(); ++split) {  // as in "123456abc"
    if (is_key_run(text.substr(0, split)) && is_key_run(text.substr(split))) return true;
  }
  const std::size_t end = text.find_last_not_of("0123456789!?.#*@$_- ") + 1;
  const std::string stem = text.substr(0, end), suffix = text.substr(end);
  return is_common_word(text, user) || (stem.empty() && text.size() <= kDigitsMax) ||
         (is_common_word(stem, user) && (suffix.size() <= kSuffixBytesMax || is_key_run(suffix)));
}

}  // namespace dunlin::gateway
