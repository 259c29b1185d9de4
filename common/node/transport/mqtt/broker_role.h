#pragma once

#include <openssl/ssl.h>

#include <cstdint>
#include <string_view>

#include "dunlin/result.h"
#include "dunlin/transport.h"

namespace dunlin {

// A proxy on port 443 tells MQTT from HTTPS by this protocol name in the TLS handshake (ALPN).
inline constexpr std::string_view kMqttAlpn = "mqtt";
// Returns whether the options show a member's certificate, and trust the authority that issued it.
// Only such clients offer kMqttAlpn, because a foreign broker may refuse a name that it lacks.
bool is_for_fleet_broker(const TransportOptions& options);

// Returns `untrusted` if a certificate names a member of a fleet with another role than "broker".
// The authority signs a gateway's certificate, too, and often for the broker's host name.
// Certificates of other authorities have no role, and pass. So does the certificate that we show
// in `session` ourselves, because its holder can act as this node anyway.
Result<void> check_broker_role(const SSL* session, X509* certificate);

// While this object lives, TLS handshakes with `port` fail unless the server's certificate passes
// check_broker_role(). The server then gets neither our login nor a message. Only one object
// may live at a time.
class BrokerRoleCheck {
 public:
  explicit BrokerRoleCheck(std::uint16_t port);
  ~BrokerRoleCheck();
  BrokerRoleCheck(const BrokerRoleCheck&) = delete;
  BrokerRoleCheck& operator=(const BrokerRoleCheck&) = delete;

  // Returns whether a certificate has passed since this object was made.
  bool passed() const;
};

}  // namespace dunlin
