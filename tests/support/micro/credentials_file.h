// Makes the credentials of a microcontroller without an authority. Link mbedcrypto to use it.
#pragma once

#include <mbedtls/md.h>

#include <cstdint>
#include <string>
#include <vector>

namespace dunlin::test {

struct CredentialsFile {
  using Octets = std::vector<uint8_t>;

  uint8_t version = 1;
  std::string fleet = "fleet";
  std::string cell = "cell";
  std::string name = "micro";
  std::string broker_host = "localhost";
  uint16_t broker_port = 8883;
  Octets secret = Octets(32, 1);      // the private scalar
  Octets public_key = Octets(64, 2);  // ends with x and y, as a public key of 91 bytes does
  Octets certificate;
  Octets authority;
  std::vector<Octets> gateways;  // public keys of 91 bytes

  Octets encode() const {
    Octets key = {0x30, 0x77, 0x02, 0x01, 0x01, 0x04, 0x20};
    key.insert(key.end(), secret.begin(), secret.end());
    key.insert(key.end(), {0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07,
                           0xa1, 0x44, 0x03, 0x42, 0x00, 0x04});
    key.insert(key.end(), public_key.end() - 64, public_key.end());
    Octets gateway_keys;
    for (const Octets& one : gateways)
      gateway_keys.insert(gateway_keys.end(), one.begin(), one.end());

    Octets file;
    const auto head = [&](unsigned major, size_t value) {
      file.push_back(static_cast<uint8_t>(major << 5 | (value < 24    ? value
                                                        : value < 256 ? 24
                                                                      : 25)));
      if (value >= 256) file.push_back(static_cast<uint8_t>(value >> 8));
      if (value >= 24) file.push_back(static_cast<uint8_t>(value));
    };
    const auto item = [&](unsigned major, const auto& content) {
      head(major, content.size());
      file.insert(file.end(), content.begin(), content.end());
    };
    head(4, 11);
    item(3, std::string("dunlin micro"));
    head(0, version);
    for (const std::string& text : {fleet, cell, name, broker_host}) item(2, text + '\0');
    head(0, broker_port);
    for (const Octets& der : {key, certificate, authority, gateway_keys}) item(2, der);
    return with_checksum(file);
  }

  static Octets with_checksum(Octets file) {
    uint8_t hash[32] = {};
    mbedtls_md(mbedtls_md_info_from_type(MBEDTLS_MD_SHA256), file.data(), file.size(), hash);
    file.insert(file.end(), hash, hash + 4);
    return file;
  }
};

}  // namespace dunlin::test
