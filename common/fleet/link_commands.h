#pragma once

#include <map>
#include <string>

#include "common/base/time/time.h"
#include "common/core/log/interval_set.h"
#include "dunlin/result.h"

// The arguments of the commands about a paid link: fetch, unmetered and allow
// (docs/guides/paid-links.md).
namespace dunlin::fleet {

// Asks an agent to send withheld entries.
struct FetchOrder {
  std::map<Epoch, IntervalSet> entries;
  std::uint64_t bytes = 0;     // the gateway's estimate of their cost
  bool exceed_budget = false;  // the operator consents to more than the spare bytes
  bool operator==(const FetchOrder&) const = default;
};
inline constexpr std::size_t kFetchRangesMax = 64;

// Returns a text such as "5200 within-budget 00000000000000a1:1-9 00000000000000a1:20-31".
std::string fetch_argument(const FetchOrder& order);
// These functions return `invalid_argument` with a text for the operator.
Result<FetchOrder> parse_fetch_argument(const std::string& text);
Result<Duration> parse_free_argument(const std::string& text);
Result<std::uint64_t> parse_allow_argument(const std::string& text);
// Checks that a command has an argument if it needs one, and none otherwise.
Result<void> check_command_argument(const std::string& name, const std::string& argument);

}  // namespace dunlin::fleet
