// Gives a peer of a group hostile frames and announcements, and the bytes of a stranger's call.
#include <sys/socket.h>

#include "common/base/check.h"
#include "common/node/group/link.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

namespace {

using namespace group;

void decode_frames(ByteView input) {
  for (ByteView before = input;; before = input) {
    const Result<std::optional<Frame>> frame = take_frame(input);
    if (!frame.ok() || !*frame) return;
    const Bytes& body = (*frame)->body;
    DUNLIN_CHECK(
        std::ranges::equal(encode_frame(**frame), before.first(before.size() - input.size())));
    if (const auto contacts = decode_contacts(body); contacts.ok())
      DUNLIN_CHECK(encode_contacts(*contacts) == body);
    if (const auto greeting = decode_greeting(body); greeting.ok())
      DUNLIN_CHECK(*decode_greeting(encode_greeting(*greeting)) == *greeting);
  }
}

// With `answers`, the stranger has had the challenge answered by a member, and so reaches TLS.
void call(const Key& key, ByteView input, bool answers) {
  int ends[2];
  DUNLIN_CHECK(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0);
  const FileDescriptor stranger(ends[0]);
  Link link(FileDescriptor(ends[1]), SecureSocket::Side::acceptor, key, {});
  Key::Challenge challenge{};
  DUNLIN_CHECK(link.receive({}).ok() && ::recv(ends[0], challenge.data(), 16, 0) == 16);
  if (answers) ::send(ends[0], key.answer(challenge).data(), 16, MSG_NOSIGNAL);
  ::send(ends[0], input.data(), input.size(), MSG_NOSIGNAL);
  const Result<std::vector<Frame>> frames = link.receive({});
  DUNLIN_CHECK(!frames.ok() || frames->empty());
  DUNLIN_CHECK(answers || (link.socket().is_stranger() && link.socket().sent() == 16));
}

}  // namespace

void take(ByteView input) {
  static const Key key = *Key::parse(Key::text_of({}));
  decode_frames(input);
  DUNLIN_CHECK(!key.open(input, {}));
  (void)Key::parse(as_text(input));
  call(key, input, false);
  call(key, input, true);
}

}  // namespace dunlin::fuzz
