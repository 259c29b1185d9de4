// Decodes the input as a message that copies history, with and without its signature.
// Its encoding must decode again.
#include "common/security/keys.h"
#include "gateway/history/copy_messages.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  using namespace gateway::history;
  static const auto verifier = security::make_mbedtls_verifier();
  (void)verify_copy_message(input, {}, {{}, nullptr, *verifier});
  const Result<CopyMessage> message = decode_copy_message(input);
  DUNLIN_CHECK(!message.ok() || decode_copy_message(encode_copy_message(*message)).ok());
}
