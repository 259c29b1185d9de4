// Round-trips random messages. Truncated encodings must be rejected, and a flipped bit must be
// rejected or decode to a different message.
//
// check: medium
#include "common/core/replication/envelope.h"
#include "tests/support/generators.h"

namespace dunlin::replication {
namespace {

Hello any_hello() {
  Hello hello;
  hello.node = dunlin::test::any_log().node;
  hello.public_key = dunlin::test::any_bytes(40);
  hello.name = dunlin::test::any_text();
  hello.role = static_cast<Role>(dunlin::test::below(2));
  hello.state = static_cast<NodeState>(dunlin::test::below(2));
  for (std::uint64_t n = dunlin::test::below(4); n > 0; --n) {
    hello.heads.push_back({Epoch{dunlin::test::any_uint()}, Track{dunlin::test::any_uint()},
                           dunlin::test::any_seq()});
  }
  hello.minor = dunlin::test::any_uint();
  for (std::uint64_t n = dunlin::test::below(3); n > 0; --n)
    hello.capabilities.push_back(dunlin::test::any_text());
  hello.nonce = Nonce{dunlin::test::any_uint()};
  hello.counter = dunlin::test::any_uint();
  hello.signature.fill(static_cast<std::uint8_t>(dunlin::test::below(256)));
  return hello;
}

Vector any_vector() {
  Vector vector;
  std::set<LogId> logs;
  for (std::uint64_t n = dunlin::test::below(4); n > 0; --n) logs.insert(dunlin::test::any_log());
  for (const LogId& log : logs) {
    const Seq head = dunlin::test::any_seq();
    vector.logs.push_back({log, head, dunlin::test::any_hash(), dunlin::test::any_set(head)});
  }
  vector.whole = dunlin::test::below(2) == 0;
  return vector;
}

Fetch any_fetch() {
  Fetch fetch{dunlin::test::any_uint() | 1, dunlin::test::any_uint(), {}};
  for (std::uint64_t n = dunlin::test::below(4); n > 0; --n) {
    fetch.wants.push_back({dunlin::test::any_log(), dunlin::test::any_set(kSeqMax)});
  }
  return fetch;
}

Segments any_segments() {
  Segments segments{static_cast<Lane>(dunlin::test::below(2)),
                    dunlin::test::any_uint(),
                    dunlin::test::one_in(2),
                    {}};
  for (std::uint64_t n = dunlin::test::below(3); n > 0; --n) {
    segments.segments.push_back(std::make_shared<const Bytes>(dunlin::test::any_bytes(100)));
  }
  return segments;
}

Message any_message() {
  switch (dunlin::test::below(4)) {
    case 0:
      return any_hello();
    case 1:
      return any_vector();
    case 2:
      return any_fetch();
    default:
      return any_segments();
  }
}

LaterFields any_later() {
  LaterFields later{dunlin::test::below(3), {}};
  CborWriter writer(later.cbor);
  for (std::uint64_t n = later.items; n > 0; --n)
    dunlin::test::one_in(2) ? writer.null() : writer.text(dunlin::test::any_text());
  return later;
}

RC_GTEST_PROP(RoundTrip, MessagesReadBack, ()) {
  const Envelope envelope{Nonce{dunlin::test::any_uint()}, dunlin::test::any_uint(), any_message(),
                          any_later()};
  dunlin::test::expect_canonical(encode_envelope(envelope), decode_envelope, encode_envelope);
}

}  // namespace
}  // namespace dunlin::replication
