#include "common/storage/logs/mapped_records.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <utility>

#include "common/base/os/files.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/varint.h"

namespace dunlin::storage {

namespace {

constexpr std::string_view kRecordsMagic = "DNLNREC";
constexpr std::uint8_t kRecordsVersion = 1;
constexpr std::size_t kListPlaceAt = 8, kRecordsHeaderBytes = 16, kRecordSumBytes = 4;
constexpr std::size_t kRecordsFileBytesMin = 16 * 1024;

std::size_t framed_size(ByteView record) {
  return varint_size(record.size()) + record.size() + kRecordSumBytes;
}

// The generation seeds the sum, so the remains of an earlier list do not count.
std::array<std::uint8_t, kRecordSumBytes> record_sum(ByteView record, std::uint32_t generation) {
  std::uint8_t whole[8];
  store_le64(whole, xxh64(record, generation));
  return {whole[0], whole[1], whole[2], whole[3]};
}

}  // namespace

MappedRecords::MappedRecords(FileDescriptor file, std::size_t bytes_max)
    : file_(std::move(file)), bytes_max_(bytes_max) {}

MappedRecords::MappedRecords(MappedRecords&& other) noexcept
    : file_(std::move(other.file_)),
      bytes_max_(other.bytes_max_),
      map_(std::exchange(other.map_, {})),
      start_(other.start_),
      end_(other.end_),
      generation_(other.generation_) {}

MappedRecords::~MappedRecords() {
  if (!map_.empty()) ::munmap(map_.data(), map_.size());
}

Result<MappedRecords> MappedRecords::open(const std::string& path, std::size_t bytes_max) {
  FileDescriptor file(::open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  struct stat info{};
  if (file.get() < 0 || ::fstat(file.get(), &info) != 0) return os_error(path);
  MappedRecords out(std::move(file), bytes_max);
  const auto mapped =
      out.map(std::max(static_cast<std::size_t>(info.st_size), kRecordsFileBytesMin));
  if (!mapped.ok()) return {mapped.error().code, path + ": " + mapped.error().context};

  const bool known = as_text(out.map_).starts_with(kRecordsMagic);
  if (known && out.map_[kRecordsMagic.size()] > kRecordsVersion)
    return {Errc::unsupported, "a later release of Dunlin has written " + path};
  const std::uint64_t place = load_le64(&out.map_[kListPlaceAt]);
  out.start_ = static_cast<std::uint32_t>(place);
  out.generation_ = static_cast<std::uint32_t>(place >> 32);
  if (known && out.start_ >= kRecordsHeaderBytes && out.start_ < out.map_.size()) {
    std::vector<ByteView> records;
    out.end_ = out.scan(records);
    return out;
  }
  out.begin_list(kRecordsHeaderBytes, {});
  std::ranges::copy(kRecordsMagic, out.map_.begin());
  out.map_[kRecordsMagic.size()] = kRecordsVersion;
  return out;
}

// Allocates the blocks first, because a store into a hole of a full disk raises SIGBUS.
Result<void> MappedRecords::map(std::size_t bytes) {
  errno = ::posix_fallocate(file_.get(), 0, static_cast<off_t>(bytes));
  if (errno != 0) return os_error("cannot allocate");
  void* const place = ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file_.get(), 0);
  if (place == MAP_FAILED) return os_error("cannot map");
  // Linux would cache the pages that it reads ahead as one unit, and write all of them back.
  ::madvise(place, bytes, MADV_RANDOM);
  if (!map_.empty()) ::munmap(map_.data(), map_.size());
  map_ = {static_cast<std::uint8_t*>(place), bytes};
  return {};
}

bool MappedRecords::make_room(std::size_t bytes) {
  return bytes <= map_.size() ||
         (bytes <= bytes_max_ && map(std::min(std::bit_ceil(bytes), bytes_max_)).ok());
}

// Adds the records to the argument, and returns where they end.
std::size_t MappedRecords::scan(std::vector<ByteView>& records) const {
  PayloadReader in(map_.subspan(start_));
  for (;;) {
    const std::size_t end = start_ + in.offset();
    const Result<std::uint64_t> size = in.varint();
    if (!size.ok() || *size == 0) return end;
    const Result<ByteView> record = in.bytes(*size), sum = in.bytes(kRecordSumBytes);
    if (!record.ok() || !sum.ok() || !std::ranges::equal(*sum, record_sum(*record, generation_)))
      return end;
    records.push_back(*record);
  }
}

std::vector<ByteView> MappedRecords::records() const {
  std::vector<ByteView> records;
  scan(records);
  return records;
}

std::size_t MappedRecords::put(std::size_t at, ByteView record, std::uint32_t generation) {
  std::uint8_t* const body = put_varint(&map_[at], record.size());
  std::ranges::copy(record, body);
  std::ranges::copy(record_sum(record, generation), body + record.size());
  return at + framed_size(record);
}

bool MappedRecords::append(ByteView record) {
  // The second half is for replace(), which can then always keep a part of the records.
  if (!make_room(2 * (end_ + framed_size(record)))) return false;
  end_ = put(end_, record, generation_);
  return true;
}

// Writes a list beside the present one, and switches to it with a single store.
void MappedRecords::begin_list(std::size_t at, std::span<const ByteView> records) {
  // After a power cut, later pages may have lists that followed the header's. So do not just count.
  const auto ticks = std::chrono::steady_clock::now().time_since_epoch().count();
  generation_ += static_cast<std::uint32_t>(ticks) | 1;
  start_ = end_ = at;
  for (const ByteView record : records) end_ = put(end_, record, generation_);
  std::uint64_t place = 0;
  store_le64(reinterpret_cast<std::uint8_t*>(&place), std::uint64_t{generation_} << 32 | start_);
  std::atomic_ref(*reinterpret_cast<std::uint64_t*>(&map_[kListPlaceAt])).store(place);
}

bool MappedRecords::replace(std::span<const ByteView> records) {
  // The mapping may move, and the second pass overwrites the present records.
  const std::vector<Bytes> copies = [&] {
    std::vector<Bytes> all;
    for (const ByteView record : records) all.emplace_back(record.begin(), record.end());
    return all;
  }();
  const std::vector<ByteView> views(copies.begin(), copies.end());
  std::size_t bytes = 0;
  for (const ByteView record : views) bytes += framed_size(record);
  // The list goes behind the present one first, and then to the front.
  if (kRecordsHeaderBytes + bytes > start_) {
    const std::size_t behind = std::max(end_, kRecordsHeaderBytes + bytes);
    if (!make_room(behind + bytes)) return false;
    begin_list(behind, views);
  }
  begin_list(kRecordsHeaderBytes, views);
  return true;
}

// A file system reuses the number of an inode at once, but not its time of birth.
std::uint64_t MappedRecords::identity() const {
  struct statx info{};
  ::statx(file_.get(), "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &info);
  const std::uint64_t born =
      static_cast<std::uint64_t>(info.stx_btime.tv_sec) * 1'000'000'000 + info.stx_btime.tv_nsec;
  return info.stx_ino + ((info.stx_mask & STATX_BTIME) != 0 ? born : 0);
}

}  // namespace dunlin::storage
