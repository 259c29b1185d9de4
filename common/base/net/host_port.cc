#include "common/base/net/host_port.h"

#include <algorithm>

#include "common/base/text/text.h"

namespace dunlin {

std::optional<HostPort> HostPort::parse(std::string_view text) {
  HostPort out;
  std::size_t end = std::min(text.find(':'), text.size());
  if (text.starts_with('[')) {
    const std::size_t close = text.find(']');
    if (close == std::string_view::npos) return {};
    out.host = text.substr(1, close - 1);
    end = close + 1;
  } else {
    out.host = text.substr(0, end);
  }
  if (out.host.find_first_of("[]") != std::string::npos) return {};
  text.remove_prefix(end);
  if (text.empty()) return out;
  out.port = number_from<std::uint16_t>(text.substr(1));
  if (text.front() != ':' || !out.port) return {};
  return out;
}

std::optional<HostPort> HostPort::parse_url(std::string_view text, std::string_view scheme) {
  if (!text.starts_with(scheme)) return {};
  text.remove_prefix(scheme.size());
  const bool printable = std::ranges::all_of(text, [](char c) { return c > ' ' && c < 0x7f; });
  if (text.empty() || !printable || text.find_first_of("/?#@") != text.npos) return {};
  return parse(text);
}

bool HostPort::is_loopback() const {
  if (host == "localhost" || host == "::1") return true;
  // Accept only numeric addresses, not host names such as 127.example.org.
  return host.starts_with("127.") && host.find_first_not_of("0123456789.") == std::string::npos;
}

std::string HostPort::bracketed() const {
  return host.find(':') == std::string::npos ? host : "[" + host + "]";
}

}  // namespace dunlin
