#pragma once

// The DNS names that the authority adds to certificates by their role. Nothing resolves them.
namespace dunlin::security {

inline constexpr char kReservedDomain[] = ".dunlin.invalid";

// A microcontroller checks the broker's role with the ordinary name check of its TLS library, even
// if it connects to an IP address.
inline constexpr char kBrokerServerName[] = "broker.dunlin.invalid";

// Members of the fleet ask a gateway for this server name (SNI). The gateway then shows the fleet's
// certificate, and asks for the client's.
inline constexpr char kGatewayServerName[] = "gateway.dunlin.invalid";

}  // namespace dunlin::security
