#pragma once

#include <compare>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "common/base/telemetry/metrics_page.h"
#include "common/node/node_view.h"

namespace dunlin::api {

// Keeps the streams and series that a device has called silent in /metrics until they have a
// reading or are retired. The device's own word ends too early: it forgets a silence when it
// restarts, and has room to name only a few. Thread-safe.
class SilenceWatch {
 public:
  struct Sensor {
    NodeId node;
    std::string stream;
    std::string tags;  // as tags_json() writes them; empty for a whole stream
    auto operator<=>(const Sensor&) const = default;
  };
  // Returns the time of the last stored reading, or nothing if the sensor has none or is retired.
  // `device` is the name of its node.
  using LastReading =
      std::function<Result<std::optional<UtcMicros>>(const Sensor&, const std::string& device)>;
  // Asks the log at this path, for at most half a second.
  static LastReading stored_in(const std::string& database);

  static constexpr std::size_t kSensorsMax = 4000, kSensorsOfNodeMax = 256;

  // Keeps the silences over a restart in `file`, unless that is "". It writes the file when one
  // begins or ends.
  explicit SilenceWatch(LastReading last_reading, std::string file = "");

  // Adds the silent series to the page, and the silent streams to the nodes of the report. It asks
  // for a sensor's last reading at most once a minute, and only if the device no longer names it.
  // It begins no such question after a tenth of a second. Returns the nodes with silent series.
  std::set<NodeId> add_to(telemetry::MetricsPage& page, node::NodeReport& report);

 private:
  struct Silence {
    UtcMicros since = 0;   // the last reading is not later
    Instant named_at{};    // when the device last called it silent
    Instant checked_at{};  // when the log last agreed
  };

  // Notes what a node calls silent. Returns how many such sensors find no name or no room.
  std::uint64_t listen(const replication::NodeStatus& node, const Moment& now);
  // Returns false if the log shows that the silence has ended.
  bool lasts(const Sensor& sensor, Silence& silence, const replication::NodeStatus& node,
             const Moment& now) const;
  void save();

  const LastReading last_reading_;
  const std::string file_;
  std::mutex mutex_;
  std::map<Sensor, Silence> silences_;
  bool unsaved_ = false;
};

}  // namespace dunlin::api
