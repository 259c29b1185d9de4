#include "common/node/transport/mqtt/broker_url.h"

#include <algorithm>

#include "common/base/net/host_port.h"

namespace dunlin {

namespace {

struct Scheme {
  std::string_view prefix;
  std::uint16_t port;
  bool tls, websocket;
};
constexpr Scheme kSchemes[] = {{"mqtt://", 1883, false, false},
                               {"mqtts://", 8883, true, false},
                               {"ws://", 80, false, true},
                               {"wss://", 443, true, true}};

}  // namespace

Result<BrokerUrl> BrokerUrl::parse(std::string_view text) {
  const auto refuse = [text](const char* why) {
    return Error{Errc::invalid_argument, "broker url '" + std::string(text) + "': " + why};
  };
  const auto scheme = std::ranges::find_if(
      kSchemes, [&](const Scheme& each) { return text.starts_with(each.prefix); });
  if (scheme == std::end(kSchemes)) return refuse("the scheme is none of mqtt, mqtts, ws and wss");
  BrokerUrl url{"", scheme->port, scheme->tls};
  std::string_view rest = text.substr(scheme->prefix.size());
  if (rest.find_first_of("@?") != std::string_view::npos)
    return {Errc::invalid_argument,
            "a broker url must not contain credentials or a query; use username and password_file"};
  if (scheme->websocket) {
    const std::size_t slash = std::min(rest.find('/'), rest.size());
    url.path = slash == rest.size() ? "/mqtt" : rest.substr(slash);
    rest = rest.substr(0, slash);
    // Paho would take the last colon for that of the port.
    const auto is_odd = [](char c) { return c <= ' ' || c >= 0x7f || c == ':' || c == '#'; };
    if (std::ranges::any_of(url.path, is_odd)) return refuse("the path has an unusual character");
  }
  if (rest.ends_with('/')) rest.remove_suffix(1);
  if (rest.find_first_of("/# ") != std::string_view::npos)
    return refuse("must have only HOST or HOST:PORT");

  const std::optional<HostPort> at = HostPort::parse(rest);
  if (!at) return refuse("is not HOST or HOST:PORT, with brackets around an IPv6 address");
  if (at->host.empty()) return refuse("the host is missing");
  if (at->port == 0) return refuse("the port is not a number from 1 to 65535");
  url.host = at->host;
  url.port = at->port.value_or(url.port);
  return url;
}

bool BrokerUrl::is_exposed() const {
  return !tls && !HostPort{host}.is_loopback();
}

std::string BrokerUrl::address() const {
  return HostPort{host}.bracketed() + ":" + std::to_string(port);
}

std::string BrokerUrl::for_paho() const {
  return (path.empty() ? (tls ? "ssl://" : "tcp://") : (tls ? "wss://" : "ws://")) + address() +
         path;
}

}  // namespace dunlin
