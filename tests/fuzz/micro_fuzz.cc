// Reads the input as operations on the agent for microcontrollers. Hostile messages get valid
// signatures, and hostile records and credentials get valid checksums.
#include <fuzzer/FuzzedDataProvider.h>

#include "agent/micro/mqtt_messages.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/micro/board.h"
#include "tests/support/micro/fast_signature.h"

namespace dunlin::fuzz {
namespace {

constexpr dunlin_micro_field kFields[] = {
    {"a", DUNLIN_MICRO_DECIMAL, 3}, {"b", DUNLIN_MICRO_REAL}, {"c", DUNLIN_MICRO_TAG}};

micro::Bytes view(ByteView bytes) {
  return {bytes.data(), bytes.size()};
}

class Attack {
 public:
  explicit Attack(ByteView input) : in_(input.data(), input.size()) {
    board_.config.streams = &stream_;
    board_.config.stream_count = 1;
    restart();
  }

  void run() {
    static constexpr void (Attack::* kOperations[])() = {
        &Attack::restart,      &Attack::append,       &Attack::poll,
        &Attack::acknowledge,  &Attack::tell_time,    &Attack::send_unsigned,
        &Attack::damage_flash, &Attack::forge_record, &Attack::forge_credentials};
    for (int i = 0; i < 32 && in_.remaining_bytes() > 0; ++i)
      (this->*in_.PickValueInArray(kOperations))();
    poll();
    DUNLIN_CHECK(board_.flash.violation.empty());
  }

 private:
  uint8_t byte() { return in_.ConsumeIntegral<uint8_t>(); }
  uint64_t number() {
    return byte() < 224 ? byte() % 8U : in_.ConsumeIntegral<uint64_t>() >> byte() % 64;
  }

  // Overwrites, inserts or removes a few bytes, or none.
  Bytes mutate(micro::Bytes original) {
    Bytes bytes(original.data, original.data + original.size);
    while (byte() >= 160) {
      const auto at = bytes.begin() + in_.ConsumeIntegralInRange<ptrdiff_t>(0, std::ssize(bytes));
      uint8_t buffer[9];
      const micro::Bytes item =
          micro::Writer(buffer, sizeof buffer)
              .head(static_cast<micro::Major>(byte() < 128 ? 0 : byte() % 8), number())
              .written();
      bytes.insert(bytes.erase(at, at + std::min<ptrdiff_t>(byte() % 4, bytes.end() - at)),
                   item.data, item.data + item.size);
    }
    return {bytes.begin(), bytes.end()};  // without spare capacity, which would hide an overrun
  }

  void restart() {
    board_.config.woke = in_.ConsumeBool();
    stream_.field_count = 1 + byte() % 3U;
    board_.open();
    dunlin_micro_set_connected(board_.agent(), true);
    poll();
  }

  void append() {
    const std::string text = in_.ConsumeBytesAsString(byte() % 5U) + std::string(byte(), 'x');
    for (int left = 1 + byte() % 32; left > 0; --left) {
      const dunlin_micro_value values[] = {dunlin_micro_integer(left),
                                           dunlin_micro_number(1.0 / left),
                                           dunlin_micro_text(text.c_str())};
      dunlin_micro_append(board_.agent(), 0, values, stream_.field_count);
    }
  }

  // Polls, and learns from the agent's messages what the answers must repeat.
  void poll() {
    board_.clock_ms += uint64_t{1} << byte() % 20;
    for (int i = 0; i < 20 && dunlin_micro_poll(board_.agent()) == 0; ++i) continue;
    for (const Bytes& payload : board_.published) {
      micro::Envelope envelope;
      DUNLIN_CHECK(envelope.parse(view(payload)));
      nonce_ = micro::Reader(envelope.instance).number();
      micro::Reader items(envelope.items);
      if (envelope.type == micro::Type::time_query) request_ = items.number();
      if (envelope.type != micro::Type::vector) continue;
      for (uint64_t track = 0, logs = items.array(); track < logs; ++track) {
        items.array();
        items.bytes_into(node_.data, sizeof node_);
        epoch_ = items.number();
        items.skip(1);
        heads_[track] = items.number();
        items.bytes_into(hashes_[track].data, sizeof(micro::Hash));
        items.skip(1);
      }
    }
    board_.published.clear();
  }

  void send(const Bytes& payload) {
    uint8_t sender[32];
    micro::Writer(sender, sizeof sender).hex(gateway_);
    board_.receive({std::begin(sender), std::end(sender)}, payload);
    poll();
  }

  void send_signed(micro::Type type, const char* label, const Bytes& items) {
    const Bytes head{0x85, static_cast<uint8_t>(type)};
    micro::Writer out(buffer_, sizeof buffer_);
    out.raw(micro::bytes_of(label)).raw(view(head)).bytes(gateway_).raw(view(items));
    const auto signature =
        test::fast_signature(board_.identity.gateways[0], micro::hash_of(out.written()).data);
    out.truncate(0);
    out.array(5)
        .number(5)
        .number(0)
        .number(1)
        .number(1)
        .raw(view(head))
        .raw(view(items))
        .bytes(view(signature));
    send({buffer_, buffer_ + out.size()});
  }

  void acknowledge() {
    micro::Writer out(buffer_, sizeof buffer_);
    const size_t logs = byte() % 3U;
    out.bytes(node_).number(nonce_).array(logs);
    for (size_t track = 0; track < logs; ++track) {
      const uint64_t behind = byte() < 160 ? 0 : number();
      const size_t numbers = byte() < 128 ? 0 : byte() % 12U * 2;
      out.array(6).bytes(node_).number(epoch_).number(track).number(heads_[track] - behind);
      out.bytes(behind == 0 ? hashes_[track] : micro::Hash{}).array(numbers);
      for (size_t i = 0; i < numbers; ++i) out.number(number());
    }
    send_signed(micro::Type::ack, "dunlin/1 ack\1\1", mutate(out.written()));
  }

  void tell_time() {
    micro::Writer out(buffer_, sizeof buffer_);
    out.bytes(node_).number(request_).number(1'760'000'000'000'000 + number());
    send_signed(micro::Type::time_reply, "dunlin/1 time", mutate(out.written()));
  }

  void send_unsigned() {
    const Bytes usual{0x85, 5, 0, 1, 1, 0x83, static_cast<uint8_t>(byte() % 16), 1, micro::kTrue};
    send(in_.ConsumeBool() ? mutate(view(usual)) : in_.ConsumeBytes<uint8_t>(byte()));
  }

  void damage_flash() {
    board_.flash.bytes[in_.ConsumeIntegralInRange<size_t>(0, board_.last_programmed)] = byte();
  }

  // Replaces a record by a mutated one, and keeps or erases the later records.
  void forge_record() {
    micro::FlashRing ring(board_.port);
    if (ring.mount() != DUNLIN_MICRO_OK) return;
    micro::FlashRing::Record record{};
    uint64_t position = in_.ConsumeIntegralInRange(ring.begin(), ring.end());
    position -= position % board_.port.program_size;
    if (!ring.next(position, record, nullptr) ||
        !ring.load(record.position, record, buffer_, sizeof buffer_))
      return;
    if (record.kind == micro::FlashRing::Kind::reading)
      buffer_[1] += static_cast<uint8_t>(number());
    const Bytes body = mutate({buffer_, record.size});
    Bytes& flash = board_.flash.bytes;
    const Bytes image = flash;
    std::fill(flash.begin() + static_cast<ptrdiff_t>(record.position % flash.size()), flash.end(),
              uint8_t{0xff});
    if (ring.mount() == DUNLIN_MICRO_OK) ring.append(record.kind, view(body));
    const size_t end = ring.end() % flash.size();
    if (in_.ConsumeBool()) std::memcpy(&flash[end], &image[end], flash.size() - end);
    restart();
  }

  void forge_credentials() {
    Bytes file =
        test::CredentialsFile::with_checksum(mutate({board_.file.data(), board_.file.size() - 4}));
    file.shrink_to_fit();
    dunlin_micro_credentials parsed;
    if (file == board_.file ||
        dunlin_micro_read_credentials(file.data(), file.size(), &parsed) != DUNLIN_MICRO_OK)
      return;
    board_.file.swap(file);
    board_.credentials = parsed;
    restart();
  }

  FuzzedDataProvider in_;
  test::Board board_{{32768, 4096, 1U << byte() % 6}, 1};
  dunlin_micro_stream stream_{"s", kFields, 3};
  const micro::NodeId gateway_ = micro::node_id_of(view(board_.identity.gateways[0]));
  micro::NodeId node_{};
  micro::Hash hashes_[2] = {};
  uint64_t heads_[2] = {}, epoch_ = 0, nonce_ = 0, request_ = 0;
  uint8_t buffer_[micro::FlashRing::kPage] = {};
};

}  // namespace

void take(ByteView input) {
  Attack(input).run();
}

}  // namespace dunlin::fuzz
