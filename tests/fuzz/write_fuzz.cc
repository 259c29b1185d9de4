// Fuzzes the body of /write. The input is first taken for gzip data. Then it must give the same
// readings as a whole, in pieces, compressed, and without the cache of series.
#include "common/api/write/posted_body.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/gzip.h"
#include "tests/support/listing_appender.h"

namespace dunlin::fuzz {

namespace {

std::string outcome(std::string_view bytes, bool gzip, std::size_t piece) {
  test::ListingAppender appender;
  const auto body =
      *api::PostedBody::open(appender, {.gzip = gzip, .database = "d", .precision = "ns"});
  for (bool last = false; !last; bytes.remove_prefix(std::min(piece, bytes.size()))) {
    last = bytes.size() <= piece;
    if (!body->feed(bytes.substr(0, piece), last).ok()) return "failed";
  }
  return appender.lines() + std::to_string(body->counts().refused);
}

}  // namespace

void take(ByteView input) {
  const std::string text(as_text(input));
  const std::size_t piece = 1 + text.size() % 7;
  std::string damaged = test::gzip(text);
  if (!text.empty()) damaged[input.back() % damaged.size()] ^= text.front();
  for (const std::string& bytes : {text, damaged}) outcome(bytes, true, piece);
  ingest::SeriesCache::shared().reset(0);
  const std::string whole = outcome(text, false, text.size());
  ingest::SeriesCache::shared().reset(1024);
  DUNLIN_CHECK(whole == outcome(text, false, piece));
  DUNLIN_CHECK(whole == outcome(test::gzip(text), true, piece));
}

}  // namespace dunlin::fuzz
