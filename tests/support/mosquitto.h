#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "dunlin/result.h"
#include "tests/support/process.h"
#include "tests/support/temp_dir.h"

namespace dunlin::test {

// Returns a free port of 127.0.0.1. Another process could take it before you do.
std::uint16_t free_port();
// Returns whether a process accepts connections on the port.
bool accepts_connections(std::uint16_t port);

// A real broker on a free loopback port, with its own folder and without persistence. The
// destructor stops it by its pid.
class Mosquitto {
 public:
  struct Options {
    std::string username = {};  // "" = anonymous
    std::string password = {};
    std::string ca_file = {};  // enables TLS, together with the certificate and key below
    std::string cert_file = {};
    std::string key_file = {};
    bool require_client_certificate = false;  // clients need a certificate signed by ca_file
    std::size_t packet_bytes_max = 0;         // 0 = no limit
    std::string more_configuration = {};      // lines to add to mosquitto.conf
    std::string file = {};                    // a mosquitto.conf that replaces all options above
    std::uint16_t port = 0;                   // the port that the given mosquitto.conf listens on
  };

  // Returns once the broker accepts connections. Returns `not_found` when mosquitto is not
  // installed.
  static Result<std::unique_ptr<Mosquitto>> start(const Options& options);
  static Result<std::unique_ptr<Mosquitto>> start() { return start(Options{}); }

  std::uint16_t port() const { return port_; }
  std::string url(std::string_view host = "127.0.0.1") const;
  std::string log() const;  // returns the broker's output so far

  void kill();             // sends SIGKILL, to simulate a crash
  void stop();             // sends SIGTERM
  void reload();           // sends SIGHUP, so that the broker reloads its access rights
  Result<void> restart();  // starts a killed or stopped broker again on the same port

 private:
  Mosquitto(std::uint16_t port, bool tls) : port_(port), tls_(tls) {}
  Result<void> configure(const Options& options);

  TempDir folder_;
  std::string file_ = folder_.file("mosquitto.conf");
  std::uint16_t port_;
  bool tls_;
  ChildProcess process_;
};

}  // namespace dunlin::test

// Starts a broker and declares a variable for it. If mosquitto is not installed, skips the test, or
// fails it if $CI is set.
#define DUNLIN_START_MOSQUITTO(broker, ...)                                              \
  auto broker##_result = ::dunlin::test::Mosquitto::start(__VA_ARGS__);                  \
  if (!broker##_result && broker##_result.error().code == ::dunlin::Errc::not_found &&   \
      !std::getenv("CI")) {                                                              \
    GTEST_SKIP() << "mosquitto is not installed: " << broker##_result.error().message(); \
  }                                                                                      \
  ASSERT_TRUE(broker##_result.ok()) << broker##_result.error().message();                \
  const std::unique_ptr<::dunlin::test::Mosquitto> broker = std::move(broker##_result).value()
