// Decodes the input as a message that copies history. Its encoding must decode again.
#include "gateway/history/copy_messages.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  using namespace gateway::history;
  const Result<CopyMessage> message = decode_copy_message(input);
  DUNLIN_CHECK(!message.ok() || decode_copy_message(encode_copy_message(*message)).ok());
}
