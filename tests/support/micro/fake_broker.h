// The far end of a transport, for tests and the fuzzer.
#pragma once

#include <algorithm>
#include <string>

#include "agent/micro/dunlin_micro_client.h"
#include "common/base/check.h"

namespace dunlin::test {

struct FakeBroker {
  static constexpr std::string_view kConnAck{"\x20\2\0\0", 4}, kSubAck{"\x90\3\0\1\0", 5};

  dunlin_micro_transport transport() { return {this, connect, read, write, disconnect}; }

  std::string to_device, from_device, host;
  size_t read_max = 4096, write_max = 4096;  // bytes of one call
  bool down = false, connected = false;
  int connections = 0;

 private:
  static FakeBroker& of(void* context, bool expect_connected = true) {
    FakeBroker& self = *static_cast<FakeBroker*>(context);
    DUNLIN_CHECK(self.connected == expect_connected);
    return self;
  }
  static void connect(void* context, const char* host, uint16_t) {
    of(context, false).host = host;
    of(context, false).connected = true;
    of(context).connections += 1;
  }
  static int read(void* context, void* out, size_t size) {
    FakeBroker& self = of(context);
    size = self.to_device.copy(static_cast<char*>(out), std::min(size, self.read_max));
    self.to_device.erase(0, size);
    return self.down ? -1 : static_cast<int>(size);
  }
  static int write(void* context, const void* data, size_t size) {
    FakeBroker& self = of(context);
    size = std::min(size, self.write_max);
    self.from_device.append(static_cast<const char*>(data), size);
    return self.down ? -1 : static_cast<int>(size);
  }
  static const char* disconnect(void* context) {
    of(context).to_device.clear();
    of(context).connected = false;
    return "down";
  }
};

}  // namespace dunlin::test
