#include "common/storage/history/history_records.h"

#include "common/core/codec/checksum.h"
#include "common/core/codec/int_column.h"
#include "common/core/codec/wrapping.h"
#include "common/core/log/limits.h"

namespace dunlin::storage {

namespace {

// Each function lists the members of a type in their stored order, for writing and for reading. A
// letter tells the type of a record.
template <typename Given, typename Type>
concept Is = std::same_as<std::remove_const_t<Given>, Type>;

void members(auto& io, Is<NodeId> auto& of) {
  io(of.bytes);
}
void members(auto& io, Is<LogId> auto& of) {
  io(of.node, of.epoch.value, of.track.value);
}
void members(auto& io, Is<TimeSpan> auto& of) {
  io(of.first, of.last);
}
void members(auto& io, Is<Interval> auto& of) {
  io(of.first, of.last);
  io.require(of.first <= of.last && of.last <= kSeqMax);
}
void members(auto& io, Is<SeriesKey> auto& of) {
  io(of.node, of.stream, of.tags);
}
void chunk_members(auto& io, char letter, auto& of) {
  io.type(letter);
  io(of.log, of.definition, of.boot, of.times, of.entries, of.readings, of.senders);
  io.require(!of.times.empty());
}
void members(auto& io, Is<ChunkRecord> auto& of) {
  chunk_members(io, 'C', of);
  io(of.stream, of.tags, of.rollup, of.body);
}
void members(auto& io, Is<ChunkInfo> auto& of) {
  chunk_members(io, 'I', of);
  io(of.id, of.series, of.bytes, of.stamp, of.state, of.shown_tags, of.fields, of.has_patch,
     of.has_hours, of.sparse);
}
void members(auto& io, Is<EntryRange> auto& of) {
  io.type('R');
  io(of.log, of.entries, of.times, of.readings, of.arrived, of.arrived_utc, of.before, of.senders,
     of.thinned);
}
void members(auto& io, Is<Gap> auto& of) {
  io.type('G');
  io(of.series, of.times, of.reason, of.rolled_up, of.readings, of.at, of.log, of.entries);
  io.require(of.reason >= Gap::Reason::age && of.reason <= Gap::Reason::missing);
}
void members(auto& io, Is<SeriesInfo> auto& of) {
  io.type('S');
  io(of.id, of.key, of.time_max, of.span_max, of.dirty, of.stamp, of.content, of.newest);
}
void members(auto& io, Is<Coverage> auto& of) {
  io.type('V');
  io(of.entries, of.times);
}

template <typename Type>
concept Unsigned = std::is_unsigned_v<Type> || std::is_enum_v<Type>;
template <typename Type>
concept Sized = Is<Type, std::string> || Is<Type, Bytes>;

class RecordWriter {
 public:
  void operator()(const auto&... values) { (put(values), ...); }
  void type(char letter) { out.push_back(static_cast<std::uint8_t>(letter)); }
  void require(bool) {}
  Bytes out;

 private:
  void put(const auto& value) { members(*this, value); }
  void put(const Unsigned auto& value) { append_varint(out, static_cast<std::uint64_t>(value)); }
  void put(std::int64_t value) { append_varint(out, zigzag(value)); }
  void put(Duration value) { put(std::int64_t{value.count()}); }
  void put(const Sized auto& value) {
    put(value.size());
    out.insert(out.end(), value.begin(), value.end());
  }
  template <std::size_t size>
  void put(const std::array<std::uint8_t, size>& value) {
    out.insert(out.end(), value.begin(), value.end());
  }
  template <typename Type>
  void put(const std::optional<Type>& value) {
    put(value.has_value());
    if (value) put(*value);
  }
  void put(const Senders& senders) {
    put(senders.size());
    for (const NodeId& each : senders) put(each);
  }
  void put(const IntervalSet& set) {
    put(set.intervals().size());
    for (const Interval& each : set.intervals()) put(each);
  }
  void put(const EntryClocks& clocks) {
    type('K');
    put(clocks.size());
    std::vector<std::int64_t> columns[3];
    for (const auto& [seq, clock] : clocks) {
      columns[0].push_back(to_signed(seq));
      columns[1].push_back(to_signed(clock.millis()));
      columns[2].push_back(clock.counter());
    }
    for (const auto& column : columns) append_ints(column, out);
  }
};

// After an error it reads zeros.
class RecordReader {
 public:
  explicit RecordReader(ByteView bytes) : in_(bytes) {}
  void operator()(auto&... values) { (get(values), ...); }
  void type(char letter) { require(number() == static_cast<std::uint64_t>(letter)); }
  void require(bool holds) { ok_ = ok_ && holds; }
  bool is_complete() const { return ok_ && in_.at_end(); }

 private:
  std::uint64_t number() {
    const Result<std::uint64_t> value = in_.varint();
    require(value.ok());
    return ok_ ? *value : 0;
  }
  ByteView bytes(std::uint64_t size) {
    const Result<ByteView> value = in_.bytes(size);
    require(value.ok());
    return ok_ ? *value : ByteView();
  }

  void get(auto& value) { members(*this, value); }
  template <Unsigned Type>
  void get(Type& value) {
    value = static_cast<Type>(number());
  }
  void get(std::int64_t& value) { value = unzigzag(number()); }
  void get(Duration& value) { value = Duration(unzigzag(number())); }
  void get(std::string& value) { value = as_text(bytes(number())); }
  void get(Bytes& value) {
    const ByteView found = bytes(number());
    value.assign(found.begin(), found.end());
  }
  template <std::size_t size>
  void get(std::array<std::uint8_t, size>& value) {
    std::ranges::copy(bytes(size), value.begin());
  }
  template <typename Type>
  void get(std::optional<Type>& value) {
    if (number() != 0) get(value.emplace());
  }
  void get(Senders& senders) {
    for (std::uint64_t left = number(); left > 0 && ok_; --left) {
      NodeId each;
      get(each);
      senders.insert(each);
    }
  }
  void get(IntervalSet& set) {
    for (std::uint64_t left = number(); left > 0 && ok_; --left) {
      Interval each;
      get(each);
      if (ok_) set.insert(each);
    }
  }
  void get(EntryClocks& clocks) {
    constexpr std::uint64_t kClocksMax = 1 << 20;
    type('K');
    const std::uint64_t count = number();
    require(count <= kClocksMax);
    std::vector<std::int64_t> columns[3];
    for (auto& column : columns) {
      column.resize(ok_ ? static_cast<std::size_t>(count) : 0);
      require(read_ints(in_, column).ok());
    }
    for (std::size_t i = 0; i < count && ok_; ++i) {
      require(columns[0][i] > (i == 0 ? 0 : columns[0][i - 1]));
      clocks.emplace_back(
          to_unsigned(columns[0][i]),
          Hlc::of(to_unsigned(columns[1][i]), static_cast<std::uint16_t>(columns[2][i])));
    }
  }

  PayloadReader in_;
  bool ok_ = true;
};

}  // namespace

template <typename Record>
Bytes encode_record(const Record& record) {
  RecordWriter writer;
  writer.out.reserve(256);
  writer(record);
  append_checksum(writer.out);
  return std::move(writer.out);
}

template <typename Record>
Result<Record> decode_record(ByteView bytes) {
  const Result<ByteView> contents = verify_checksum(bytes);
  RecordReader reader(contents.ok() ? *contents : ByteView());
  Record record;
  reader(record);
  if (!reader.is_complete()) return Error{Errc::corrupt, "a record of the history is damaged"};
  return record;
}

#define DUNLIN_RECORD(Record)                  \
  template Bytes encode_record(const Record&); \
  template Result<Record> decode_record(ByteView)
DUNLIN_RECORD(ChunkRecord);
DUNLIN_RECORD(EntryRange);
DUNLIN_RECORD(EntryClocks);
DUNLIN_RECORD(Gap);
DUNLIN_RECORD(SeriesInfo);
DUNLIN_RECORD(ChunkInfo);
DUNLIN_RECORD(Coverage);
#undef DUNLIN_RECORD

}  // namespace dunlin::storage
