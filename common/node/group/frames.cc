#include "common/node/group/frames.h"

#include <algorithm>

namespace dunlin::group {

namespace {

constexpr std::size_t kHeadBytes = 4, kGreetingBytes = 43, kContactBytes = 34;

// Appends a big-endian number of `size` bytes.
void put(Bytes& out, std::uint64_t number, int size) {
  while (size-- > 0) out.push_back(static_cast<std::uint8_t>(number >> (8 * size)));
}
void put(Bytes& out, ByteView bytes) {
  out.insert(out.end(), bytes.begin(), bytes.end());
}

// These functions remove bytes from the front of `input`, which must have enough.
std::uint64_t take(ByteView& input, std::size_t size) {
  std::uint64_t number = 0;
  for (const std::uint8_t byte : input.first(size)) number = number << 8 | byte;
  input = input.subspan(size);
  return number;
}
void take(ByteView& input, std::array<std::uint8_t, 16>& out) {
  std::ranges::copy(input.first(out.size()), out.begin());
  input = input.subspan(out.size());
}

}  // namespace

Bytes encode_frame(const Frame& frame) {
  Bytes out;
  out.reserve(kHeadBytes + frame.body.size());
  put(out, static_cast<std::uint8_t>(frame.kind), 1);
  put(out, frame.body.size(), 3);
  put(out, frame.body);
  return out;
}

Result<std::optional<Frame>> take_frame(ByteView& input) {
  if (input.size() < kHeadBytes) return std::optional<Frame>();
  ByteView rest = input;
  const auto kind = static_cast<Frame::Kind>(take(rest, 1));
  const auto size = static_cast<std::size_t>(take(rest, 3));
  if (size > kFrameBytesMax) return {Errc::too_large, "a frame is larger than 1 MiB"};
  if (rest.size() < size) return std::optional<Frame>();
  input = rest.subspan(size);
  rest = rest.first(size);
  return std::optional(Frame{kind, Bytes(rest.begin(), rest.end())});
}

Bytes encode_greeting(const Greeting& greeting) {
  Bytes out;
  put(out, greeting.node.bytes);
  put(out, greeting.instance, 8);
  put(out, greeting.listens.ip);
  put(out, greeting.listens.port, 2);
  put(out, greeting.links, 1);
  return out;
}

Result<Greeting> decode_greeting(ByteView body) {
  if (body.size() < kGreetingBytes) return {Errc::malformed, "a greeting is too short"};
  Greeting greeting;
  take(body, greeting.node.bytes);
  greeting.instance = take(body, 8);
  take(body, greeting.listens.ip);
  greeting.listens.port = static_cast<std::uint16_t>(take(body, 2));
  greeting.links = static_cast<std::uint8_t>(take(body, 1));
  return greeting;
}

Bytes encode_contacts(const std::vector<Contact>& contacts) {
  Bytes out;
  for (const Contact& contact : contacts) {
    put(out, contact.node.bytes);
    put(out, contact.address.ip);
    put(out, contact.address.port, 2);
  }
  return out;
}

Result<std::vector<Contact>> decode_contacts(ByteView body) {
  if (body.size() % kContactBytes != 0 || body.size() > kContactsMax * kContactBytes)
    return {Errc::malformed, "a list of contacts has a wrong length"};
  std::vector<Contact> contacts(body.size() / kContactBytes);
  for (Contact& contact : contacts) {
    take(body, contact.node.bytes);
    take(body, contact.address.ip);
    contact.address.port = static_cast<std::uint16_t>(take(body, 2));
  }
  return contacts;
}

}  // namespace dunlin::group
