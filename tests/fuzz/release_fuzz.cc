// Reads the input as each text and message of an update. What parses must survive a round trip.
#include "common/fleet/update/handover.h"
#include "common/fleet/update/transfer.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  using namespace update;
  static const auto key = security::NodeKey::generate().value();
  DUNLIN_CHECK(!open_release(input, {}).ok());
  if (const auto release = read_release(input); release.ok()) {
    (void)check_succeeds(*release, {release->target, "0.2.0", 0});
    const Result<Bytes> again = sign_release(*release, *key, {});
    DUNLIN_CHECK(again.ok() && *read_release(*again) == *release);
  }
  if (const Result<Piece> piece = read_piece(input); piece.ok())
    DUNLIN_CHECK(as_text(write_piece(*piece)) == as_text(input));
  if (const Result<Request> request = read_request(as_text(input)); request.ok())
    DUNLIN_CHECK(*read_request(write_request(*request)) == *request);
  (void)read_status(as_text(input));
}
