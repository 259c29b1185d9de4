#pragma once

#include "common/node/transport/mqtt/broker_url.h"
#include "common/node/transport/mqtt/link_meter.h"
#include "dunlin/transport.h"

namespace dunlin {

// Finds out why a connection failed, because the Paho MQTT library reports no cause. Tries DNS, TCP
// and TLS one after another. Returns `untrusted` when the certificate of either side is not
// accepted, else `not_connected`. May take 2 s for each address of the host and 2 s for TLS, plus
// the name lookup; more on a slow link. Sends no MQTT. `meter` counts the bytes.
Error explain_failure(const BrokerUrl& url, const TransportOptions& options, LinkMeter& meter);

// Returns an estimate of the bytes that looking up the broker's address takes.
std::uint64_t lookup_bytes(const BrokerUrl& url);

// These functions check that OpenSSL can read the configured PEM files. They return `config` with
// the name of an unreadable file. An empty `ca_file` means the system's authorities. Empty
// `cert_file` and `key_file` mean no client certificate.
Result<void> check_authorities(const std::string& ca_file);
Result<void> check_certificate(const std::string& cert_file, const std::string& key_file);

}  // namespace dunlin
