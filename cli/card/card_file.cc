#include "cli/card/card_file.h"

#include <arpa/inet.h>

#include <algorithm>
#include <optional>
#include <sstream>

#include "common/base/config/typed_text.h"
#include "common/base/text/encoding.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/security/token.h"
#include "gateway/server/authority/join_tokens.h"

namespace dunlin::card {

namespace {

using config::straight_quotes;

constexpr std::string_view kUtf8Mark = "\xef\xbb\xbf";

// The file cannot name its encoding, and a device has nobody to ask. Editors save it as UTF-8, as
// UTF-16, or as Windows-1252. It begins with ASCII, which has a zero byte in UTF-16.
std::string card_text(std::string_view bytes) {
  // An editor may keep the mark of UTF-8 in a file that it saves as Windows-1252.
  if (bytes.starts_with(kUtf8Mark)) bytes.remove_prefix(kUtf8Mark.size());
  const std::size_t zero = bytes.find('\0');
  const char* const encoding = zero == 0        ? "UTF-16BE"
                               : zero == 1      ? "UTF-16LE"
                               : is_utf8(bytes) ? "UTF-8"
                                                : "WINDOWS-1252";
  std::string text = decode_leniently(bytes, encoding);
  // A tool may have appended a line feed of one byte to UTF-16.
  if (zero != bytes.npos && text.ends_with(kUndecodable)) text.pop_back();
  std::ranges::replace(text, kUndecodable, '?');
  return config::plain_spaces(std::move(text));
}

std::string trimmed(const std::string& text) {
  const std::size_t first = text.find_first_not_of(" \t");
  return first == text.npos ? "" : text.substr(first, text.find_last_not_of(" \t") + 1 - first);
}

// Removes the quotes around a value. An editor may have curled either of them.
std::string unquoted(const std::string& text) {
  const std::string plain = straight_quotes(text);
  if (plain.size() < 2 || plain.front() != plain.back() || (plain[0] != '"' && plain[0] != '\''))
    return text;
  const std::size_t left = text.front() == plain[0] ? 1 : 3;
  const std::size_t right = text.back() == plain[0] ? 1 : 3;
  return text.substr(left, text.size() - left - right);
}

// Removes the quotes around a value of the head, and a comment after it. Without quotes, " #" may
// be part of a Wi-Fi's name or password.
std::string value_of(const std::string& key, const std::string& text) {
  if (unquoted(text) != text) return unquoted(text);
  const bool any_text = key == "wifi_network" || key == "wifi_password";
  for (std::size_t at = 0; (at = text.find('#', at)) != text.npos; ++at) {
    if (at > 0 && text[at - 1] != ' ' && text[at - 1] != '\t') continue;
    const std::string before = trimmed(text.substr(0, at));
    if (!any_text || before == kSaved || unquoted(before) != before) return unquoted(before);
  }
  return text;
}

// Returns the word of a line that is a device's join token, or "".
std::string token_in(const std::string& line) {
  const std::string plain = straight_quotes(line);
  const std::size_t at = lower(plain).find("agent.");
  if (at == plain.npos) return "";
  std::string word = plain.substr(at, plain.find_first_of(" \t\"'`", at) - at);
  word[0] = 'a';  // TextEdit capitalises words
  return security::read_token(word).ok() ? word : "";
}

// Parses an IPv4 address that a host on a network can have.
std::optional<std::uint32_t> host_address(const std::string& text) {
  in_addr parsed{};
  if (text.find('\0') != text.npos || ::inet_pton(AF_INET, text.c_str(), &parsed) != 1) return {};
  const std::uint32_t address = ntohl(parsed.s_addr), first = address >> 24;
  if (first == 0 || first == 127 || first >= 224) return {};
  return address;
}

struct Subnet {
  std::uint32_t own = 0, mask = 0;

  // The first and the last address are reserved, except with the prefix 31 (RFC 3021).
  bool has_host(std::uint32_t address) const {
    const std::uint32_t host = address & ~mask;
    return (address & mask) == (own & mask) && (~mask == 1 || (host != 0 && host != ~mask));
  }
};

// Parses 192.168.1.50/24.
std::optional<Subnet> subnet_of(const std::string& text) {
  const std::string address = text.substr(0, text.find('/'));
  const auto own = host_address(address);
  for (int prefix = 1; own && prefix < 32; ++prefix)
    if (text == address + "/" + std::to_string(prefix)) return Subnet{*own, ~0U << (32 - prefix)};
  return {};
}

std::string check_ip_value(const std::string& key, std::string& value) {
  if (key == "ip_gateway") return host_address(value) ? "" : "write one address, as in 192.168.1.1";
  if (key == "ip_address") {
    const auto subnet = subnet_of(value);
    if (!subnet)
      return "write an IPv4 address and its prefix, as in 192.168.1.50/24 for the mask "
             "255.255.255.0";
    return subnet->has_host(subnet->own) ? "" : "a network's first and last address are reserved";
  }
  std::ranges::replace(value, ',', ' ');
  std::istringstream words(value);
  value.clear();
  int count = 0;
  for (std::string word; words >> word; value += (value.empty() ? "" : " ") + word) {
    if (!host_address(word) || ++count > 3)
      return "write up to three addresses, as in 192.168.1.1, 192.168.1.2";
  }
  return "";
}

// Checks that the lines of the static address fit together.
void check_static_address(CardFile& card) {
  const auto subnet = subnet_of(card.ip_address.value);
  const auto gateway = host_address(card.ip_gateway.value);
  if (subnet && gateway && (*gateway == subnet->own || !subnet->has_host(*gateway))) {
    card.mistakes.push_back(mistake_at(
        card.ip_gateway.line, "ip_gateway must be another address in the network of ip_address"));
    card.ip_gateway = {"", card.ip_gateway.line, true};
  }
  for (const CardFile::Setting& each : {card.ip_gateway, card.ip_dns, card.ip_ntp}) {
    if (each.invalid) card.ip_address = {"", each.line, true};
    if (each.line != 0 && card.ip_address.line == 0)
      card.mistakes.push_back(mistake_at(each.line, "this has no effect without ip_address"));
  }
}

// Normalises a value that is not empty. Returns its mistake, or "".
std::string check_value(const std::string& key, std::string& value) {
  if (key == "name") {
    const Result<void> valid = server::check_chosen_name(value);
    return valid.ok() ? "" : valid.error().context;
  }
  if (key.starts_with("ip_")) return check_ip_value(key, value);
  if (key == "wifi_network") return value.size() <= 32 ? "" : "a Wi-Fi name has at most 32 bytes";
  if (key == "wifi_country") {
    value = lower(value) == "uk" ? "gb" : lower(value);
    if (value.size() != 2 || value.find_first_not_of("abcdefghijklmnopqrstuvwxyz") != value.npos)
      return "write the country as two letters, such as DE or US";
    for (char& letter : value) letter = static_cast<char>(letter - 'a' + 'A');
    return "";
  }
  if (value == kSaved) return "";
  if (key == "proxy")
    return Proxy::parse(value).ok() ? "" : "write the proxy as http://[USER:PASSWORD@]HOST:PORT";
  if (key == "token") {
    value = token_in(value);
    return value.empty() ? "this is no token for a device; copy all of it into one line" : "";
  }
  value = straight_quotes(value);
  const bool is_key = value.size() == 64 && from_hex(lower(value)).ok();
  return is_key || (value.size() >= 8 && value.size() < 64)
             ? ""
             : "a Wi-Fi password has 8 to 63 characters";
}

CardFile::Setting* setting_of(CardFile& card, const std::string& key) {
  if (key == "token") return &card.token;
  if (key == "name") return &card.name;
  if (key == "wifi_network") return &card.wifi_network;
  if (key == "wifi_password") return &card.wifi_password;
  if (key == "wifi_country") return &card.wifi_country;
  if (key == "ip_address") return &card.ip_address;
  if (key == "ip_gateway") return &card.ip_gateway;
  if (key == "ip_dns") return &card.ip_dns;
  if (key == "ip_ntp") return &card.ip_ntp;
  return key == "proxy" ? &card.proxy : nullptr;
}

// Takes the latest line as one of the head. Returns whether it has a valid secret.
bool take_setting(CardFile& card, const std::string& key, std::string value) {
  const std::size_t line = card.toml.size();
  const auto wrong = [&](const std::string& text) {
    card.mistakes.push_back(mistake_at(line, text));
    return false;
  };
  CardFile::Setting* const setting = setting_of(card, key);
  if (setting == nullptr)
    return wrong(
        "write KEY = VALUE with the key token, name, wifi_network, wifi_password, wifi_country, "
        "ip_address, ip_gateway, ip_dns, ip_ntp or proxy; a sensor begins with the line [[input]], "
        "without a #");
  if (value.empty()) return false;
  if (const std::string mistake = check_value(key, value); !mistake.empty()) {
    *setting = {"", line, true};
    return wrong(mistake);
  }
  if (value == kSaved && setting->line != 0) return false;
  if (!setting->value.empty() && setting->value != kSaved)
    wrong(key + " is also in line " + std::to_string(setting->line) + "; the later line counts");
  *setting = {value, line};
  return value != kSaved && (key == "token" || key == "wifi_password" ||
                             (key == "proxy" && value.find('@') != value.npos));
}

}  // namespace

std::string mistake_at(std::size_t line, const std::string& text) {
  return std::string(kCardFile) + ", line " + std::to_string(line) + ": " + text;
}

CardFile parse_card(std::string_view bytes) {
  CardFile card;
  card.redacted = bytes;
  if (bytes.starts_with("{\\rtf")) {
    card.mistakes.push_back(mistake_at(1, "this is rich text; save the file as plain text"));
    return card;
  }
  std::string redacted(kUtf8Mark);
  bool in_toml = false, has_secret = false;
  for (std::string& line : config::split_lines(card_text(bytes))) {
    card.toml.emplace_back();
    const std::string bare = trimmed(line);
    const std::size_t equals = bare.find('=');
    std::string key = equals == bare.npos ? "" : lower(trimmed(bare.substr(0, equals)));
    const bool has_token = (key.empty() || key == "token") && !token_in(bare).empty();
    if (has_token) key = "token";
    const std::string value =
        value_of(key, trimmed(bare.substr(equals == bare.npos ? 0 : equals + 1)));
    const bool comment = bare.empty() || bare.starts_with('#') || config::is_code_fence(bare);
    // People also append these lines, below the sensors.
    const bool of_head =
        has_token || (setting_of(card, key) != nullptr &&
                      (key.starts_with("wifi_") || key.starts_with("ip_") || value == kSaved));
    in_toml = in_toml || bare.starts_with('[');
    if (in_toml && !of_head) {
      card.toml.back() = line;
    } else if (!comment && take_setting(card, key, value)) {
      line = key + " = " + kSaved;
      has_secret = true;
    }
    redacted += line + "\r\n";
  }
  if (!card.wifi_password.value.empty() && card.wifi_network.line == 0)
    card.mistakes.push_back(mistake_at(card.wifi_password.line, "wifi_network is missing"));
  check_static_address(card);
  if (has_secret) card.redacted = std::move(redacted);
  return card;
}

}  // namespace dunlin::card
