#include "common/storage/page_checksums.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstring>
#include <map>
#include <mutex>

#include "common/base/check.h"
#include "common/base/request_budget.h"
#include "common/core/codec/checksum.h"
#include "common/storage/wal_locks.h"

namespace dunlin::storage {

namespace {

constexpr int kWalHeader = 32, kFrameHead = 24;

std::atomic<std::uint32_t> last_damaged_page = 0;
// SQLite writes the header of a copy last, so the header cannot say that the copy has checksums.
thread_local int page_bytes_of_copy = 0;
thread_local bool creating_tables = false;

// The file of the wrapped VFS follows this struct in memory.
struct alignas(8) CheckedFile : sqlite3_file {
  CheckedFile* database;  // of a WAL; else this file
  int page_bytes;         // 0 without checksums
  int sector_bytes;       // of a WAL: the size of the file system's blocks
  bool in_checkpoint;
  bool temporary;  // has no checksums, and counts against the running request
  RequestBudget::File room;
  WalLocks wal_locks;

  sqlite3_file* inner() { return reinterpret_cast<sqlite3_file*>(this + 1); }

  // See the SQLite file format, 1.3.
  void note_header(const std::uint8_t* bytes, int size, sqlite3_int64 offset) {
    if (database == this && !temporary && page_bytes == 0 && offset == 0 && size >= 100 &&
        bytes[20] == kPageTrailerBytes)
      page_bytes = bytes[16] << 8;
  }
  // A checkpoint moves pages as they are. So damage neither stops it nor gets a valid checksum.
  bool checks(int size, sqlite3_int64 offset) const {
    return size > 0 && size == database->page_bytes && !database->in_checkpoint &&
           (database == this || (offset - kWalHeader) % (size + kFrameHead) == kFrameHead);
  }
  bool is_whole_frame(int size, sqlite3_int64 offset) const {
    return database != this && database->page_bytes > 0 &&
           size == database->page_bytes + kFrameHead && (offset - kWalHeader) % size == 0;
  }
};

template <auto method, typename... Arguments>
auto call_inner(sqlite3_file* file, Arguments... arguments) {
  sqlite3_file* const inner = static_cast<CheckedFile*>(file)->inner();
  return (inner->pMethods->*method)(inner, arguments...);
}

// Holds back what the running commit_with_room() writes to its WAL. SQLite writes the header and
// the page of each frame separately, and nobody reads them before the commit is published.
class HeldFrames {
 public:
  HeldFrames(const sqlite3_file* database, std::int64_t page_bytes)
      : database_(database), page_bytes_(page_bytes) {
    running = this;
  }
  ~HeldFrames() { running = nullptr; }
  HeldFrames(const HeldFrames&) = delete;
  HeldFrames& operator=(const HeldFrames&) = delete;

  // Returns null unless `file` is the WAL of a commit that has not been synced yet.
  static HeldFrames* of(sqlite3_file* file) {
    const sqlite3_file* const database = static_cast<CheckedFile*>(file)->database;
    return running != nullptr && database != file && database == running->database_ ? running
                                                                                    : nullptr;
  }
  bool lacks_room() const { return lacks_room_; }

  int add(CheckedFile& wal, ByteView bytes, sqlite3_int64 offset) {
    constexpr std::size_t kUsualBytes = 16 << 10, kBytesMax = 64 << 10;  // SQLite takes < 128 KiB
    wal_ = &wal;
    if (!has_end_ && !reserve_pages(wal, bytes, offset)) return SQLITE_FULL;
    if (offset != offset_ + std::ssize(bytes_) || bytes_.size() + bytes.size() > kBytesMax) {
      if (const int code = write(&wal); code != SQLITE_OK) return code;
      offset_ = offset;
    }
    bytes_.reserve(kUsualBytes);
    bytes_.insert(bytes_.end(), bytes.begin(), bytes.end());
    return SQLITE_OK;
  }

  int write(sqlite3_file* wal) {
    if (bytes_.empty()) return SQLITE_OK;
    const int size = static_cast<int>(bytes_.size());
    const int code = call_inner<&sqlite3_io_methods::xWrite>(wal, bytes_.data(), size, offset_);
    bytes_.clear();
    offset_ += size;
    return code;
  }

  // A WAL that starts over also syncs its header, before the first frame.
  int before_sync(sqlite3_file* wal) {
    if (has_end_) running = nullptr;
    return write(wal);
  }

  // Only a connection without synchronous=FULL publishes a commit that it has not synced.
  static void before_publishing(const sqlite3_file* database) {
    if (running == nullptr || database != running->database_ || !running->has_end_) return;
    const int code = running->before_sync(running->wal_);
    DUNLIN_CHECK(code == SQLITE_OK);
  }

 private:
  // The header of a commit's last frame has the new size of the database (SQLite file format, 4.1).
  bool reserve_pages(CheckedFile& wal, ByteView bytes, sqlite3_int64 offset) {
    if (bytes.size() != kFrameHead || offset < kWalHeader) return true;
    sqlite3_int64 size = 0;
    for (const std::uint8_t byte : bytes.subspan(4, 4)) size = size << 8 | byte;
    if (size == 0) return true;
    has_end_ = true;
    size *= page_bytes_;
    const int code =
        call_inner<&sqlite3_io_methods::xFileControl>(wal.database, SQLITE_FCNTL_SIZE_HINT, &size);
    lacks_room_ = code != SQLITE_OK && code != SQLITE_NOTFOUND;
    return !lacks_room_;
  }

  static inline thread_local HeldFrames* running = nullptr;
  const sqlite3_file* const database_;
  const std::int64_t page_bytes_;
  sqlite3_file* wal_ = nullptr;
  Bytes bytes_;
  sqlite3_int64 offset_ = 0;
  bool has_end_ = false, lacks_room_ = false;
};

// Writes the frames that are held back for `file`, and then calls a method that could notice them.
template <auto method, typename... Arguments>
int call_settled(sqlite3_file* file, Arguments... arguments) {
  HeldFrames* const held = HeldFrames::of(file);
  const int code = held == nullptr ? SQLITE_OK : held->write(file);
  return code == SQLITE_OK ? call_inner<method>(file, arguments...) : code;
}

int sync_checked(sqlite3_file* file, int flags) {
  HeldFrames* const held = HeldFrames::of(file);
  const int code = held == nullptr ? SQLITE_OK : held->before_sync(file);
  return code == SQLITE_OK ? call_inner<&sqlite3_io_methods::xSync>(file, flags) : code;
}

void index_barrier(sqlite3_file* file) {
  HeldFrames::before_publishing(file);
  call_inner<&sqlite3_io_methods::xShmBarrier>(file);
}

int read_checked(sqlite3_file* handle, void* out, int size, sqlite3_int64 offset) {
  auto& file = *static_cast<CheckedFile*>(handle);
  if (size < file.page_bytes && offset > 0 && offset % file.page_bytes == 0) {
    // Since version 3.45, SQLite reads parts of overflow pages past its cache.
    Bytes page(static_cast<std::size_t>(file.page_bytes));
    const int code = read_checked(handle, page.data(), file.page_bytes, offset);
    std::memcpy(out, page.data(), static_cast<std::size_t>(size));
    return code;
  }
  const int code = call_settled<&sqlite3_io_methods::xRead>(handle, out, size, offset);
  if (code != SQLITE_OK) return code;
  const ByteView bytes(static_cast<const std::uint8_t*>(out), static_cast<std::size_t>(size));
  file.note_header(bytes.data(), size, offset);
  // A power cut can leave a frame with the trailer of an earlier one. The WAL's own checksum is
  // blind to trailers, so clear the frame's header. Recovery then ends here, as at any torn frame.
  if (file.is_whole_frame(size, offset) && !has_valid_checksum(bytes.subspan(kFrameHead)))
    std::memset(out, 0, kFrameHead);
  if (!file.checks(size, offset) || has_valid_checksum(bytes)) return SQLITE_OK;
  if (creating_tables && std::ranges::count(bytes, 0) == size) return SQLITE_OK;
  if (file.database == &file) last_damaged_page = static_cast<std::uint32_t>(offset / size + 1);
  return SQLITE_CORRUPT;
}

std::string temporary_folder(sqlite3_file* handle) {
  char* name = nullptr;
  call_inner<&sqlite3_io_methods::xFileControl>(handle, SQLITE_FCNTL_TEMPFILENAME, &name);
  const std::string path = name != nullptr ? name : "";
  sqlite3_free(name);
  return path.substr(0, path.rfind('/') + 1);
}

int close_checked(sqlite3_file* handle) {
  static_cast<CheckedFile*>(handle)->room.close();
  return call_inner<&sqlite3_io_methods::xClose>(handle);
}

int write_checked(sqlite3_file* handle, const void* in, int size, sqlite3_int64 offset) {
  auto& file = *static_cast<CheckedFile*>(handle);
  if (file.temporary && !file.room.has_room(offset + size) &&
      !file.room.grow(offset + size, temporary_folder(handle)))
    return SQLITE_FULL;
  // The reserved bytes of a page belong to the VFS, as in SQLite's own extension cksumvfs.
  auto* const bytes = static_cast<std::uint8_t*>(const_cast<void*>(in));
  file.note_header(bytes, size, offset);
  if (file.checks(size, offset)) write_page_checksum({bytes, static_cast<std::size_t>(size)});
  if (HeldFrames* const held = HeldFrames::of(handle))
    return held->add(file, {bytes, static_cast<std::size_t>(size)}, offset);
  return call_inner<&sqlite3_io_methods::xWrite>(handle, in, size, offset);
}

int control_checked(sqlite3_file* handle, int operation, void* argument) {
  if (operation == SQLITE_FCNTL_CKPT_START || operation == SQLITE_FCNTL_CKPT_DONE)
    static_cast<CheckedFile*>(handle)->in_checkpoint = operation == SQLITE_FCNTL_CKPT_START;
  return call_inner<&sqlite3_io_methods::xFileControl>(handle, operation, argument);
}

int lock_wal(sqlite3_file* handle, int first, int count, int flags) {
  auto& file = *static_cast<CheckedFile*>(handle);
  return file.wal_locks.change(file.inner(), first, count, flags);
}

// A commit would normally begin in the block of the disk where the last one has ended, and write
// that block again. Without "powersafe overwrite", SQLite pads each durable commit to the end of
// a block. That writes fewer blocks, and a power cut cannot tear one that holds an earlier commit.
int characteristics(sqlite3_file* handle) {
  const int all = call_inner<&sqlite3_io_methods::xDeviceCharacteristics>(handle);
  return all & ~SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

int sector_bytes(sqlite3_file* handle) {
  return static_cast<CheckedFile*>(handle)->sector_bytes;
}

// Version 2 has no memory mapping, which would bypass the checks.
#define DUNLIN_INNER(method)                                       \
  [](sqlite3_file* file, auto... rest) {                           \
    return call_inner<&sqlite3_io_methods::method>(file, rest...); \
  }
const sqlite3_io_methods kCheckedMethods = {2,
                                            close_checked,
                                            read_checked,
                                            write_checked,
                                            call_settled<&sqlite3_io_methods::xTruncate>,
                                            sync_checked,
                                            call_settled<&sqlite3_io_methods::xFileSize>,
                                            DUNLIN_INNER(xLock),
                                            DUNLIN_INNER(xUnlock),
                                            DUNLIN_INNER(xCheckReservedLock),
                                            control_checked,
                                            sector_bytes,
                                            characteristics,
                                            DUNLIN_INNER(xShmMap),
                                            lock_wal,
                                            index_barrier,
                                            DUNLIN_INNER(xShmUnmap),
                                            nullptr,
                                            nullptr};
#undef DUNLIN_INNER

struct CheckedVfs : sqlite3_vfs {
  sqlite3_vfs* inner;
  std::string name;
};

int open_checked(sqlite3_vfs* vfs, const char* name, sqlite3_file* handle, int flags, int* out) {
  sqlite3_vfs* const inner = static_cast<CheckedVfs*>(vfs)->inner;
  const bool temporary = (flags & SQLITE_OPEN_DELETEONCLOSE) != 0;
  if (!temporary && (flags & (SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_WAL)) == 0)
    return inner->xOpen(inner, name, handle, flags, out);
  auto& file = *new (handle) CheckedFile();
  const bool is_wal = (flags & SQLITE_OPEN_WAL) != 0;
  file.database = is_wal ? static_cast<CheckedFile*>(sqlite3_database_file_object(name)) : &file;
  file.temporary = temporary;
  file.page_bytes = is_wal || temporary ? 0 : page_bytes_of_copy;
  file.inner()->pMethods = nullptr;
  const int code = inner->xOpen(inner, name, file.inner(), flags, out);
  // With large sectors in the database, SQLite would also write the neighbours of each changed
  // page.
  struct stat status{};
  if (is_wal) (void)::stat(name, &status);
  file.sector_bytes = static_cast<int>(std::clamp<blksize_t>(status.st_blksize, 512, 4096));
  if (file.inner()->pMethods != nullptr) file.pMethods = &kCheckedMethods;
  return code;
}

// SQLite resolves a link first, and later creates the -wal and -shm files beside its target. The
// owner of a data directory could so make root create files anywhere. Root therefore resolves only
// the directory, and SQLite's O_NOFOLLOW then refuses a link in it.
int full_path(sqlite3_vfs* vfs, const char* name, int size, char* out) {
  sqlite3_vfs* const inner = static_cast<CheckedVfs*>(vfs)->inner;
  const std::string_view path = name;
  const std::string file(path.substr(path.rfind('/') + 1));
  const std::string folder = std::string(path.substr(0, path.size() - file.size())) + ".";
  struct stat owner{};
  if (::geteuid() != 0 || ::stat(folder.c_str(), &owner) != 0 || owner.st_uid == 0)
    return inner->xFullPathname(inner, name, size, out);
  const int code = inner->xFullPathname(inner, folder.c_str(), size, out);
  const std::size_t used = (code & 0xff) == SQLITE_OK ? std::strlen(out) : std::size_t(size);
  if (used + file.size() + 2 > std::size_t(size)) return SQLITE_CANTOPEN;
  std::memcpy(out + used, ("/" + file).c_str(), file.size() + 2);
  return SQLITE_OK;
}

}  // namespace

const char* checksum_vfs() {
  static std::mutex mutex;
  static auto& all = *new std::map<sqlite3_vfs*, CheckedVfs>();  // SQLite uses them until the exit
  sqlite3_vfs* const inner = sqlite3_vfs_find(nullptr);
  const std::lock_guard lock(mutex);
  CheckedVfs& vfs = all[inner];
  if (vfs.inner != nullptr) return vfs.zName;
  vfs = {*inner, inner, std::string("dunlin-") + inner->zName};
  vfs.zName = vfs.name.c_str();
  vfs.szOsFile += static_cast<int>(sizeof(CheckedFile));
  vfs.xOpen = open_checked;
  vfs.xFullPathname = full_path;
  sqlite3_vfs_register(&vfs, 0);
  return vfs.zName;
}

void enable_page_checksums(Connection& db) {
  int bytes = kPageTrailerBytes;
  sqlite3_file_control(db.raw(), "main", SQLITE_FCNTL_RESERVE_BYTES, &bytes);
}

Result<void> create_tables(Connection& db, const char* sql) {
  creating_tables = true;
  const Result<void> done = db.execute(sql);
  creating_tables = false;
  return done;
}

Result<void> vacuum_into(Connection& db, const std::string& path) {
  sqlite3_file* file = nullptr;
  sqlite3_file_control(db.raw(), "main", SQLITE_FCNTL_FILE_POINTER, &file);
  if (file != nullptr && file->pMethods == &kCheckedMethods)
    page_bytes_of_copy = static_cast<CheckedFile*>(file)->page_bytes;
  Result<void> done = db.run("VACUUM INTO ?1", path);
  page_bytes_of_copy = 0;
  return done;
}

Result<void> commit_with_room(Connection& db, Transaction& transaction, std::int64_t page_bytes) {
  sqlite3_file* file = nullptr;
  sqlite3_file_control(db.raw(), "main", SQLITE_FCNTL_FILE_POINTER, &file);
  HeldFrames held(file, page_bytes);
  Result<void> done = transaction.commit();
  if (!held.lacks_room()) return done;
  return {Errc::storage_full, std::string("the disk has no room for ") +
                                  sqlite3_db_filename(db.raw(), "main") + " to grow"};
}

// SQLite has computed the checksum of a WAL frame before we see the page, and recovery would drop a
// changed frame. That checksum is linear (SQLite file format, 4.2), so the last two words of the
// trailer can cancel the change of the first two.
void write_page_checksum(std::span<std::uint8_t> page) {
  const std::size_t usable = page.size() - kPageTrailerBytes;
  const std::uint64_t sum = xxh64(page.first(usable));
  std::uint32_t old[4], words[4];
  std::memcpy(old, &page[usable], sizeof old);
  std::memcpy(words, &sum, sizeof sum);
  const std::uint32_t first = words[0] - old[0], second = words[1] - old[1];
  words[2] = old[2] - 2 * first - second;
  words[3] = old[3] - first - second;
  std::memcpy(&page[usable], words, sizeof words);
}

bool has_valid_checksum(ByteView page) {
  const std::size_t usable = page.size() - kPageTrailerBytes;
  const std::uint64_t sum = xxh64(page.first(usable));
  return std::memcmp(&page[usable], &sum, sizeof sum) == 0;
}

std::uint32_t take_damaged_page() {
  return last_damaged_page.exchange(0);
}

}  // namespace dunlin::storage
