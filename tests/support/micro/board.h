// A microcontroller with a flash, a clock and an MQTT client, for tests and the fuzzer.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "agent/micro/dunlin_micro.h"
#include "common/base/random.h"
#include "tests/support/micro/credentials_file.h"
#include "tests/support/micro/nor_flash.h"

namespace dunlin::test {

struct Board {
  using Octets = std::vector<uint8_t>;

  Board(NorFlash::Geometry geometry, uint64_t seed) : flash(geometry, seed), random(seed) {
    identity.gateways = {Octets(91, 7), Octets(91, 8)};
    port = {this, geometry.size, geometry.erase_size, geometry.program_size};
    port.read = [](void* self, uint32_t address, void* out, size_t size) {
      return of(self).flash.read(address, out, size);
    };
    port.program = [](void* self, uint32_t address, const void* data, size_t size) {
      of(self).last_programmed = address;
      return of(self).flash.program(address, data, size);
    };
    port.erase = [](void* self, uint32_t address) {
      if (of(self).flash.powered() && of(self).on_erase) of(self).on_erase(address);
      return of(self).flash.erase(address);
    };
    port.clock_ms = [](void* self) { return of(self).clock_ms; };
    port.random = [](void* self, void* out, size_t size) {
      while (size-- > 0)
        static_cast<uint8_t*>(out)[size] = static_cast<uint8_t>(of(self).random.next());
      return true;
    };
    port.publish = [](void* self, const char*, const void* payload, size_t size, bool) {
      const auto* bytes = static_cast<const uint8_t*>(payload);
      if (of(self).flash.powered()) of(self).published.emplace_back(bytes, bytes + size);
      return true;
    };
    install_credentials();
  }
  Board(const Board&) = delete;

  static Board& of(void* context) { return *static_cast<Board*>(context); }

  dunlin_micro_result install_credentials() {
    file = identity.encode();
    return dunlin_micro_read_credentials(file.data(), file.size(), &credentials);
  }

  // Opens the agent in memory that has lost its contents.
  dunlin_micro_result open() {
    std::memset(agent(), 0xa5, sizeof(dunlin_micro));
    return dunlin_micro_open(agent(), &config);
  }

  // `sender` is a node id in hex.
  dunlin_micro_result receive(const std::string& sender, const Octets& payload) {
    const std::string topic = "dunlin/v1/" + identity.fleet + "/" + identity.cell + "/inbox/" +
                              credentials.node + "/" + sender;
    return dunlin_micro_receive(agent(), topic.data(), topic.size(), payload.data(),
                                payload.size());
  }

  dunlin_micro* agent() { return memory.get(); }
  dunlin_micro_status status() { return dunlin_micro_get_status(agent()); }

  NorFlash flash;
  Random random;
  uint64_t clock_ms = 0;
  uint32_t last_programmed = 0;
  std::function<void(uint32_t address)> on_erase;
  std::vector<Octets> published;

  CredentialsFile identity;
  Octets file;
  dunlin_micro_credentials credentials{};
  dunlin_micro_port port{};
  dunlin_micro_config config{&port, &credentials};
  std::unique_ptr<dunlin_micro> memory = std::make_unique<dunlin_micro>();
};

}  // namespace dunlin::test
