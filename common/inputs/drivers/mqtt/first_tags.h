#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::inputs {

// Keeps the first tag `sensor` of each device whose topic follows its name, as in Zigbee2MQTT.
// All inputs of a node share one file. docs/reference/configuration.md, "Renamed sensors", has the
// rules. For one thread.
class FirstTags {
 public:
  struct Device {
    std::string address, topic, name;
    std::string tag = {};
    bool renamed = false;  // at some time, its name has differed from its tag
    // Hashes of the broker's URL, and of the topic on which that lists the device.
    std::uint64_t broker = 0, list = 0;
  };

  // Reads the devices that the broker at `url` has listed last. Without a folder, uses no file.
  void open(const std::string& folder, const std::string& url);
  // Takes the whole list of devices from a topic. Returns `io` if it cannot save the tags.
  Result<void> take_list(const std::string& topic, const std::vector<Device>& listed);

  // Returns the device that sends on a topic, or null.
  const Device* on(const std::string& topic) const;
  // Returns whether a listed device has this tag, but another name.
  bool is_former_name(const std::string& name) const;

 private:
  void read();

  std::string path_;
  std::uint64_t broker_ = 0;
  std::vector<Device> devices_;  // a removed device has no topic
};

}  // namespace dunlin::inputs
