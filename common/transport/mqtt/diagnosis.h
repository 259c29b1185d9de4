#pragma once

#include "common/transport/mqtt/broker_url.h"
#include "dunlin/transport.h"

namespace dunlin {

// Finds out why a connection failed, because the Paho MQTT library reports no cause. Tries DNS, TCP
// and TLS one after another. Returns `untrusted` when the certificate of either side is not
// accepted, else `not_connected`. May take 2 s for each address of the host and 2 s for TLS, plus
// the name lookup. Sends no MQTT.
Error explain_failure(const BrokerUrl& url, const TransportOptions& options);

// These functions check that OpenSSL can read the configured PEM files. They return `config` with
// the name of an unreadable file. An empty `ca_file` means the system's authorities. Empty
// `cert_file` and `key_file` mean no client certificate.
Result<void> check_authorities(const std::string& ca_file);
Result<void> check_certificate(const std::string& cert_file, const std::string& key_file);

}  // namespace dunlin
