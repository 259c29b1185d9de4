// Decodes the input as a replication message. The encoding is canonical, so re-encoding must give
// the same bytes.
#include "common/core/replication/envelope.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  const Result<replication::Envelope> envelope = replication::decode_envelope(input);
  if (!envelope.ok()) return;
  const Bytes again = replication::encode_envelope(*envelope);
  DUNLIN_CHECK(std::equal(again.begin(), again.end(), input.begin(), input.end()));
}
