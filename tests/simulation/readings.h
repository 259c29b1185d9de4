#pragma once

#include <map>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "common/base/random.h"
#include "common/base/time/time.h"
#include "common/core/log/entry.h"
#include "common/core/log/tags.h"
#include "common/core/replication/io.h"

namespace dunlin::simulation {

// A fixed-point number, at the precision with which it was appended.
struct Decimal {
  std::int64_t mantissa = 0;
  std::uint8_t decimals = 0;
  bool operator==(const Decimal&) const = default;
};
using Value = std::variant<std::monostate, std::int64_t, Decimal,
                           std::uint64_t /* bits of a double */, bool, std::string>;

// A reading as the sensor gave it. The field "id" is unique in the run.
struct Reading {
  std::string stream;
  std::int64_t time = 0;
  bool provisional = false;
  std::map<std::string, Value> values;  // includes the tags
  Tags tags = {};
};

// Makes random readings of a few streams whose schemas change: new, missing and reordered fields,
// and more decimals. Some times are late, repeated or extreme. Every second stream has tags,
// some of which are missing, empty, unique, or a field at times.
class Sensors {
 public:
  Sensors(std::uint64_t seed, std::uint64_t first_id) : random_(seed), next_id_(first_id) {}

  struct Batch {
    replication::Append append;
    std::vector<std::pair<std::uint64_t, Reading>> readings;  // id -> reading
  };
  Batch next(std::size_t rows_max, UtcMicros now, bool provisional);

 private:
  struct Stream {
    std::string name;
    std::vector<Field> fields;
  };
  void evolve(Stream& stream);
  StreamSchema arrange(const Stream& stream);
  Value draw(const Field& field);

  Random random_;
  std::uint64_t next_id_;
  std::vector<Stream> streams_;
};

// Records what happened to each reading of one node.
class Ledger {
 public:
  void appended(replication::Ticket ticket, Sensors::Batch batch);
  // Records that this append and all earlier ones are durable.
  void durable(replication::Ticket ticket);
  // Records a crash, which may have lost the readings that were not durable yet.
  void crashed();
  // Records the loss of the node's database, which may have lost any earlier reading.
  void reflashed();

  const std::map<std::uint64_t, Reading>& readings() const { return readings_; }
  // Returns the ids of the readings that were reported as durable.
  const std::set<std::uint64_t>& promised() const { return promised_; }

 private:
  std::map<std::uint64_t, Reading> readings_;
  std::multimap<replication::Ticket, std::uint64_t> waiting_;
  std::set<std::uint64_t> promised_;
};

// Returns how a decoded row differs from the appended reading, or "".
std::string compare(const Reading& appended, const StreamSchema& schema, const Samples& samples,
                    std::size_t row);
// Returns the id of a decoded row, or 0.
std::uint64_t id_of(const StreamSchema& schema, const Samples& samples, std::size_t row);

}  // namespace dunlin::simulation
