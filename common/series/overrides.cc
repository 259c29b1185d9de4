#include "common/series/overrides.h"

#include "common/base/files.h"
#include "common/core/codec/cbor.h"
#include "common/series/snapshot.h"

namespace dunlin::query {

namespace {

Result<Overrides> decode_overrides(ByteView bytes) {
  Overrides all;
  for (CborReader reader(bytes); !reader.at_end();) {
    Override& each = all.emplace_back();
    DUNLIN_TRY(reader.array_of(5));
    DUNLIN_ASSIGN(each.stream, reader.text());
    DUNLIN_ASSIGN(const std::uint64_t kind, reader.uint());
    // A kind of a later release counts as a correction, so that the stream's answers warn.
    if (kind <= static_cast<std::uint64_t>(FieldKind::state))
      each.kind = static_cast<FieldKind>(kind);
    DUNLIN_ASSIGN(each.field, reader.text());
    DUNLIN_ASSIGN(each.times.first, reader.integer());
    DUNLIN_ASSIGN(each.times.last, reader.integer());
  }
  return all;
}

}  // namespace

Bytes encode_overrides(const Overrides& overrides) {
  Bytes bytes;
  CborWriter writer(bytes);
  for (const Override& each : overrides) {
    writer.array(5);
    writer.text(each.stream);
    writer.uint(static_cast<std::uint64_t>(each.kind));
    writer.text(each.field);
    writer.integer(each.times.first);
    writer.integer(each.times.last);
  }
  return bytes;
}

Overrides overrides_beside(const std::string& log_path) {
  const Result<std::string> stored =
      read_small_file(log_path.substr(0, log_path.rfind('/') + 1) + kOverridesFile);
  if (!stored.ok()) return stored.error().code == Errc::not_found ? Overrides() : Overrides(1);
  Result<Overrides> decoded = decode_overrides(as_bytes(*stored));
  return decoded.ok() ? *std::move(decoded) : Overrides(1);
}

void warn_of_unknown_corrections(Snapshot& snapshot, std::string_view stream, TimeSpan times) {
  for (const Override& each : snapshot.overrides) {
    if (each.kind != FieldKind::unknown || !each.times.overlaps(times) ||
        (!stream.empty() && !each.stream.empty() && stream != each.stream))
      continue;
    static const std::string kSentence =
        "This device shows its readings as they were written. Ask a gateway, which has corrections "
        "of";
    snapshot.read_set.warn(kSentence, each.stream.empty() ? "some streams" : each.stream);
  }
}

}  // namespace dunlin::query
