#pragma once

namespace dunlin {

// The reason of a disconnect after the broker has refused a subscription.
inline constexpr const char* kSubscriptionRefused = "subscription_refused";
// The reason of a disconnect if a connection was dead after a long silence, as behind a NAT. The
// transport then connects again at once.
inline constexpr const char* kConnectionForgotten = "connection_forgotten";
// The reason of a failed attempt if the broker is there, but may lack our version of MQTT.
inline constexpr const char* kProtocolRefused = "protocol_refused";
// The reason of a failed attempt if the broker has rejected our certificate.
inline constexpr const char* kCertificateRefused = "certificate_refused";

}  // namespace dunlin
