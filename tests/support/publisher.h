#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "common/base/check.h"
#include "dunlin/transport.h"
#include "tests/support/eventually.h"

namespace dunlin::test {

// An MQTT client that publishes. After the first client in a process, each one needs some two
// seconds to connect.
class Publisher final : public TransportEvents {
 public:
  Publisher(const std::string& url, const std::string& client_id)
      : Publisher(TransportOptions{.url = url, .client_id = client_id}) {}
  explicit Publisher(TransportOptions options) {
    auto transport = make_transport(std::move(options));
    DUNLIN_CHECK(transport.ok());
    transport_ = *std::move(transport);
    DUNLIN_CHECK(transport_->start(*this, {}, {}).ok());
  }
  ~Publisher() override { transport_->stop(true); }

  // Publishes a message, waiting for a connection and for buffer space. Returns false on timeout.
  bool say(const std::string& topic, ByteView payload, bool retain = false) {
    return eventually([&] {
      return connected_ && transport_->publish(topic, payload, {.qos = 1, .retain = retain}).ok();
    });
  }
  // Publishes without waiting.
  bool offer(const std::string& topic, ByteView payload) {
    return connected_ && transport_->publish(topic, payload, {}).ok();
  }
  bool say(const std::string& topic, std::string_view text) { return say(topic, as_bytes(text)); }

 private:
  void on_connected() override { connected_ = true; }
  void on_disconnected(const Error&) override { connected_ = false; }
  void on_message(std::string_view, ByteView, bool) override {}

  std::unique_ptr<Transport> transport_;
  std::atomic<bool> connected_{false};
};

}  // namespace dunlin::test
