#include "flash_ring.h"

namespace dunlin::micro {

namespace {

constexpr uint8_t kFlashVersion = 1;
constexpr size_t kHeaderBytes = 10;

// CRC-32 as in zlib.
class Crc {
 public:
  // The position is a part of the checksum, so a record of an earlier lap is invalid. A page's
  // header says its own position, and counts as at 0.
  explicit Crc(uint64_t position) {
    if (position % FlashRing::kPage == 0) position = 0;
    for (int shift = 56; shift >= 0; shift -= 8) add(static_cast<uint8_t>(position >> shift));
  }
  uint8_t add(uint8_t byte) {
    static constexpr uint32_t kNibbles[16] = {0x00000000, 0x1db71064, 0x3b6e20c8, 0x26d930ac,
                                              0x76dc4190, 0x6b6b51f4, 0x4db26158, 0x5005713c,
                                              0xedb88320, 0xf00f9344, 0xd6d6a3e8, 0xcb61b38c,
                                              0x9b64c2b0, 0x86d3d2d4, 0xa00ae278, 0xbdbdf21c};
    state_ ^= byte;
    state_ = state_ >> 4 ^ kNibbles[state_ & 15];
    state_ = state_ >> 4 ^ kNibbles[state_ & 15];
    return byte;
  }
  uint8_t byte(size_t index) const { return static_cast<uint8_t>(~state_ >> (24 - 8 * index)); }

 private:
  uint32_t state_ = 0xffffffff;
};

constexpr bool is_power_of_two(uint32_t n) {
  return n != 0 && (n & (n - 1)) == 0;
}

constexpr uint64_t round_up(uint64_t n, uint32_t power_of_two) {
  return (n + power_of_two - 1) & ~uint64_t{power_of_two - 1};
}

}  // namespace

bool FlashRing::supports(const dunlin_micro_port& port) {
  const uint32_t block = FlashRing(port).block();
  return is_power_of_two(port.erase_size) && is_power_of_two(port.program_size) &&
         port.program_size <= 32 && port.flash_size % block == 0 && port.flash_size / block >= 8;
}

uint64_t FlashRing::begin() const {
  return greater(round_up(end_, block()), size()) - size();
}

uint32_t FlashRing::address_of(uint64_t position) const {
  return static_cast<uint32_t>(position / kPage) % (size() / kPage) * kPage +
         static_cast<uint32_t>(position % kPage);
}

uint32_t FlashRing::stored_size(size_t body) const {
  return static_cast<uint32_t>(round_up(2 + body + 4, port_.program_size));
}

// ---- reading ----

uint8_t FlashRing::byte_at(uint64_t position) {
  if (position / kChunk != cached_) {
    cached_ = position / kChunk;
    if (!port_.read(port_.context, address_of(cached_ * kChunk), cache_, kChunk))
      read_failed_ = true;
  }
  return cache_[position % kChunk];
}

bool FlashRing::is_blank(uint64_t position, uint32_t size) {
  for (uint32_t i = 0; i < size; ++i) {
    if (byte_at(position + i) != 0xff) return false;
  }
  return !read_failed_;
}

bool FlashRing::load(uint64_t position, Record& record, uint8_t* body, size_t capacity) {
  const uint8_t high = byte_at(position);
  const auto kind = static_cast<Kind>(high >> 4);
  const bool small = kind == Kind::reading || kind == Kind::control || kind == Kind::checkpoint;
  if (position % kPage == 0 ? kind != Kind::page : !small && kind != Kind::catalog) return false;
  Crc crc(position);
  crc.add(high);
  record = {kind, (high & 15U) << 8 | crc.add(byte_at(position + 1)), position};
  if (position % kPage + stored_size(record.size) > kPage ||
      (kind != Kind::catalog && record.size > kSmallMax))
    return false;
  position += 2;
  for (size_t i = 0; i < record.size; ++i) {
    const uint8_t byte = crc.add(byte_at(position++));
    if (i < capacity) body[i] = byte;
  }
  for (size_t i = 0; i < 4; ++i) {
    if (byte_at(position++) != crc.byte(i)) return false;
  }
  return !read_failed_;
}

bool FlashRing::next(uint64_t& position, Record& record, uint8_t* body) {
  // The length of a torn or damaged record means nothing, so any later unit may begin a record.
  for (; position < end_ && !read_failed_; position += port_.program_size) {
    if (position % kPage == 0) position += stored_size(kHeaderBytes);
    if (!load(position, record, body, body == nullptr ? 0 : kSmallMax)) continue;
    position += stored_size(record.size);
    return true;
  }
  return false;
}

// Sets `end_` to the end of the newest page that has a header.
Result FlashRing::find_newest_header() {
  end_ = 0;
  for (uint32_t address = 0; address < size(); address += kPage) {
    Record record;
    uint8_t body[kHeaderBytes] = {};
    if (!load(address, record, body, sizeof body)) continue;
    Reader in({body, sizeof body});
    const bool same = in.big_endian(1) == kFlashVersion && in.big_endian(1) == port_.program_size &&
                      in.big_endian(4) == size();
    const uint64_t position = in.big_endian(4) * kPage;
    if (!same || address_of(position) != address) return DUNLIN_MICRO_OTHER_LAYOUT;
    end_ = greater(end_, position + kPage);
  }
  return DUNLIN_MICRO_OK;
}

// Returns the position behind a page's last valid record, or 0. Moves `end_` to the page's end.
uint64_t FlashRing::end_of_records(uint64_t page_start) {
  end_ = page_start + kPage;
  uint64_t behind = 0;
  Record record;
  for (uint64_t position = page_start; next(position, record, nullptr);) behind = position;
  return behind;
}

Result FlashRing::mount() {
  read_failed_ = ends_torn_ = false;
  cached_ = kNowhere;
  DUNLIN_MICRO_TRY(find_newest_header());
  uint64_t end = end_;
  // The records of the newest page count even if its header is damaged. Earlier pages of its sector
  // may have only a torn header, so the search goes on until a sector begins without records.
  Record header;
  for (uint64_t page = end; !load(page, header, nullptr, 0); page += kPage) {
    if ((page == end || !is_blank(page, 2 * kChunk)) && end_of_records(page) != 0) {
      end = page + kPage;
    } else if (page == block_of(page)) {
      break;
    }
  }
  if (end > 0) {
    const uint64_t valid =
        greater(end_of_records(end - kPage), end - kPage + stored_size(kHeaderBytes));
    while (end > valid && byte_at(end - 1) == 0xff) --end;
    ends_torn_ = end > valid;
    if (ends_torn_) end = round_up(end, kChunk);  // the cut may have touched all of that chunk
  }
  end_ = end;
  return read_failed_ ? DUNLIN_MICRO_FLASH_FAILED : DUNLIN_MICRO_OK;
}

// ---- writing ----

// Writes a record at `end_`, and reads it back.
bool FlashRing::write(Kind kind, const Bytes& body) {
  const uint32_t total = stored_size(body.size);
  if (end_ % kPage + total > kPage || !is_blank(end_, total)) return false;
  cached_ = kNowhere;
  Crc crc(end_);
  const size_t head = static_cast<size_t>(kind) << 12 | body.size;
  uint32_t filled = 0;
  for (uint32_t i = 0; i < total;) {
    cache_[filled++] = i < 2               ? crc.add(static_cast<uint8_t>(head >> (8 - 8 * i)))
                       : i < body.size + 2 ? crc.add(body.data[i - 2])
                       : i < body.size + 6 ? crc.byte(i - body.size - 2)
                                           : uint8_t{0xff};
    if (++i < total && (end_ + i) % kChunk != 0) continue;
    if (!port_.program(port_.context, address_of(end_ + i - filled), cache_, filled)) return false;
    filled = 0;
  }
  Record record;
  if (!load(end_, record, nullptr, 0)) return false;
  end_ += total;
  return true;
}

uint64_t FlashRing::append(Kind kind, const Bytes& body) {
  const uint64_t position = end_;
  return position % kPage != 0 && write(kind, body) ? position : 0;
}

bool FlashRing::begin_page() {
  end_ = round_up(end_, kPage);
  // Only an erase of their whole sector could clean pages with a torn header.
  while (end_ != block_of(end_) && !is_blank(end_, kChunk)) end_ += kPage;
  bool erased = !read_failed_;
  for (uint32_t done = 0; erased && end_ == block_of(end_) && done < block();
       done += port_.erase_size)
    erased = port_.erase(port_.context, address_of(end_ + done));
  cached_ = kNowhere;
  uint8_t header[kHeaderBytes];
  Writer out(header, sizeof header);
  out.byte(kFlashVersion)
      .big_endian(port_.program_size, 1)
      .big_endian(size(), 4)
      .big_endian(end_ / kPage, 4);
  if (erased && write(Kind::page, out.written())) return true;
  end_ = block_of(end_) + block();  // leaves out a worn sector
  return false;
}

}  // namespace dunlin::micro
