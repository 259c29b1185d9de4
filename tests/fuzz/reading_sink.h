#pragma once

#include "common/core/codec/entry_codec.h"
#include "common/core/log/limits.h"
#include "common/core/replication/origin/stream_mapping.h"
#include "common/inputs/intake.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

// Checks that readings match their stream's schema and survive an encode/decode round trip.
class ReadingSink final : public inputs::InputSink {
 public:
  ingest::Stamp now() override { return {1'700'000'000'000'000, false}; }

  Result<void> append(const StreamSchema& schema, Rows rows, bool) override {
    DUNLIN_CHECK(!rows.empty());
    const auto mapping = replication::map_stream(schema, rows, {}, 1);
    DUNLIN_CHECK(mapping.ok());
    const replication::RowCheck checked = replication::check_rows(*mapping, rows);
    DUNLIN_CHECK(checked.fits && !checked.error);
    Samples samples{1, {}, 0, Rows(schema.fields.size())};
    replication::add_rows(*mapping, rows, 0, rows.size(), samples);
    check({1, {}, {mapping->latest}});
    check({2, {}, {std::move(samples)}});
    return {};
  }
  void report(const std::string& where, const Error& error, std::uint64_t) override {
    DUNLIN_CHECK(!where.empty() && !error.message().empty());
  }
  void waiting(std::optional<std::chrono::microseconds>) override {}

 private:
  static void check(const Entry& entry) {
    const Bytes bytes = encode_entry(entry);
    const Result<Entry> again = decode_entry(bytes);
    DUNLIN_CHECK(again.ok() ? *again == entry : bytes.size() > kEntryBytesMax);
  }
};

inline inputs::InputFormat input_format(std::string_view keys) {
  auto document = config::Document::parse(keys, "fuzz.toml", {});
  DUNLIN_CHECK(document.ok());
  config::Table& table = document->root();
  const auto format = inputs::InputFormat::from(table, inputs::format_key(table), "stream");
  DUNLIN_CHECK(document->errors().empty());
  return format;
}

// Parses a text in two chunks, as if it came from a connection.
inline void take_lines(const inputs::InputFormat& format, std::string_view text) {
  ReadingSink sink;
  ingest::SelfDefiningStreams streams;
  inputs::Intake intake(format, "fuzz", streams, sink);
  DUNLIN_CHECK(intake.feed(text.substr(0, text.size() / 2)).ok());
  DUNLIN_CHECK(intake.feed(text.substr(text.size() / 2)).ok());
  DUNLIN_CHECK(intake.finish().ok() && streams.flush(sink).ok());
}

}  // namespace dunlin::fuzz
