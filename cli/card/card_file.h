#pragma once

#include <string>
#include <string_view>
#include <vector>

// Parses dunlin.txt (docs/reference/card.md). Has no I/O.
namespace dunlin::card {

inline constexpr char kCardFile[] = "dunlin.txt";
// Stands in the file for a secret that the device has taken. It is too short for a Wi-Fi password.
inline constexpr char kSaved[] = "(saved)";

struct CardFile {
  struct Setting {
    std::string value;  // valid, or kSaved; "" = none
    std::size_t line = 0;
    bool invalid = false;  // the line has a mistake, and `value` is empty
  };
  Setting token, name, wifi_network, wifi_password, wifi_country, proxy;
  // The static address. If one of these lines has a mistake, `ip_address` is invalid.
  Setting ip_address, ip_gateway, ip_dns, ip_ntp;
  // Each line of the file, for config::parse_typed_toml(). Those of the head are empty.
  std::vector<std::string> toml;
  std::vector<std::string> mistakes;  // sentences, which never quote the file
  // The file with kSaved for each valid secret, in UTF-8. Without secrets, the unchanged bytes.
  std::string redacted;
};

// Takes UTF-8, UTF-16 or Windows-1252, with any line ends.
CardFile parse_card(std::string_view bytes);

// Returns "dunlin.txt, line N: TEXT". Lines count from 1.
std::string mistake_at(std::size_t line, const std::string& text);

}  // namespace dunlin::card
