#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "dunlin/transport.h"

namespace dunlin {

// The events of a client whose session outlasts its connections (TransportOptions::session_expiry).
// The MQTT transport recognises this class in Transport::start(). If the broker has kept the
// session, the transport takes its whole backlog before it subscribes and calls on_connected().
class SessionEvents : public TransportEvents {
 public:
  // Takes the place of on_packet() for a message that may have waited at the broker.
  virtual void on_queued(std::string_view topic, ByteView payload, Packet packet) = 0;
  // Returns the filters that the session may still have, and that the transport shall remove.
  virtual std::vector<std::string> former_filters() = 0;
};

}  // namespace dunlin
