#pragma once

#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/sha256.h"

namespace dunlin::security {

// A single-use token with which a device joins the fleet. It is written as one line of text,
// `https://HOST[:PORT]#AUTHORITY.ID.SECRET`, with the three parts in hex: 16, 8 and 16 bytes.
struct Token {
  std::string gateway;  // https://HOST[:PORT] at which the device requests its certificate
  NodeId authority;     // id of the fleet's authority, by which the device verifies the gateway
  std::string id;       // 16 hex digits; not secret
  Bytes secret;         // 16 bytes
};

// Makes a token with a random id and secret.
Token make_token(std::string gateway, const NodeId& authority);
std::string write_token(const Token& token);
Result<Token> read_token(std::string_view text);
bool is_gateway_url(std::string_view text);  // https://HOST[:PORT]

// Proves that the sender of a request has the token, without showing the secret: HMAC-SHA-256 of
// the request's text. A gateway that forwards the request cannot replace the key in it.
Hash prove(ByteView secret, std::string_view request);
// Checks a proof that the sender has the token. Compares in constant time.
bool proves(const Hash& proof, ByteView secret, std::string_view request);

}  // namespace dunlin::security
