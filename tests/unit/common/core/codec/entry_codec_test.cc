// check: medium -- *EveryFlippedBit*
#include "common/core/codec/entry_codec.h"

#include <gtest/gtest.h>

#include "common/core/log/limits.h"
#include "tests/support/vectors/golden.h"
#include "tests/support/vectors/samples.h"

namespace dunlin {
namespace {

using test::Golden;

struct EntryCase {
  std::string name;
  std::string about;
  Entry entry;
};

std::vector<EntryCase> entry_cases() {
  const Hlc hlc = Hlc::of(1'760'000'000'000, 7);
  const Seal seal{test::kTestEpoch, kSamplesTrack, 42, test::hash_of_byte(0xee)};
  Samples empty{.stream = 1, .boot = {}, .base = -1, .rows = {}};
  return {
      {"empty", "[1, 0, []]", {1, {}, {}}},
      {"open", "Open with the test key, named greenhouse-7", test::control_entries()[0]},
      {"seal", "Seal of epoch 0x0123456789abcdef, track 1 at 42", {3, hlc, {seal}}},
      {"define",
       "Define 1, version 1: greenhouse(temperature, humidity, door, note)",
       {2, hlc, {Define{1, 1, test::greenhouse_schema()}}}},
      {"define_tag",
       "Define 2, version 1: air(room, t), where room is a tag",
       {2, hlc, {Define{2, 1, {"air", {{"room", FieldType::tag}, {"t"}}}}}}},
      {"define_metadata",
       "Define 4, version 1: door(shut), a state with the label Door, where true is Closed",
       {2,
        hlc,
        {Define{4,
                1,
                {"door",
                 {{"shut",
                   FieldType::boolean,
                   "",
                   0,
                   FieldKind::state,
                   "Door",
                   {StateName{"true", "Closed"}}}}}}}}},
      {"define_token",
       "Define 3, version 1: air(t) of the token mast",
       {2, hlc, {Define{3, 1, {"air", {{"t"}}}, "mast"}}}},
      {"define_adopted",
       "Define 3, version 1: air(t) without a token, where t is adopted",
       {2, hlc, {Define{3, 1, {"air", {{"t"}}}, "", {0}}}}},
      {"samples",
       "Samples of stream 1: two rows of decimal, float64, bool, text",
       {4, hlc, {test::greenhouse_samples()}}},
      {"samples_corners",
       "Samples with a boot, a base and offsets that wrap, and the ends of every type",
       {5, hlc, {test::corner_samples()}}},
      {"samples_empty", "Samples without rows", {6, hlc, {empty}}},
      {"lost",
       "Lost of track 1: [1, 10] with 200 readings and [12, 12] with none",
       {7, hlc, {test::sample_lost()}}},
      {"revoke",
       "Revoke of a node of which 300 entries of one log count",
       {9,
        hlc,
        {Revoke{test::test_key()->node(),
                {{test::kTestEpoch, kSamplesTrack, 300, sha256(as_bytes("three hundred"))}}}}}},
      {"time_anchor",
       "TimeAnchor of boot 3",
       {8, hlc, {TimeAnchor{3, "6f9a2b1c", -1, test::kTestTime, 20'000}}}},
      {"time_anchor_with_epoch",
       "TimeAnchor of boot 3 in a former epoch",
       {8,
        hlc,
        {TimeAnchor{3, "", test::kTestTime - 1, test::kTestTime, 20'000, test::kTestEpoch}}}},
      {"unknown",
       "an operation of code 4 that this version keeps without knowing it",
       {9, hlc, {test::sample_unknown()}}},
      {"later_fields",
       "a TimeAnchor of a newer minor version, [8, 3, \"b\", 1, 2, 3, \"sat\"]: kept as it is",
       {10, hlc, {test::later_anchor()}}},
      {"several",
       "Define, Samples, TimeAnchor and an unknown operation in one entry",
       {~Seq{0},
        Hlc{~0ULL},
        {Define{2, 3, {"s", {{"f", FieldType::int64, "", 0}}}}, test::greenhouse_samples(),
         TimeAnchor{}, test::sample_unknown()}}},
  };
}

constexpr std::string_view kEntriesHeader =
    "Canonical entries, [seq, hlc, [* op]]. The public key is that of keys.txt.";

TEST(EntryCodec, MatchesTheGoldenBytes) {
  std::vector<Golden> all;
  for (const EntryCase& c : entry_cases()) all.push_back({c.name, c.about, encode_entry(c.entry)});
  const auto stored = test::expect_golden("entries.txt", kEntriesHeader, all);
  for (const EntryCase& c : entry_cases()) {
    const Result<Entry> decoded = decode_entry(stored.at(c.name));
    ASSERT_TRUE(decoded.ok()) << c.name << ": " << decoded.error().message();
    EXPECT_EQ(*decoded, c.entry) << c.name;
  }
}

TEST(EntryCodec, RefusesTruncationsAndTrailingBytes) {
  for (const EntryCase& c : entry_cases()) {
    Bytes bytes = encode_entry(c.entry);
    for (std::size_t n = 0; n < bytes.size(); ++n) {
      const Result<Entry> cut = decode_entry(ByteView(bytes).first(n));
      ASSERT_FALSE(cut.ok()) << c.name << " cut at " << n;
      EXPECT_EQ(cut.error().code, Errc::truncated)
          << c.name << " cut at " << n << cut.error().message();
    }
    bytes.push_back(0);
    EXPECT_EQ(decode_entry(bytes).error().code, Errc::malformed) << c.name;
  }
}

TEST(EntryCodec, EveryFlippedBitIsRefusedOrAnotherCanonicalEntry) {
  for (const EntryCase& c : entry_cases()) {
    test::for_each_flip(encode_entry(c.entry), [&](const Bytes& flipped, std::size_t bit) {
      const Result<Entry> decoded = decode_entry(flipped);
      if (!decoded.ok()) return;
      EXPECT_EQ(to_hex(encode_entry(*decoded)), to_hex(flipped)) << c.name << " bit " << bit;
      EXPECT_FALSE(*decoded == c.entry) << c.name << " bit " << bit;
    });
  }
}

TEST(EntryCodec, DigestIsOverTheCanonicalBytes) {
  Bytes scratch{1, 2, 3};
  const Entry entry = entry_cases()[4].entry;
  EXPECT_EQ(entry_digest(entry, scratch), sha256(encode_entry(entry)));
  EXPECT_EQ(scratch, encode_entry(entry));
}

Bytes op_bytes(const Op& op) {
  Bytes out;
  CborWriter writer(out);
  encode_op(writer, op);
  return out;
}

TEST(EntryCodec, KeepsOperationsWithExtraFieldsAndRefusesMissingFields) {
  for (const EntryCase& c : entry_cases()) {
    for (const Op& op : c.entry.ops) {
      if (std::holds_alternative<UnknownOp>(op)) continue;
      // The last items of a Define are optional, so extra fields follow them.
      const auto with_token = [](Op changed, const char* token) {
        if (auto* const define = std::get_if<Define>(&changed)) {
          define->token = token;
          define->adopted = Bytes(define->token.empty() ? 0 : 1);
        }
        return op_bytes(changed);
      };
      const Bytes bytes = with_token(op, "");
      Bytes longer = with_token(op, "mast");
      longer[0] += 1;
      EXPECT_EQ(decode_op(longer).error().code, Errc::truncated) << c.name;
      longer.push_back(0);
      const Result<Op> later = decode_op(longer);
      ASSERT_TRUE(later.ok()) << c.name;
      EXPECT_EQ(*later, Op(UnknownOp{bytes[1], longer})) << c.name;
      EXPECT_EQ(op_bytes(*later), longer) << c.name;
      Bytes shorter{static_cast<std::uint8_t>(bytes[0] - 1), bytes[1]};
      shorter.resize(shorter.size() + (shorter[0] & 0x1f) - 1);
      EXPECT_EQ(decode_op(shorter).error().code, Errc::malformed) << c.name;
    }
  }
}

TEST(EntryCodec, UnknownOperationsAreKeptWhole) {
  for (const char* digits : {"8104", "8205a0", "820500", "821863820102", "8119ffff", "81186fff"}) {
    const Bytes bytes = *from_hex(digits);
    const Result<Op> op = decode_op(bytes);
    const std::string_view text(digits);
    // Two inputs are invalid: one contains a CBOR map, and the other has a trailing byte.
    if (text == "8205a0" || text == "81186fff") {
      EXPECT_EQ(op.error().code, Errc::malformed) << digits;
      continue;
    }
    ASSERT_TRUE(op.ok()) << digits;
    ASSERT_TRUE(std::holds_alternative<UnknownOp>(*op)) << digits;
    EXPECT_EQ(op_bytes(*op), bytes);
  }
}

TEST(EntryCodec, UnknownOperationsAreCounted) {
  const Hlc hlc;
  EXPECT_EQ(count_unknown({1, hlc, {}}), 0U);
  EXPECT_EQ(count_unknown({1, hlc, {test::sample_unknown(), Open{}, test::later_anchor()}}), 2U);
}

TEST(EntryCodec, RefusesMalformedOperations) {
  const std::string h32(64, '0'), h31(62, '0');
  const std::string long_name = "7881" + std::string(129 * 2, '6');
  const std::pair<std::string, const char*> refused[] = {
      {"80", "an operation without a code"},
      {"01", "an operation that is no list"},
      {"8120", "a negative code"},
      {"8300"
       "00"
       "60",
       "Open with a number for a key"},
      {"830040" + long_name, "a name beyond 128 bytes"},
      {"8501"
       "00"
       "01"
       "01"
       "581f" +
           h31,
       "Seal with a short hash"},
      {"8502"
       "01"
       "01"
       "6161"
       "80",
       "Define without fields"},
      {"8502"
       "01"
       "01"
       "6161"
       "81"
       "84"
       "6161"
       "06"
       "60"
       "00",
       "a field of an unknown type"},
      {"8502"
       "01"
       "01"
       "6161"
       "81"
       "84"
       "6161"
       "02"
       "60"
       "13",
       "19 decimals"},
      {"8403"
       "01"
       "00"
       "81"
       "81"
       "00",
       "a row without cells"},
      {"8403"
       "01"
       "00"
       "82"
       "820001"
       "83000102",
       "rows of different length"},
      {"8403"
       "01"
       "00"
       "81"
       "820040",
       "a cell of bytes"},
      {"8403"
       "01"
       "00"
       "81"
       "820080",
       "a cell that is a list"},
      {"8403"
       "01"
       "00"
       "81"
       "82001bffffffffffffffff",
       "an integer beyond 64 bits signed"},
      {"8403"
       "01"
       "8103"
       "00"
       "80",
       "a boot in a list of its own"},
      {"8307"
       "01"
       "81"
       "85"
       "00"
       "01"
       "5820" +
           h32 + "5820" + h32 + "00",
       "lost from 0"},
      {"8307"
       "01"
       "81"
       "85"
       "02"
       "01"
       "5820" +
           h32 + "5820" + h32 + "00",
       "lost backwards"},
      {"8307"
       "01"
       "81"
       "85"
       "01"
       "1b4000000000000001"
       "5820" +
           h32 + "5820" + h32 + "00",
       "lost beyond 2^62"},
      {"8307"
       "01"
       "82"
       "85"
       "01"
       "02"
       "5820" +
           h32 + "5820" + h32 +
           "00"
           "85"
           "02"
           "03"
           "5820" +
           h32 + "5820" + h32 + "00",
       "lost ranges that overlap"},
      {"8501"
       "01"
       "01"
       "1b4000000000000001"
       "5820" +
           h32,
       "a seal beyond 2^62"},
      {"8304"
       "20"
       "a0",
       "a map in an unknown operation"},
  };
  for (const auto& [digits, why] : refused) {
    const Result<Op> op = decode_op(*from_hex(digits));
    ASSERT_FALSE(op.ok()) << why;
    EXPECT_EQ(op.error().code, Errc::malformed) << why << ": " << op.error().message();
  }
}

TEST(EntryCodec, RefusesEntriesAboveTheLimit) {
  Entry entry{1, {}, {Open{Bytes(kEntryBytesMax, 0), ""}}};
  EXPECT_EQ(decode_entry(encode_entry(entry)).error().code, Errc::too_large);
  const std::size_t over = encode_entry(entry).size() - kEntryBytesMax;
  std::get<Open>(entry.ops[0]).public_key.resize(kEntryBytesMax - over);
  ASSERT_EQ(encode_entry(entry).size(), kEntryBytesMax);
  EXPECT_TRUE(decode_entry(encode_entry(entry)).ok());
}

TEST(EntryCodec, BoundsNestingOfUnknownOperations) {
  Bytes deep{0x82, 0x04};
  deep.insert(deep.end(), 7, 0x81);
  deep.push_back(0x00);
  EXPECT_TRUE(decode_op(deep).ok());
  deep.insert(deep.begin() + 2, 0x81);
  EXPECT_EQ(decode_op(deep).error().code, Errc::malformed);
}

}  // namespace
}  // namespace dunlin
