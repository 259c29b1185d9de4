#include "common/security/token.h"

extern "C" {  // the header of Mbed TLS 2.28 lacks extern "C"
#include <mbedtls/constant_time.h>
}
#include <mbedtls/md.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/net/host_port.h"
#include "common/base/text/text.h"
#include "common/security/keys.h"

namespace dunlin::security {

namespace {

constexpr std::size_t kIdBytes = 8, kSecretBytes = 16;
constexpr const char* kTokenForm =
    "this is no whole join token, which looks like ROLE.AUTHORITY.ID.SECRET@HOST:PORT";

// Consumes `text` up to and including the separator, and returns the part before it.
std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view part = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(part.size() + 1, text.size()));
  return part;
}

Result<Bytes> take_hex(std::string_view& text, char separator, std::size_t size) {
  Result<Bytes> bytes = from_hex(take_until(text, separator));
  if (!bytes.ok() || bytes->size() != size) return {Errc::malformed, kTokenForm};
  return bytes;
}

}  // namespace

bool is_gateway_url(std::string_view text) {
  const std::string host = HostPort::parse_url(text, "https://").value_or(HostPort()).host;
  return !host.empty() && host.size() <= 253 &&
         lower(host).find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789.-_:") == host.npos;
}

Token make_token(std::vector<std::string> gateways, const NodeId& authority, std::string role) {
  Bytes id(kIdBytes), secret(kSecretBytes);
  random_bytes(id);
  random_bytes(secret);
  return {std::move(gateways), authority, std::move(role), to_hex(id), std::move(secret)};
}

std::string write_token(const Token& token) {
  std::string text =
      token.role + "." + token.authority.to_string() + "." + token.id + "." + to_hex(token.secret);
  for (const std::string& url : token.gateways) {
    const HostPort address = HostPort::parse_url(url, "https://").value_or(HostPort());
    text += &url == &token.gateways.front() ? '@' : ',';
    text += address.host + ":" + std::to_string(address.port.value_or(443));
  }
  return text;
}

Result<Token> read_token(std::string_view text) {
  text = text.substr(0, text.find_last_not_of(" \r\n") + 1);
  Token token;
  token.role = take_until(text, '.');
  DUNLIN_ASSIGN(const Bytes authority, take_hex(text, '.', token.authority.bytes.size()));
  std::copy(authority.begin(), authority.end(), token.authority.bytes.begin());
  DUNLIN_ASSIGN(const Bytes id, take_hex(text, '.', kIdBytes));
  token.id = to_hex(id);
  DUNLIN_ASSIGN(token.secret, take_hex(text, '@', kSecretBytes));
  while (!text.empty()) {
    const std::string address(take_until(text, ','));
    const std::size_t colon = address.rfind(':');
    if (colon == address.npos) return {Errc::malformed, kTokenForm};
    const std::uint16_t port = number_from<std::uint16_t>(address.substr(colon + 1)).value_or(0);
    token.gateways.push_back("https://" + HostPort{address.substr(0, colon)}.bracketed() + ":" +
                             std::to_string(port));
    if (port == 0 || address[0] == '[' || !is_gateway_url(token.gateways.back()))
      return {Errc::malformed, kTokenForm};
  }
  if (token.gateways.empty() ||
      (token.role != "agent" && token.role != "gateway" && token.role != "server"))
    return {Errc::malformed, kTokenForm};
  return token;
}

Hash prove(ByteView secret, std::string_view request) {
  Hash proof{};
  const ByteView bytes = as_bytes(request);
  DUNLIN_CHECK(mbedtls_md_hmac(mbedtls_md_info_from_type(MBEDTLS_MD_SHA256), secret.data(),
                               secret.size(), bytes.data(), bytes.size(), proof.data()) == 0);
  return proof;
}

bool proves(const Hash& proof, ByteView secret, std::string_view request) {
  const Hash right = prove(secret, request);
  return mbedtls_ct_memcmp(proof.data(), right.data(), right.size()) == 0;
}

}  // namespace dunlin::security
