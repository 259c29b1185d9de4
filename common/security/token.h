#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/sha256.h"

namespace dunlin::security {

// A token with which nodes join the fleet. It is one word that a shell leaves alone:
// `ROLE.AUTHORITY.ID.SECRET@HOST:PORT[,HOST:PORT]...`. The three parts in the middle are hex, of
// 16, 8 and 16 bytes. An IPv6 address has no brackets.
struct Token {
  std::vector<std::string> gateways;  // https://HOST:PORT; at least one, to be tried in this order
  NodeId authority;  // id of the fleet's authority, by which the node verifies the gateway
  std::string role;  // "agent", "gateway" or "server". The authority ignores this copy.
  std::string id;    // 16 hex digits; not secret
  Bytes secret;      // 16 bytes
};

// Makes a token with a random id and secret. Each gateway must pass is_gateway_url().
Token make_token(std::vector<std::string> gateways, const NodeId& authority,
                 std::string role = "agent");
std::string write_token(const Token& token);
// Ignores white space at the end. The error, `malformed`, does not repeat the text.
Result<Token> read_token(std::string_view text);
bool is_gateway_url(std::string_view text);  // https://HOST[:PORT]

// Proves that the sender of a request has the token, without showing the secret: HMAC-SHA-256 of
// the request's text. A gateway that forwards the request cannot replace the key in it.
Hash prove(ByteView secret, std::string_view request);
// Checks a proof that the sender has the token. Compares in constant time.
bool proves(const Hash& proof, ByteView secret, std::string_view request);

}  // namespace dunlin::security
