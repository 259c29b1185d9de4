// Holds the agent's own codec, hashes and ECDSA against tests/support/vectors.
#include "tests/support/vectors/golden.h"

#include "agent/micro/mqtt_messages.h"
#include "agent/micro/stream_values.h"
#include "tests/support/vectors/samples.h"
#include "tests/unit/agent/micro/rig.h"

namespace dunlin::test {
namespace {

constexpr dunlin_micro_field kGreenhouseFields[] = {{"temperature", DUNLIN_MICRO_DECIMAL, 2, "Cel"},
                                                    {"humidity", DUNLIN_MICRO_REAL, 0, "%"},
                                                    {"door", DUNLIN_MICRO_BOOL},
                                                    {"note", DUNLIN_MICRO_TEXT}};
constexpr dunlin_micro_stream kGreenhouse{"greenhouse", kGreenhouseFields, 4};

class MicroGolden : public testing::Test, public MicroRig {
 protected:
  MicroGolden() : MicroRig({32768, 4096, 4}) {
    identity.name = "greenhouse-7";
    identity.secret =
        from_hex("c9afa9d845ba75166b5c215767b1d6934e50c3db36e89b127b8a622b120f6721").value();
    identity.public_key = keys.at("public_key");
    install_credentials();
    config.streams = &kGreenhouse;
    config.stream_count = 1;
  }
  ~MicroGolden() override { micro_uses_ecdsa = false; }

  static micro::Bytes view(ByteView bytes) { return {bytes.data(), bytes.size()}; }
  static std::string hex(micro::Bytes bytes) { return to_hex({bytes.data, bytes.size}); }

  std::string signature_of(const micro::Hash& hash) {
    micro_uses_ecdsa = true;
    micro::Signature signature{};
    EXPECT_EQ(micro::sign(credentials.key, hash, signature), DUNLIN_MICRO_OK);
    return hex(signature);
  }

  const std::map<std::string, Bytes> keys = read_golden("keys.txt");
  const dunlin_micro_value values[2][4] = {
      {dunlin_micro_number(21.53), dunlin_micro_number(61.5), dunlin_micro_bool(false),
       dunlin_micro_text("ok")},
      {dunlin_micro_number(-0.4), dunlin_micro_text(nullptr), dunlin_micro_bool(true),
       dunlin_micro_text("T\xc3\xbcr")}};
  uint8_t buffer[256] = {};
};

TEST_F(MicroGolden, Cbor) {
  for (const auto& [name, bytes] : read_golden("cbor.txt")) {
    micro::Reader in(view(bytes));
    in.skip(1);
    EXPECT_TRUE(in.ok() && in.rest().size == 0) << name;
    if (!name.starts_with("uint_") && !name.starts_with("integer_")) continue;
    const uint64_t number = std::stoull(name.substr(name.find('_') + 1));
    micro::Writer out(buffer, sizeof buffer);
    EXPECT_EQ(hex((name[0] == 'u' ? out.number(number) : out.integer(number)).written()),
              to_hex(bytes));
    EXPECT_EQ(micro::Reader(view(bytes)).item().value, number);
  }
}

TEST_F(MicroGolden, KeysAndSignatures) {
  EXPECT_EQ(credentials.node, to_hex(keys.at("node")));
  for (const std::string text : {"sample", "test"})
    EXPECT_EQ(signature_of(micro::hash_of(view(as_bytes(text)))),
              to_hex(keys.at("signature_" + text)));
  micro::Signature high;  // as RFC 6979 prints it
  micro::Writer(high.data, sizeof high)
      .raw({keys.at("signature_sample").data(), 32})
      .raw(view(
          from_hex("f7cb1c942d657c41d436c7a1b6e29f65f3e900dbb9aff4064dc4ab2f843acda8").value()));
  EXPECT_EQ(
      micro::verify(view(identity.public_key), micro::hash_of(micro::bytes_of("sample")), high),
      DUNLIN_MICRO_BAD_MESSAGE);
}

TEST_F(MicroGolden, SchemasAndCells) {
  const auto entries = read_golden("entries.txt");
  micro::Writer out(buffer, sizeof buffer);
  micro::write_schema(out, kGreenhouse);
  EXPECT_EQ(hex(out.written()), to_hex(ByteView(entries.at("define")).subspan(16)));
  out.truncate(0);
  for (size_t row = 0; row < 2; ++row) {
    out.array(5).number(row * 1'000'000);
    for (size_t i = 0; i < 4; ++i) micro::write_cell(out, kGreenhouseFields[i], values[row][i]);
  }
  EXPECT_EQ(hex(out.written()), to_hex(ByteView(entries.at("samples")).subspan(25)));
}

TEST_F(MicroGolden, TheChainAndSignatureOfASegment) {
  const Bytes segment = read_golden("segments.txt").at("samples_zstd");
  const micro::LogId log{micro::node_id_of(view(identity.public_key)), kTestEpoch.value, 1};
  micro::Chain chain{0, 0, kTestTime / 1000 - 60'000, micro::chain_start(log)};
  for (const Entry& entry : many_entries()) {
    const Rows& row = std::get<Samples>(entry.ops[0]).rows;
    micro::Writer cells(buffer, sizeof buffer);
    cells.integer(static_cast<uint64_t>(row.cell(0, 0).integer));
    micro::write_cell(cells, kGreenhouseFields[1], dunlin_micro_number(row.cell(0, 1).real));
    cells.boolean(row.cell(0, 2).boolean).text(std::string(row.text(row.cell(0, 3))).c_str());
    chain.stamp = entry.hlc.value - 1;
    chain.append({0, 1, 0, 60'000, cells.written()});
  }
  EXPECT_EQ(signature_of(micro::head_statement(log, chain.head, chain.hash)),
            to_hex(ByteView(segment).last(64)));
}

TEST_F(MicroGolden, Messages) {
  micro_uses_ecdsa = true;
  auto messages = read_golden("messages.txt");
  micro::Envelope envelope;
  for (const auto& [name, bytes] : messages) EXPECT_TRUE(envelope.parse(view(bytes))) << name;
  for (const char* const name : {"time_reply", "time_reply_later", "ack"}) {
    ASSERT_TRUE(envelope.parse(view(messages.at(name))));
    EXPECT_EQ(envelope.verify_from(view(identity.public_key)), DUNLIN_MICRO_OK) << name;
    messages.at(name).back() ^= 2;
    EXPECT_EQ(envelope.verify_from(view(identity.public_key)), DUNLIN_MICRO_BAD_MESSAGE) << name;
  }
  micro::Reader ack(envelope.items);
  micro::LogId log{{}, 7, 1};
  ack.bytes_into(log.node.data, sizeof log.node);
  ack.skip(1);
  micro::Held held;
  ASSERT_TRUE(held.parse(ack, log));
  EXPECT_EQ(held.reach(0), 40U);
  EXPECT_EQ(held.reach(49), 49U);
  EXPECT_EQ(held.reach(50), 300U);
}

TEST_F(MicroGolden, TheFlashIsWrittenAndReadAsReleased) {
  boot();
  gateway.utc_ms = kTestTime / 1000;
  dunlin_micro_append(agent(), 0, values[0], 4);
  pass(1000);
  set_time();
  dunlin_micro_append(agent(), 0, values[1], 4);
  while (flash.bytes.back() == 0xff) flash.bytes.pop_back();
  flash.bytes =
      expect_golden(
          "micro_flash.txt",
          "The flash of a microcontroller with the key of keys.txt: 32 KiB, programmed in units of "
          "4 bytes.\nAll further bytes are ff.",
          {{"two_readings",
            "a reading of greenhouse without the time, a TimeAnchor, and a reading with the time",
            flash.bytes}})
          .at("two_readings");
  flash.bytes.resize(port.flash_size, 0xff);
  ASSERT_EQ(boot(), DUNLIN_MICRO_OK);
  deliver();
  const LogId log = gateway.epochs.at(0);
  const auto& control = gateway.logs[log.control()].entries;
  EXPECT_TRUE((std::get<Open>(control.at(1).ops[0]) == Open{identity.public_key, identity.name}));
  const auto& anchor = std::get<TimeAnchor>(control.at(3).ops[0]);
  Rows rows(4);
  for (const auto& [seq, entry] : gateway.logs[log].entries) {
    const auto& samples = std::get<Samples>(entry.ops[0]);
    rows.add_row(samples.rows, 0);
    rows.set_time(seq - 1, samples.base + (samples.boot ? anchor.utc_us - anchor.monotonic_us : 0));
  }
  EXPECT_TRUE(rows == greenhouse_samples().rows);
}

}  // namespace
}  // namespace dunlin::test
