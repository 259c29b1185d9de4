#pragma once

#include <initializer_list>
#include <string>

#include "common/base/random.h"
#include "common/base/row_parts.h"
#include "common/ingest/series_cache.h"
#include "common/ingest/series_keys.h"

namespace dunlin::test {

// Gives the process's cache of series another bound while it lives.
struct CacheBound {
  explicit CacheBound(std::size_t bytes) { ingest::SeriesCache::shared().reset(bytes); }
  ~CacheBound() { ingest::SeriesCache::shared().reset(ingest::SeriesCache::kAgentBytes); }
  CacheBound(const CacheBound&) = delete;
  CacheBound& operator=(const CacheBound&) = delete;
};

// Makes line protocol in which series recur, with escapes, changing fields and types, and errors.
class RandomLines {
 public:
  explicit RandomLines(std::uint64_t seed) : random_(seed) {}

  bool one_in(std::uint64_t n) { return random_.below(n) == 0; }
  std::string pick(std::initializer_list<const char*> all) {
    return all.begin()[random_.below(all.size())];
  }
  std::string text(int lines) {
    std::string all;
    for (int i = 0; i < lines; ++i) all += line() + "\n";
    return all;
  }

 private:
  std::string series() {
    std::string out = one_in(8) ? pick({"%", "°C", "a\\ b", "a=b", "#", "@x", " air", "\tair", ""})
                                : pick({"air", "soil"});
    for (std::uint64_t n = random_.below(3); n > 0; --n) {
      out += "," + (one_in(25) ? pick({"_db", "_ns", "_device", "t", "a\\=b", "\xff", ""})
                               : pick({"room", "floor"}));
      out += "=" + (one_in(10) ? pick({"d", "a\\ b", "a\\\\ b", "ü", "a\\,", "q\\\"", "\xff", ""})
                               : pick({"1", "hall"}));
    }
    return out;
  }
  std::string value() {
    if (one_in(200)) return '"' + std::string(one_in(2) ? 9000 : 17'000, 'x') + '"';
    if (one_in(15))
      return pick({"", "NaN", "1x", "-1u", "1.i", "9223372036854775808i", "\"open", "\"\xff\"",
                   "\"a\"b", "\"two\nlines\"", "a&b=2"});
    return pick({"1", "-21.5", "7i", "-0i", "12345678901234i", "3u", "0.1234567", "1e3", "1e300",
                 "t", "false", "\"\"", "\"on, off\"", "\"é\\\"\\\\\""});
  }
  std::string line() {
    std::string out = series();
    out += one_in(40) ? pick({"  ", "", "\t"}) : " ";
    for (std::uint64_t n = 1 + random_.below(3); n > 0; --n) {
      out += one_in(20) ? pick({"room", "room_1", "room::field", "_ns", "a\\ b", "q\\\"", "\1", ""})
                        : pick({"t", "tt", "h", "p", "v", "w"});
      out += "=" + value() + (n > 1 ? "," : "");
    }
    out += one_in(8) ? pick({" ", " 5", " -1", " x", " 1 2", "  1700000000 ", " 4000000000", ","})
                     : pick({"", " 1700000000", " 1700000000000000000", " 1700000000000000123"});
    return one_in(20) ? out + "\r" : out;
  }

  Random random_;
};

// Describes a batch exactly. Says "stale" for each row whose key does not fit its tags.
inline std::string batch_text(const StreamSchema& schema, const Rows& rows, bool provisional) {
  std::string out = schema.name + (provisional ? " provisional" : "");
  for (const Field& field : schema.fields)
    out += " " + field.name + ":" + std::string(to_string(field.type)) +
           std::to_string(field.decimals);
  Rows keyless = rows;
  RowParts::series(keyless).clear();
  const ingest::SeriesKeys given(schema, rows), computed(schema, keyless);
  for (std::size_t row = 0; row < rows.size(); ++row) {
    out += (given.series(row) == computed.series(row) ? "\n" : "\nstale ") +
           std::to_string(rows.time(row));
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      const Cell& cell = rows.cell(row, i);
      out += " " + std::to_string(static_cast<int>(cell.kind)) + ":";
      out += cell.kind == Cell::Kind::text
                 ? std::string(rows.text(cell))
                 : std::to_string(cell.integer) + "e" + std::to_string(cell.decimals);
    }
  }
  return out;
}

}  // namespace dunlin::test
