#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "common/base/config/table.h"
#include "common/base/time/time.h"
#include "common/formats/reading.h"
#include "common/ingest/batch_sink.h"
#include "common/inputs/format_names.h"
#include "dunlin/stream.h"

namespace dunlin::inputs {

// Every driver passes its readings through common/ingest, so inputs use it without a prefix.
using namespace ingest;

// With this reason, Input::run() says that its source has ended without a fault. The sampler starts
// the input again after a pause, and reports nothing.
inline constexpr char kEndedCleanly[] = "ended_cleanly";

// What an input says about times of an unknown zone, and the reason of an error with that text.
inline constexpr char kZoneQuestion[] =
    "the source's times name no zone; set `timezone` to that of its clock, such as "
    "\"America/Chicago\" or \"UTC\"";
inline constexpr char kNeedsZone[] = "needs_zone";

// A reading or a value that the cleaning steps of an input have left out on purpose.
struct Discard {
  enum class Reason { filtered, no_value, out_of_range };
  Reason reason;
  std::string text;  // says what was left out, and why
};

// Receives the readings of all drivers, and what they say about their sensors. Thread-safe.
class InputSink : public BatchSink {
 public:
  virtual Stamp now() = 0;

  // Returns the position up to which a source, such as a file, has been read and stored. A driver
  // resumes from there after a restart; see Rows::reached().
  virtual Result<SourcePosition> position(const std::string&) { return SourcePosition(); }

  // Returns the agent's node id and its data directory, where a driver may keep a file. Both are
  // empty if the readings do not go to a running agent.
  struct Home {
    std::string node, folder;
    // Set by a test (trial.h). The driver must leave no trace, and take nothing from the agent.
    bool trial = false;
    // Set by an import, which would store other readings each time if it made times up.
    bool needs_times = false;
    // The beginning of the paths of this input's own files. It stays when the settings change.
    std::string memory = {};
    bool joins_sources = false;  // the owner wants one series for all senders and files
  };
  virtual Result<Home> home() { return Home(); }

  // The cleaning steps call this function. Drivers do not.
  virtual void discarded(const Discard&) {}

  // Passes a raw message to a running test of the input. Call it before the readings and
  // errors that `raw` causes. `source` is a topic, a sender or a register, and may be empty.
  virtual void received(std::string_view /*source*/, std::string_view /*raw*/) {}
  // Returns whether somebody sees the messages. Then hand over the readings of each one at once.
  virtual bool shows_messages() const { return false; }
  // Gives that person a hint, such as the topics that the broker has. It is no error.
  virtual void hint(const std::string& /*sentence*/) {}

  // Says that the settings are known to be right, but that the first reading may take this long.
  // Duration::max() means that this machine may have no such sensor at all.
  virtual void may_be_quiet(Duration) {}

  // Sets whether the readings that append_new() skips may be new ones. The status counts those.
  virtual void doubt_copies(bool) {}

  // Says that a reading got the time of its arrival, because the input lacks the key `timezone`.
  virtual void ask_for_zone() {}

  // Says that the cause of the errors so far is gone, although no reading has come yet.
  virtual void recovered() {}

  // Reports that the driver starts to wait for a sensor. Pass nullopt when the wait is over. A
  // driver that waits longer than `timeout` is reported as hanging. Time in append() does not
  // count. See SensorWait.
  virtual void waiting(std::optional<std::chrono::microseconds> timeout) = 0;
};

// A sensor driver. Runs on its own thread.
class Input {
 public:
  virtual ~Input() = default;

  // Reads until `stop` is requested or the input ends. Must not spin, and must return within 200 ms
  // of the request unless its sensor blocks. An error ends only this input; the agent logs the
  // error and restarts the input with back-off.
  virtual Result<void> run(InputSink& sink, std::stop_token stop) = 0;

  struct Sample {
    std::string message, topic;  // only MQTT has a topic
  };
  // Treats a message as if the source had sent it, without opening the source. Returns
  // `invalid_argument` if the input receives no bytes, or if the topic does not fit.
  virtual Result<void> take_sample(const Sample&, InputSink&) {
    return {Errc::invalid_argument, "this type of input takes no messages"};
  }
  // Returns the tags and fields that the cleaning steps name, and that no reading has had. Returns
  // none before `readings_min` readings have come. Any thread may call it.
  virtual std::vector<std::string> unmatched(std::uint64_t /*readings_min*/) const { return {}; }
  // Returns the streams that follow from the settings, if ConfiguredInput::stream cannot name them.
  virtual std::vector<std::string> known_streams() const { return {}; }
};

// Creates the driver selected by the `type` key of an [[input]]. The driver reads its keys from the
// table, and the caller reports unread keys as unknown.
Result<std::unique_ptr<Input>> make_input(config::Table& table);
std::vector<std::string> input_types();

// An [[input]] that has not started yet.
struct ConfiguredInput {
  std::string type;
  std::string id;  // the input's name in settings and commands; defaults to its preset or type
  std::unique_ptr<Input> input;
  std::string contents = {};  // all keys and values; equal for inputs that do the same
  Duration sleep_max = {};    // for so long, the source may be unreachable or silent
  Duration interval = {};     // its key `interval`; zero if that is absent
  std::string stream = {};    // where its readings go, unless they name their streams themselves
  std::string address = {};   // the keys that locate its source; empty if its settings are wrong
  bool has_own_id = false;
  bool joins_sources = false;
  bool may_mix = false;       // another input may store the same fields in its stream, without tags
  std::uint32_t number = 0;   // see SeriesOwners; 0 if the node does not remember the input
  bool tags_sensors = false;  // its owner has named tags, so its stream may have other writers
};
// Reads every [[input]]. Records errors in the config::Document of `root`. A wrong definition or
// password from the settings is no such error: it gives an input that fails, so the others run.
// `data_dir` has the node's key, which decrypts these passwords.
std::vector<ConfiguredInput> read_inputs(config::Table& root, const std::string& data_dir = "");

// Waits for `duration`. Returns false if `stop` is requested before.
bool wait_for(std::stop_token stop, std::chrono::microseconds duration);

}  // namespace dunlin::inputs
