#pragma once

#include <string>
#include <string_view>

namespace dunlin {

// An agent that withholds the readings of the stream NAME sends the stream "@summary/NAME" instead
// (docs/internals/links.md). One reading of it describes one series during one period, and has the
// period's start as its time. Periods begin at multiples of their length.
//
// The agent summarises a range of withheld entries at a time, a **batch**. Batches of one log never
// overlap. A period that spans two batches has a reading in each, and the two add up.
inline constexpr std::string_view kSummaryPrefix = "@summary/";

// Each summary has these integer fields, and the tags of its series.
inline constexpr char kSummarySeconds[] = "_seconds";    // the length of the period
inline constexpr char kSummaryReadings[] = "_readings";  // how many readings it describes
// These fields name the batch: its entries in the log of withheld readings of that epoch.
inline constexpr char kSummaryEpoch[] = "_epoch", kSummaryFirst[] = "_first",
                      kSummaryLast[] = "_last";
inline constexpr char kSummaryBytes[] = "_bytes";  // about the size of the whole batch on a link

// For each field of the stream that is neither a tag nor text, a summary has four fields whose
// names end in these suffixes. They cover the field's finite numbers; a boolean counts as 0 or 1.
// All four are missing if the period has no number. Sums of integers and decimals are exact unless
// they overflow, and doubles otherwise.
inline constexpr char kCountSuffix[] = ".count", kMinSuffix[] = ".min", kMaxSuffix[] = ".max",
                      kSumSuffix[] = ".sum";

// Returns the stream that a stream of summaries describes, or any other name unchanged.
inline std::string_view summarised_stream(std::string_view stream) {
  return stream.substr(stream.starts_with(kSummaryPrefix) ? kSummaryPrefix.size() : 0);
}

inline std::string summary_stream_of(std::string_view stream) {
  return std::string(kSummaryPrefix).append(stream);
}

}  // namespace dunlin
