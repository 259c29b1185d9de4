#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/inputs/input.h"

namespace dunlin::inputs {

// Keeps the inputs of a node out of each other's series. A field of a series belongs to the first
// input that stores it. The readings of any other input then get the tag `source`. The file
// `series_owners` remembers the inputs and their fields. Thread-safe.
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

  // Writes the file if it has changed. Logs a failure, and tries again at the next change.
  void save();

 private:
  struct Known {
    std::uint32_t number = 0;
    std::string id, tag;
    std::uint64_t address = 0, contents = 0;  // hashes
    std::string type = {};                    // empty unless the input is configured now
    std::size_t claims = 0;                   // its entries in `owners_`
  };

  void open(const std::string& data_dir);
  Known* find(std::uint32_t number);
  void match(std::vector<ConfiguredInput>& all);
  void add(ConfiguredInput& input);
  void forget_removed_inputs();
  void claim(Known& input, std::uint64_t key);
  // Returns whether the input must stay out of a series. Otherwise it gets the fields `keys`.
  bool is_displaced(Known& input, const std::string& stream, std::uint64_t series,
                    const std::vector<std::uint64_t>& keys);

  std::mutex mutex_;
  std::string path_;
  std::vector<Known> known_;  // the oldest comes first
  // The numbers of inputs, by a hash of series and field. A hash of series and input says that this
  // input has left the series.
  std::unordered_map<std::uint64_t, std::uint32_t> owners_;
  bool changed_ = false;
};

}  // namespace dunlin::inputs
