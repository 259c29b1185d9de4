#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/inputs/input.h"
#include "common/inputs/sampling/key_map.h"

namespace dunlin::inputs {

// Keeps the inputs of a node out of each other's series. A field of a series belongs to the first
// input that stores it. The readings of any other input then get the tag `source`. Access
// tokens own nothing, and admit() keeps them from the sensors of inputs. The file `series_owners`
// remembers the inputs and their fields. Thread-safe.
class SeriesOwners {
 public:
  // Sets the `number` of each input, which stays when its address, id or place in the file changes.
  // `all` is the whole configuration. `has_delivered` tells the inputs that already have series.
  void recognise(std::vector<ConfiguredInput>& all, const std::string& data_dir,
                 const std::function<bool(const ConfiguredInput&)>& has_delivered);

  // Returns nothing if no row of an input needs the tag `source`. Otherwise adds that tag to
  // `rows`, and returns their new schema.
  std::optional<StreamSchema> separate(std::uint32_t number, const StreamSchema& schema,
                                       Rows& rows);

  struct TokenWrite {
    const std::string& token;  // its name
    const StreamSchema& schema;
    const Rows& rows;
    UtcMicros now;
    bool waits = true;  // if false, admit() returns `backpressure` in place of any wait
  };
  // Returns `invalid_argument` with the reason kSensorOfInput if a rule could take one of the rows
  // for that of an input's sensor (docs/reference/configuration.md, "Tokens and inputs").
  // `has_written` tells whether the log has this stream from the token; its errors are passed on.
  // Waits for the first recognise(), and returns `backpressure` if that takes long.
  Result<void> admit(const TokenWrite& write, const std::function<Result<bool>()>& has_written);

  // Writes the file if it has changed. Logs a failure, and tries again at the next change.
  void save();

 private:
  struct Known {
    std::uint32_t number = 0;
    std::string id, tag;
    std::uint64_t address = 0, contents = 0;  // hashes
    std::string type = {};                    // empty unless the input is configured now
    std::size_t claims = 0;                   // its entries in `owners_`
    bool guarded = false;                     // it is configured now, without `join_sources`
    std::vector<std::string> streams = {};    // those that its settings name
    bool names_streams = false;               // `streams` is only a guess until its first reading
    bool awaits_tagged = false;  // it has no sensor yet, and tags will tell its sensors apart
  };

  struct OpenRow {
    std::size_t row = 0;
    std::uint64_t hash = 0;  // for `settled_`
    bool displaced = false;
  };

  void open(const std::string& data_dir);
  Known* find(std::uint32_t number);
  void match(std::vector<ConfiguredInput>& all);
  void add(ConfiguredInput& input);
  void forget_removed_inputs();
  void claim(std::uint64_t key, Known& input, std::size_t spare = 0);
  Known* guard_of(std::uint64_t key);  // returns the key's owner, if that is guarded
  void guard(Known& input, std::uint64_t key, std::size_t spare = 0);
  void guard_rows(Known& input, const StreamSchema& schema, const Rows& rows,
                  const std::vector<OpenRow>& unsettled);
  // Returns the rows that are not settled, and decides which of them need the tag `source`.
  std::vector<OpenRow> displace(Known& input, const StreamSchema& schema, const Rows& rows);
  Known* guard_of_stream(const std::string& stream);
  const Known* guard_of_namesake(const StreamSchema& schema);
  const Known* guard_of_field(const StreamSchema& schema, const Rows& rows, std::size_t row);
  void note_newcomer(const std::string& stream, std::uint64_t key);
  bool is_other_sensor(const TokenWrite& write, std::size_t row);
  // Returns whether the input must stay out of a series. Otherwise it gets the fields `keys`.
  bool is_displaced(Known& input, const std::string& stream, std::uint64_t series,
                    const std::vector<std::uint64_t>& keys);

  std::mutex mutex_;
  std::condition_variable became_ready_;
  bool ready_ = false;  // recognise() has run
  std::string path_;
  std::vector<Known> known_;  // the oldest comes first
  // The numbers of inputs, by a hash of series and field. A hash of series and input says that this
  // input has left the series. Further hashes tell admit() the streams, names and series of inputs.
  std::unordered_map<std::uint64_t, std::uint32_t> owners_;
  // Hashes of input, series and fields for which separate() has had nothing to do since the last
  // claim or configuration. They spare most rows the hashes of `owners_`. At most 4,096.
  KeyMap<bool> settled_;
  std::uint64_t claims_ = 0;  // counts all claims
  bool changed_ = false;
};

}  // namespace dunlin::inputs
