#pragma once

#include <algorithm>
#include <limits>
#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "common/storage/history/history_records.h"
#include "dunlin/sql.h"

namespace dunlin::series {

// The streams, devices and times that some scans have asked for. It may cover more than they did,
// because it keeps one range of time, and a bounded number of names.
struct ReadSet {
  // What people can do about a warning. `text` names commands or syntax, so the console has words
  // of its own for each `code` (docs/reference/http.md, "Warnings").
  struct Advice {
    std::string code, text;
  };
  // A warning whose advice is still apart.
  struct Note {
    Warning::Code code;
    std::string finding;
    Advice advice = {};

    std::string text() const { return advice.text.empty() ? finding : finding + " " + advice.text; }
  };

  class Names {
   public:
    // Adds the names that a scan selects. An empty list selects everything.
    void add(std::span<const std::string> names) {
      constexpr std::size_t kNamesMax = 32;
      if (!all_) some_.insert(names.begin(), names.end());
      all_ = all_ || names.empty() || some_.size() > kNamesMax;
      if (all_) some_.clear();
    }
    bool has(const std::string& name) const { return all_ || some_.contains(name); }
    bool has_all() const { return all_; }
    const std::set<std::string>& listed() const { return some_; }  // empty if has_all()

   private:
    bool all_ = false;
    std::set<std::string> some_;
  };

  Names streams;  // names of streams, or of their tables `stream_<name>`
  Names devices;  // names, or ids in hex
  // Both ends belong to the range. A question for the latest values has only the last instant.
  UtcMicros time_min = std::numeric_limits<UtcMicros>::max();
  UtcMicros time_max = std::numeric_limits<UtcMicros>::min();

  // What the scans have done about readings that devices withhold (withheld.h).
  struct Withheld {
    static constexpr std::size_t kDevicesMax = 20;
    using Devices = std::map<std::string, std::string>;  // names by id; at most kDevicesMax
    static void add(Devices& devices, const std::string& node, const std::string& name) {
      if (devices.size() < kDevicesMax) devices.try_emplace(node, name);
    }

    Devices summarised = {};  // summaries stand in for their raw readings
    Devices lacking = {};     // neither form of some of their readings is in the answer
    // The longest period that the edge of a bucket or of the range cuts; 0 if none is cut.
    std::int64_t cut_seconds = 0;
    bool means = false;      // a latest value is the mean of a period
    bool corrected = false;  // readings are lacking because of a correction

    bool empty() const { return summarised.empty() && lacking.empty(); }
    bool exact() const { return lacking.empty() && cut_seconds == 0 && !means; }
    Note note() const;  // its text is "" if empty()
  };
  Withheld withheld = {};

  // Whether retention has deleted readings that a scan may have needed. Only gateways know that.
  bool expired = false;
  // What the answer lacks because of the gaps of history, by reason and by whether rollups remain.
  struct Lack {
    std::set<std::string> streams = {}, devices = {};  // the first few
    TimeSpan times = {};
  };
  std::map<std::pair<storage::Gap::Reason, bool>, Lack> gaps = {};
  void add_gap(const storage::Gap& gap, const std::string& stream, const std::string& device);

  std::set<std::string> hourly = {};  // the first few streams that warn_of_hourly() has got

  // Adds a warning. The answer shows the sentence once, with its first few examples at its end.
  void warn(Warning::Code code, const std::string& sentence, std::string example,
            const Advice& advice = {});
  void keep_warnings_of(const ReadSet& earlier) {
    findings_ = earlier.findings_;
    hourly = earlier.hourly;
  }
  bool has_room(std::string_view sentence) const;  // whether a further example would show
  // Warns that the rows of InfluxQL leave out a word in a field of numbers. Returns false instead
  // if the word only means a missing value, such as "unavailable".
  bool add_hidden_word(const std::string& field, std::string_view word);
  void add_unit(const std::string& field, const std::string& unit);
  // Returns all warnings of the scans. Every route must pass them on.
  Warnings warnings() const;
  std::vector<Note> notes() const;  // returns the same in parts
  // Returns the text of the one among them about `hourly`, or "".
  std::string hourly_warning() const;

  bool empty() const { return time_min > time_max; }

  struct Scan {
    std::span<const std::string> streams, devices;  // empty: all
    UtcMicros time_min, time_max;
  };
  void add(const Scan& scan) {
    if (scan.time_min > scan.time_max) return;
    streams.add(scan.streams);
    devices.add(scan.devices);
    time_min = std::min(time_min, scan.time_min);
    time_max = std::max(time_max, scan.time_max);
  }

 private:
  struct Finding {
    Warning::Code code;
    Advice advice;
    std::set<std::string> examples = {};
  };
  std::map<std::string, Finding, std::less<>> findings_;  // by sentence
  std::map<std::string, std::set<std::string>> units_;    // by field
};

}  // namespace dunlin::series
