#include "common/base/host_port.h"

#include <algorithm>
#include <charconv>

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
  text.remove_prefix(end);
  if (text.empty()) return out;
  std::uint16_t port = 0;
  const char* const last = text.data() + text.size();
  const auto [rest, error] = std::from_chars(text.data() + 1, last, port);
  if (text.front() != ':' || error != std::errc() || rest != last) return {};
  out.port = port;
  return out;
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
