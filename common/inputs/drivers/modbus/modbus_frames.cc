// The frames follow "Modbus Application Protocol 1.1b3", "Modbus Messaging on TCP/IP 1.0b" and
// "Modbus over Serial Line 1.02".
#include "common/inputs/drivers/modbus/modbus_frames.h"

#include <algorithm>

#include "common/formats/crc16.h"

namespace dunlin::inputs {

namespace {

constexpr std::uint8_t kExceptionBit = 0x80;
constexpr std::uint16_t kModbusCrcStart = 0xffff;

std::uint8_t function_of(ModbusTable table) {
  if (table == ModbusTable::coil) return 1;
  if (table == ModbusTable::discrete) return 2;
  return table == ModbusTable::holding ? 3 : 4;
}

void add_word(Bytes& frame, int word) {
  frame.push_back(static_cast<std::uint8_t>(word >> 8));
  frame.push_back(static_cast<std::uint8_t>(word));
}

std::uint16_t word_at(ByteView bytes, std::size_t at) {
  return static_cast<std::uint16_t>(bytes[at] << 8 | bytes[at + 1]);
}

std::size_t pdu_size(ByteView pdu) {
  return (pdu[0] & kExceptionBit) != 0 ? 2 : 2 + std::size_t{pdu[1]};
}

}  // namespace

std::size_t ModbusFrames::Open::data_bytes() const {
  return static_cast<std::size_t>(function <= 2 ? (count + 7) / 8 : 2 * count);
}

bool ModbusFrames::Open::fits(ByteView pdu) const {
  return pdu[0] == (function | kExceptionBit) || (pdu[0] == function && pdu[1] == data_bytes());
}

ModbusAnswer ModbusFrames::Open::decode(ByteView pdu) const {
  if (pdu[0] != function) return {.exception = pdu[1]};
  ModbusAnswer answer;
  for (std::size_t i = 0; i < static_cast<std::size_t>(count); ++i)
    answer.words.push_back(function <= 2 ? (pdu[2 + i / 8] >> i % 8) & 1 : word_at(pdu, 2 + 2 * i));
  return answer;
}

Bytes ModbusFrames::request(const ModbusRequest& request, Time now) {
  const Open open{static_cast<std::uint8_t>(request.slave), function_of(request.table),
                  request.address, request.count, now};
  Bytes frame;
  if (!rtu_) {
    open_.clear();
    for (const int word : {int{++transaction_}, 0, 6}) add_word(frame, word);
  }
  open_.push_back(open);
  frame.insert(frame.end(), {open.slave, open.function});
  add_word(frame, open.address);
  add_word(frame, open.count);
  if (rtu_) {
    bytes_.clear();
    const std::uint16_t crc = formats::crc16(frame, kModbusCrcStart);
    add_word(frame, crc << 8 | crc >> 8);
  }
  return frame;
}

bool ModbusFrames::misses_since(Time time) const {
  return std::ranges::any_of(open_, [&](const Open& open) { return open.sent < time; });
}

void ModbusFrames::forget_before(Time time) {
  std::erase_if(open_, [&](const Open& open) { return open.sent < time; });
}

ModbusFrames::Heard ModbusFrames::receive(ByteView bytes) {
  bytes_.insert(bytes_.end(), bytes.begin(), bytes.end());
  Heard heard;
  rtu_ ? take_rtu(heard) : take_tcp(heard);
  return heard;
}

void ModbusFrames::take_tcp(Heard& heard) {
  constexpr std::size_t kHeader = 6;  // transaction, protocol and length
  while (bytes_.size() >= kHeader) {
    const std::size_t length = word_at(bytes_, 4);
    heard.broken = word_at(bytes_, 2) != 0 || length < 3 || length > 254;
    if (heard.broken || bytes_.size() < kHeader + length) return;
    const ByteView pdu = ByteView(bytes_).subspan(kHeader + 1, length - 1);
    if (word_at(bytes_, 0) == transaction_ && !open_.empty() && open_[0].fits(pdu) &&
        pdu.size() >= pdu_size(pdu)) {
      heard.answer = open_[0].decode(pdu);
      open_.clear();
    }
    bytes_.erase(bytes_.begin(), bytes_.begin() + static_cast<std::ptrdiff_t>(kHeader + length));
  }
}

// Skips bytes that begin no expected answer, such as noise or the echo of an adapter.
void ModbusFrames::take_rtu(Heard& heard) {
  ByteView rest = bytes_;
  while (rest.size() >= 3) {
    const ByteView pdu = rest.subspan(1);
    const auto of_slave = [&](const Open& open) { return open.slave == rest[0]; };
    const auto fits = [&](const Open& open) { return of_slave(open) && open.fits(pdu); };
    const auto first = std::ranges::find_if(open_, fits);
    const std::size_t size = 1 + pdu_size(pdu) + 2;
    if (first != open_.end() && rest.size() < size) break;
    if (first == open_.end() || formats::crc16(rest.first(size), kModbusCrcStart) != 0) {
      rest = rest.subspan(1);
      continue;
    }
    if (const Open& latest = open_.back(); fits(latest)) {
      heard.ambiguous = std::ranges::any_of(open_, [&](const Open& open) {
        return fits(open) && (open.address != latest.address || open.count != latest.count);
      });
      if (!heard.ambiguous) heard.answer = latest.decode(pdu);
      // The slave may have missed a request. The remaining entry gets the oldest time, and expires.
      for (auto later = first + 1; later != open_.end(); ++later) {
        if (of_slave(*later)) std::swap(first->sent, later->sent);
      }
    }
    open_.erase(std::remove_if(open_.begin(), first + 1, of_slave), first + 1);
    rest = rest.subspan(size);
  }
  bytes_.erase(bytes_.begin(), bytes_.end() - static_cast<std::ptrdiff_t>(rest.size()));
}

}  // namespace dunlin::inputs
