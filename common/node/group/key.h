#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

#include "common/node/group/frames.h"

namespace dunlin::group {

// The secret of a group, and all that a peer computes from it. Each use has a key of its own, by
// HKDF-SHA-256. "Groups" in docs/reference/wire_format.md defines the bytes. Thread-safe.
class Key {
 public:
  using Secret = std::array<std::uint8_t, 32>;
  using Challenge = std::array<std::uint8_t, 16>;
  using Nonce = std::array<std::uint8_t, 12>;

  // Reads the text of make_group_key(), with any white space around it. Errors:
  // `invalid_argument`, whose message repeats nothing of the text.
  static Result<Key> parse(std::string_view text);
  static std::string text_of(const Secret& secret);

  const Secret& for_tls() const { return tls_; }
  // Returns the answer with which a caller proves that it has the key, before TLS begins.
  Challenge answer(const Challenge& challenge) const;

  // Encrypts an announcement. It is valid only from the IP address of `sender`, so a stranger who
  // repeats it attracts no links. `nonce` must be random.
  Bytes seal(const Greeting& greeting, const Address& sender, const Nonce& nonce) const;
  // Returns nothing for a datagram of another group, or for any other bytes.
  std::optional<Greeting> open(ByteView datagram, const Address& sender) const;

 private:
  Key() = default;
  Secret tls_{}, challenges_{}, announcements_{};
};

}  // namespace dunlin::group
