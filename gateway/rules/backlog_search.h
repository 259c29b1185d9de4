#pragma once

#include <map>
#include <stop_token>
#include <string>
#include <vector>

#include "gateway/rules/backtest.h"

namespace dunlin::gateway {

// Asks which episodes one rule has in the stored readings of some devices.
struct BacklogSearch {
  std::string rule, text;               // the name, and the condition as it was saved
  rules::Condition condition;           // see ManagedRule
  std::vector<std::string> nodes = {};  // ids in hex
  TimeSpan times = {};                  // an episode must reach into these
  UtcMicros rule_began = 0;             // and must not have fired before this time
};

struct SeriesEpisodes {
  std::string device;
  std::vector<PastEpisode> episodes = {};  // the newest ones, in the order of time
};
using BacklogEpisodes = std::map<rules::SeriesId, SeriesEpisodes>;

// Returns whether search_backlog() takes a condition: a comparison or a formula.
bool can_search_backlog(const std::string& text, const rules::Condition& condition);

// Leaves out the episodes of imported readings. Finds none for a formula with computed values or
// views. Returns the errors of the reader, and `too_large` for over 50,000 episodes.
Result<BacklogEpisodes> search_backlog(const std::string& data_dir, const BacklogSearch& search,
                                       const std::stop_token& stop);

}  // namespace dunlin::gateway
