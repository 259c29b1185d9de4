#include "cbor_io.h"

namespace dunlin::micro {

bool equal(const Bytes& a, const Bytes& b) {
  return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

Bytes bytes_of(const char* text) {
  return {reinterpret_cast<const uint8_t*>(text), text == nullptr ? 0 : strlen(text)};
}

Writer::Writer(uint8_t* data, size_t capacity) : data_(data), capacity_(capacity) {}

Writer& Writer::byte(uint8_t value) {
  ok_ = ok_ && size_ < capacity_;
  if (ok_) data_[size_++] = value;
  return *this;
}

Writer& Writer::raw(const Bytes& value) {
  for (size_t i = 0; i < value.size; ++i) byte(value.data[i]);
  return *this;
}

Writer& Writer::chars(const char* value) {
  return raw(bytes_of(value));
}

Writer& Writer::big_endian(uint64_t value, size_t size) {
  while (size-- > 0) byte(static_cast<uint8_t>(value >> (8 * size)));
  return *this;
}

Writer& Writer::hex(const Bytes& value) {
  static constexpr uint8_t kDigits[] = "0123456789abcdef";
  for (size_t i = 0; i < value.size; ++i)
    byte(kDigits[value.data[i] >> 4]).byte(kDigits[value.data[i] & 15]);
  return *this;
}

Writer& Writer::head(Major major, uint64_t value) {
  const unsigned type = static_cast<unsigned>(major) << 5;
  if (value < 24) return byte(static_cast<uint8_t>(type | value));
  const unsigned log_size = value <= 0xff ? 0 : value <= 0xffff ? 1 : value <= 0xffffffff ? 2 : 3;
  return byte(static_cast<uint8_t>(type | (24 + log_size))).big_endian(value, 1U << log_size);
}

Writer& Writer::number(uint64_t value) {
  return head(Major::number, value);
}

Writer& Writer::integer(uint64_t twos_complement) {
  return twos_complement >> 63 ? head(Major::negative, ~twos_complement) : number(twos_complement);
}

Writer& Writer::array(size_t items) {
  return head(Major::array, items);
}

Writer& Writer::bytes(const Bytes& value) {
  return head(Major::bytes, value.size).raw(value);
}

Writer& Writer::text(const char* value) {
  const Bytes content = bytes_of(value);
  return head(Major::text, content.size).raw(content);
}

void Writer::insert_head(size_t offset, Major major, uint64_t value) {
  const size_t end = size_;
  if (!head(major, value).ok()) return;
  memmove(data_ + offset + (size_ - end), data_ + offset, end - offset);
  Writer(data_ + offset, size_ - end).head(major, value);
}

Reader::Reader(const Bytes& input) : rest_(input) {}

void Reader::require(bool condition) {
  ok_ = ok_ && condition;
  if (!ok_) rest_.size = 0;
}

Bytes Reader::raw(uint64_t size) {
  require(size <= rest_.size);
  if (!ok_) return {};
  const Bytes taken{rest_.data, static_cast<size_t>(size)};
  rest_ = {rest_.data + taken.size, rest_.size - taken.size};
  return taken;
}

uint64_t Reader::big_endian(size_t size) {
  const Bytes taken = raw(size);
  uint64_t value = 0;
  for (size_t i = 0; i < taken.size; ++i) value = value << 8 | taken.data[i];
  return value;
}

Reader::Item Reader::item() {
  Item read{static_cast<uint8_t>(big_endian(1)), 0, {}};
  const Major major = read.major();
  const unsigned low = read.first & 31U;
  require(low < 28 && major != Major::map && major != Major::tag);
  read.value = low < 24 ? low : big_endian(1U << (low - 24));
  if (major == Major::negative) read.value = ~read.value;
  if (major == Major::bytes || major == Major::text) read.content = raw(read.value);
  if (major == Major::array) require(read.value <= rest_.size);
  return ok_ ? read : Item{};
}

Reader::Item Reader::expect(Major major) {
  const Item read = item();
  require(read.major() == major);
  return ok_ ? read : Item{};
}

uint64_t Reader::number() {
  return expect(Major::number).value;
}

size_t Reader::array() {
  return static_cast<size_t>(expect(Major::array).value);
}

Bytes Reader::bytes() {
  return expect(Major::bytes).content;
}

void Reader::bytes_into(uint8_t* out, size_t size) {
  const Bytes content = bytes();
  require(content.size == size);
  if (ok_) memcpy(out, content.data, size);
}

void Reader::skip(uint64_t items) {
  for (; items > 0 && ok_; --items) {
    const Item read = item();
    if (read.major() == Major::array) items += read.value;
  }
}

}  // namespace dunlin::micro
