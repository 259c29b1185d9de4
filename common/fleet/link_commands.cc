#include "common/fleet/link_commands.h"

#include <sstream>

#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/core/log/limits.h"

namespace dunlin::fleet {

namespace {

constexpr std::uint64_t kOrderedBytesMax = 1'000'000'000'000;
constexpr char kExceeds[] = "exceed-budget", kWithin[] = "within-budget";

// Reads "EPOCH:FIRST-LAST".
bool read_fetch_range(std::string_view word, FetchOrder& order) {
  const std::size_t colon = word.find(':'), dash = word.find('-');
  if (dash == word.npos || colon > dash) return false;
  const auto epoch = number_from<std::uint64_t>(word.substr(0, colon), 16);
  const auto first = number_from<Seq>(word.substr(colon + 1, dash - colon - 1));
  const auto last = number_from<Seq>(word.substr(dash + 1));
  if (!epoch || !first || !last || *first == 0 || *first > *last || *last > kSeqMax) return false;
  order.entries[Epoch{*epoch}].insert(Interval{*first, *last});
  return true;
}

}  // namespace

std::string fetch_argument(const FetchOrder& order) {
  std::string text = std::to_string(order.bytes) + " " + (order.exceed_budget ? kExceeds : kWithin);
  for (const auto& [epoch, entries] : order.entries) {
    for (const Interval& range : entries.intervals()) {
      text += " " + epoch_text(epoch) + ":" + std::to_string(range.first) + "-" +
              std::to_string(range.last);
    }
  }
  return text;
}

Result<FetchOrder> parse_fetch_argument(const std::string& text) {
  std::istringstream words(text);
  std::string bytes, consent;
  words >> bytes >> consent;
  FetchOrder order{{}, number_from<std::uint64_t>(bytes).value_or(0), consent == kExceeds};
  bool valid = order.bytes > 0 && order.bytes <= 2 * kOrderedBytesMax &&
               (order.exceed_budget || consent == kWithin);
  std::size_t ranges = 0;
  for (std::string word; valid && words >> word;)
    valid = ++ranges <= kFetchRangesMax && read_fetch_range(word, order);
  if (valid && ranges > 0) return order;
  return {Errc::invalid_argument, "use `dunlin reading fetch` to ask for withheld readings"};
}

Result<Duration> parse_free_argument(const std::string& text) {
  const Result<Duration> length = parse_duration(text, std::chrono::days(366));
  if (length.ok()) return length;
  return {Errc::invalid_argument,
          "unmetered needs a time of at most a year, such as 2h; 0 ends it"};
}

Result<std::uint64_t> parse_allow_argument(const std::string& text) {
  const Result<std::uint64_t> bytes = parse_size(text);
  if (bytes.ok() && *bytes > 0 && *bytes <= kOrderedBytesMax) return bytes;
  return {Errc::invalid_argument, "allow needs a size, such as 2MB"};
}

Result<void> check_command_argument(const std::string& name, const std::string& argument) {
  if (argument.empty() && name != "restart-input") return {};  // it may name a program
  if (name == "fetch") {
    DUNLIN_TRY(parse_fetch_argument(argument));
  } else if (name == "unmetered") {
    DUNLIN_TRY(parse_free_argument(argument));
  } else if (name == "allow") {
    DUNLIN_TRY(parse_allow_argument(argument));
  } else if ((name == "restart-input") == argument.empty()) {
    return {Errc::invalid_argument,
            name + (argument.empty() ? " needs the id of an input" : " takes no argument")};
  }
  return {};
}

}  // namespace dunlin::fleet
