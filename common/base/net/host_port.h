#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace dunlin {

// A host and its port, as users write them: HOST or HOST:PORT. Users write an IPv6 address in
// brackets; `host` stores it without them.
struct HostPort {
  std::string host;  // may be empty
  std::optional<std::uint16_t> port = {};

  // Parses HOST or HOST:PORT. Returns nullopt for any other text.
  static std::optional<HostPort> parse(std::string_view text);
  // Parses a URL that consists of `scheme`, such as "https://", and HOST or HOST:PORT in printable
  // ASCII. Returns nullopt for any other text, such as a URL with a path or a password.
  static std::optional<HostPort> parse_url(std::string_view text, std::string_view scheme);

  // Returns whether `host` is a loopback host: localhost, 127.0.0.0/8 or ::1.
  bool is_loopback() const;
  // Returns `host` for use in HOST:PORT: an IPv6 address gets brackets.
  std::string bracketed() const;
};

}  // namespace dunlin
