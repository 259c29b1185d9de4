// Decodes the input as a change to replicated tables. Re-encoding must give the same bytes.
#include "common/tables/change.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  const Result<tables::Change> change = tables::decode_change(input);
  if (!change.ok()) return;
  const Bytes again = tables::encode_change(*change).cbor;
  DUNLIN_CHECK(std::equal(again.begin(), again.end(), input.begin(), input.end()));
}
