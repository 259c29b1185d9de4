// Parses the input as an enrolment token. Serialising and reparsing it must give the same token.
#include "common/security/token.h"

#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  const Result<security::Token> token = security::read_token(as_text(input));
  if (!token.ok()) return;
  const Result<security::Token> again = security::read_token(security::write_token(*token));
  DUNLIN_CHECK(again.ok() && again->gateways == token->gateways && again->id == token->id);
  DUNLIN_CHECK(again->authority == token->authority && again->secret == token->secret);
}
