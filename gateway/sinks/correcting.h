#pragma once

#include <mutex>

#include "gateway/sinks/progress.h"

namespace dunlin::gateway {

// Makes an output follow corrections in the readings that it has already
// (docs/internals/sinks.md, "Corrections"). A correction is *due* until a *pass* has dealt with it,
// and again after it was undone. A pass may be repeated without harm.
//
// Only the sink's thread calls the functions up to step(). Any thread may call the later ones.
class Correcting {
 public:
  // What a pass has done about one correction.
  struct Outcome {
    bool undone = false;  // the state of the correction that the pass has followed
    bool again = false;   // the gateway has sent readings since then without knowing the correction
    std::string failure = {};  // why the output still has other readings; "" if it has none
    TimeSpan times = {};       // of these readings
    UtcMicros at = 0;
    // To undo the correction, the gateway needs these entries, or with `everywhere`, all entries.
    Entries changed = {};
    bool everywhere = false;
    // The entries that the output had before the correction. Absent if it concerns many logs.
    std::optional<Entries> earlier = {};
  };
  using Outcomes = std::map<std::string, Outcome>;  // by the id of the correction

  Correcting(const SinkConfig& config, std::string log_path)
      : config_(config), log_path_(std::move(log_path)) {}

  // Takes the text that the sink has saved in its progress.db.
  void restore(const std::string& saved);
  // Takes the present corrections.
  void learn(std::shared_ptr<const series::Corrections> corrections);
  // Reads which corrections the output has followed. Call it whenever the cursors are read anew.
  Result<void> read(Output& output, const std::string& writer);
  // Notes that the output will get `entries` again, and then with the present corrections.
  // Call it before the output forgets the entries.
  Result<void> resend(const Entries& entries, Output& output, const std::string& writer);
  // Begins the pass anew, because the output has lost writes.
  void rewind() { pass_.reset(); }

  struct Means {
    Output& output;
    StoredLogs& logs;  // follows the present corrections
    const std::string& writer;
    bool shared;  // other gateways feed the output
    std::size_t weight_max;
    std::function<ProgressByLog()> progress;
    std::function<Result<void>(Batch&)> admit;  // takes out the entries that must wait
    std::function<Result<void>(const std::string&)> save;
  };
  // Does a part of the pass, and returns whether it can go on at once. Errors are those of the
  // output and the logs. After any of them, a later call goes on.
  Result<bool> step(const Means& means);

  std::optional<Instant> due_since() const;
  // Returns whether the sink has finished applying these corrections, successfully or not.
  bool has_followed(const series::Corrections& corrections) const;
  Outcomes outcomes() const;
  // Returns a sentence without subject for each recent correction that the output cannot follow.
  std::vector<std::string> failures() const;
  // Removes the lines of an answer that may contradict the corrections. Returns a sentence without
  // subject if the answer may lack readings for that reason, else "".
  // Take `outcomes` before you ask the output.
  static std::string screen(const Outcomes& outcomes, const series::Corrections& corrections,
                            const series::Replacements& replaced,
                            const series::Archive::Question& question,
                            std::vector<Output::Line>& lines);

 private:
  struct Due {
    const series::Correction* correction;
    std::set<std::string> streams;  // all names that its streams have ever had
    Entries changed = {};
  };
  struct Pass {
    std::vector<Due> due;
    std::unique_ptr<StoredLogs> probe;
    std::map<LogId, StoredLog> logs;
    Entries to_probe, to_replace;
    Entries absent, unreadable;     // the output has them, but the gateway cannot send them whole
    std::set<std::string> streams;  // whose rows the pass replaces
    std::optional<Outcomes> outcomes;
    std::size_t concluded = 0;    // this many of `due` are in `outcomes`
    bool output_changes = false;  // the output may still be applying a correction
    Instant began;
  };
  // The entries of `Pass::absent` and `Pass::unreadable` that a correction may cover.
  struct Unsent {
    Entries covered, doubtful;
  };

  bool is_due(const series::Correction& correction) const;
  void review();
  Result<void> begin(const Means& means);
  Result<void> plan(Due& due, const Entries& in_time, const ProgressByLog& progress);
  Result<void> probe(const Means& means);
  Result<void> replace(const Means& means);
  Result<bool> finish(const Means& means);
  Result<Unsent> unsent_of(const Due& due);
  Result<Outcome> outcome_of(const Due& due, Output& output, const Outcomes& so_far);
  Result<void> correct_in_output(const Due& due, const Unsent& unsent, Output& output,
                                 const Outcomes& so_far, Outcome& outcome);
  Entries earlier_entries(const Due& due) const;
  bool keeps_corrected(const Due& due, const Unsent& unsent, const Outcome& before) const;
  bool depends_on_others(const Due& due, const Outcomes& so_far) const;

  const SinkConfig& config_;
  const std::string log_path_;
  std::optional<Pass> pass_;
  bool unread_ = true, unsaved_ = false;
  std::set<std::pair<std::string, bool>> by_others_;  // followed by another gateway: id and undone
  // For each due correction, the entries that the output had when the sink began to apply it.
  std::map<std::string, std::shared_ptr<const Entries>> delivered_before_;

  mutable std::mutex mutex_;  // the sink's thread needs it only to write the members below
  std::shared_ptr<const series::Corrections> corrections_ = std::make_shared<series::Corrections>();
  Outcomes outcomes_;
  std::optional<Instant> due_since_;
};

}  // namespace dunlin::gateway
