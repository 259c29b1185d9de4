#include "common/base/ids.h"

#include <algorithm>

#include "common/base/big_endian.h"

namespace dunlin {

Result<NodeId> NodeId::from_string(std::string_view hex) {
  DUNLIN_ASSIGN(const Bytes bytes, from_hex(hex));
  NodeId id;
  if (bytes.size() != id.bytes.size()) return {Errc::malformed, "a node id has 32 hex digits"};
  std::copy(bytes.begin(), bytes.end(), id.bytes.begin());
  return id;
}

std::string epoch_text(Epoch epoch) {
  std::array<std::uint8_t, 8> bytes;
  put_be64(bytes.data(), epoch.value);
  return to_hex(bytes);
}

}  // namespace dunlin
