#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/config/table.h"

namespace dunlin::inputs {

// Remembers what devices say about their values in JSON messages of their own, such as those of
// Home Assistant's discovery. [input.announcements] says where to find them. For one thread, but
// any thread may call arrive_on().
class Announcements {
 public:
  static constexpr std::size_t kBytesMax = 2 << 20;

  // Reads the keys of an [[input]], and reports invalid ones through input.add_error(). Only the
  // `members` of an announcement are kept.
  static Announcements from(config::Table& input, std::vector<std::string> members);

  const std::vector<std::string>& filters() const { return filters_; }
  bool arrive_on(std::string_view topic) const;

  // Reads a message, given the levels of its topic. Skips what it says about topics that are not
  // `wanted`, which also gets the device's address, or "". Returns `malformed`, or `too_large` if
  // the memory would exceed kBytesMax.
  using Wanted = std::function<bool(const std::string& topic, const std::string& address)>;
  Result<void> learn(const std::vector<std::string_view>& levels, std::string_view json,
                     const Wanted& wanted);
  bool has_addresses() const { return !address_member_.empty(); }

  // Returns whether an announcement could describe this topic, but none has done so.
  bool awaited_for(const std::string& topic) const;
  // Returns a value for each member, with "" for absent ones. Returns none for an unknown field.
  // The member `group_size` counts the topics whose announcements give the same `group`.
  std::vector<std::string> about(const std::string& topic, std::string_view field) const;

 private:
  class Scanner;

  std::vector<std::string> filters_, members_;
  std::string describes_, field_member_, group_, address_member_;
  std::string described_pattern_;            // `describes_` with stars for its placeholders
  std::vector<std::string> naming_members_;  // of `describes_`, `group_` and the address
  std::map<std::string, std::size_t> group_sizes_;
  // For each topic, its group, and "\nFIELD\tVALUE\tVALUE\t" for each field. Thousands must fit
  // into an agent.
  std::map<std::string, std::string> topics_;
  std::size_t bytes_ = 0;
};

}  // namespace dunlin::inputs
