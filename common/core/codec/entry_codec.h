#pragma once

#include "common/core/codec/cbor.h"
#include "common/core/log/entry.h"

namespace dunlin {

// Encodes entries as canonical CBOR: [seq, hlc, [* op]], op = [code, ...]. The CDDL is in
// docs/reference/wire_format.md.

void encode_op(CborWriter& writer, const Op& op);
// Decodes an operation strictly. Returns an UnknownOp if the operation code is unknown or the
// operation has more fields than this version defines.
Result<Op> decode_op(ByteView cbor);

Bytes encode_entry(const Entry& entry);
// Returns `too_large` if the encoded entry exceeds kEntryBytesMax.
Result<Entry> decode_entry(ByteView cbor);

// Returns SHA-256(canonical(entry)). Leaves the canonical bytes in `scratch`, whose memory is
// reused.
Hash entry_digest(const Entry& entry, Bytes& scratch);

// Returns views into an encoded Define, which are empty if it is malformed. Equal schemas have
// equal bytes.
struct DefineParts {
  std::string_view schema, token;
};
DefineParts split_define(ByteView cbor);

}  // namespace dunlin
