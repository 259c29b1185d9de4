#include "common/node/transport/mqtt/broker_url.h"

#include "common/base/host_port.h"

namespace dunlin {

Result<BrokerUrl> BrokerUrl::parse(std::string_view text) {
  const auto refuse = [text](const char* why) {
    return Error{Errc::invalid_argument, "broker url '" + std::string(text) + "': " + why};
  };
  BrokerUrl url;
  std::string_view rest = text;
  if (rest.starts_with("mqtts://")) {
    url.tls = true;
    url.port = 8883;
    rest.remove_prefix(8);
  } else if (rest.starts_with("mqtt://")) {
    url.port = 1883;
    rest.remove_prefix(7);
  } else {
    return refuse("the scheme is neither mqtt nor mqtts");
  }
  if (rest.ends_with('/')) rest.remove_suffix(1);
  if (rest.find('@') != std::string_view::npos)
    return refuse("must not contain credentials; use username and password_file");
  if (rest.find_first_of("/?# ") != std::string_view::npos)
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

}  // namespace dunlin
