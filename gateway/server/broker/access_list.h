#pragma once

#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

namespace dunlin::server {

// What one member may do at the broker.
struct Rights {
  // The write rights show how much of the broker's memory a member needs.
  enum class Size {
    device,   // it writes only named topics
    gateway,  // it writes to any node: a gateway, a mirror or the operator
    manager,  // it retains a message for each device: a gateway that manages, or a bridge
  };
  std::string name;                      // such as "agent pond"
  std::vector<std::string> read, write;  // sorted topic filters
  Size size = Size::device;
};
using AccessList = std::unordered_map<std::string, Rights>;  // by node id

// Reads the lines that broker.cc writes. Returns the reason if the file is unusable, else "".
std::string read_access_list(const std::string& path, AccessList& list);

// Returns whether one of the sorted filters matches a topic, or some topic of another filter.
bool allows(const std::vector<std::string>& filters, std::string_view topic);

}  // namespace dunlin::server
