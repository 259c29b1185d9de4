#pragma once

#include <cstdint>
#include <limits>
#include <map>
#include <string>
#include <tuple>
#include <vector>

#include "common/rules/condition.h"
#include "common/series/corrections/correction.h"

namespace dunlin::gateway {

// Knows the names that each series of a renamed stream has had (docs/internals/rules.md,
// "Renames"). A series is what its device has written, so a rename changes no identity. Whatever
// keeps the key of a series also keeps a time, and asks here what that key means at another time.
// Immutable, and so thread-safe.
//
// A `node` is an id in hex; "" and the id of zeros stand for all. A `key` is a rules::series_key().
// A `condition` has the present names. If it is a query, its keys may have any part of the tags.
class Lineage {
 public:
  static constexpr UtcMicros kWritten = 0, kPresent = std::numeric_limits<UtcMicros>::max();

  struct Source {
    struct Series {
      std::string node, stream;
      Tags tags = {};
    };
    series::Corrections corrections = {};
    std::map<std::string, UtcMicros> undone_at = {};  // by id
    // These two have the written names, for the streams that renames concern.
    std::vector<Series> series = {};
    std::map<std::string, std::vector<std::string>> fields = {};  // by stream

    // Lists at most 100,000 series, for at most ten seconds. Keys of other series follow the
    // renames, but not an undo. Has the errors of query::Reader::open() and query().
    static Result<Source> read(const std::string& log_path, series::Corrections corrections);
  };
  Lineage() = default;
  explicit Lineage(Source source);

  // Returns whether a correction renames, and is no step of an attached history.
  static bool is_rename(const series::Correction& correction);
  // Returns whether it also covers all readings of each series that it selects.
  static bool is_whole(const series::Correction& correction);
  // Returns a number that grows with each rename and each undo of one.
  static std::size_t version_of(const series::Corrections& corrections);
  std::size_t version() const { return version_; }
  // Returns when the last of them was made.
  UtcMicros time() const { return time_; }
  const series::Corrections& corrections() const { return source_.corrections; }

  using Keys = std::vector<std::string>;
  struct Named {
    const rules::Condition& condition;
    const std::string &node, &key;
  };
  // Returns the present keys of the series that had a key at a time, or else at any time. There is
  // at least one. Only an undone join, or a rename for some devices, leaves several.
  Keys present(const Named& named, UtcMicros time) const;
  // Returns the keys at a time of the series with a present key. There is at least one.
  Keys former(const Named& named, UtcMicros time) const;
  // Returns all other keys that the series with a present key have had, the newest first.
  Keys all_former(const Named& named) const;
  // Returns whether a key has meant different series at different times.
  bool depends_on_time(const Named& named) const;

  // What the renames since a time have done to a series that a rule watches, or has watched.
  struct Move {
    enum class Kind : std::uint8_t {
      follows,
      tangled,   // it is joined with another, or split
      selected,  // the rule watches other values of it than before
    };
    std::string node, from, to;
    Kind kind = Kind::follows;
  };
  struct Conditions {
    const rules::Condition &before, &after;
  };
  std::vector<Move> moves(const Conditions& rule, UtcMicros since) const;

  // Returns whether a rule has named something since a time that devices know by another name.
  bool has_misled(const std::string& condition, UtcMicros since) const;
  // Returns whether a rule has watched a joined or split series of a node since a time.
  bool has_tangled(const rules::Condition& condition, const std::string& node,
                   UtcMicros since) const;

 private:
  // A tag keeps its place in all names of a series, and has the value "" while it is absent. The
  // first place has the stream.
  struct Name {
    UtcMicros since = kWritten;
    Tags places = {};
  };
  struct Life {
    std::string node;
    std::vector<Name> names = {};  // the oldest first
    UtcMicros parted_at = 0;       // of the last rename of only some of its readings, or its undo
    UtcMicros tangled_until = 0;

    const Name& at(UtcMicros time) const;
    const std::string& written_stream() const { return names.front().places.front().second; }
  };
  using Watched = std::vector<std::pair<std::size_t, std::size_t>>;  // fields, and their subjects

  UtcMicros end_of(const series::Correction& correction) const;
  Life life_of(const Source::Series& series) const;
  void find_joins();
  // Returns the series of the rule's streams that may have had the tags.
  std::vector<const Life*> candidates(const Named& named, const Tags& tags) const;
  Watched watched(const rules::Condition& condition, const Life& life, UtcMicros time) const;

  Source source_;  // without its series
  std::size_t version_ = 0;
  UtcMicros time_ = 0;
  std::vector<std::size_t> renames_;  // indexes of corrections
  // The times of renames and undos in their order, with the same indexes.
  std::multimap<UtcMicros, std::size_t> events_;
  std::vector<Life> lives_;
  std::vector<Life> streams_;  // a series without tags for each renamed stream
  // These have indexes of `lives_`: by the key and value of a tag and by node, and by node.
  std::map<std::tuple<std::string, std::string, std::string>, std::vector<std::size_t>> by_tag_;
  std::map<std::string, std::vector<std::size_t>> tangled_;
};

}  // namespace dunlin::gateway
