#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/net/host_port.h"
#include "common/base/os/file_descriptor.h"
#include "common/base/time/time.h"
#include "dunlin/result.h"

// Chooses between a direct connection and a tunnel through an HTTP proxy. All functions are
// thread-safe, and no error contains the proxy's login.
namespace dunlin {

struct Proxy {
  HostPort at;             // always has a port
  std::string login = {};  // USER:PASSWORD without escapes, a secret; "" = none

  // Parses [http://][USER:PASSWORD@]HOST[:PORT][/]. The port defaults to 80. Errors: `config`.
  static Result<Proxy> parse(std::string_view text);
  std::string address() const;     // HOST:PORT
  std::string with_login() const;  // the same after USER:PASSWORD@, with percent escapes
};

// The values of the usual environment variables.
struct ProxySettings {
  // The file in a data directory, with lines such as https_proxy=URL.
  static constexpr const char* kFile = "proxy.env";

  std::string https_proxy = {}, http_proxy = {}, no_proxy = {};

  // Reads each value from its variable in lower case, else in upper case, else from the file.
  static ProxySettings current();
  // Chooses the data directory whose file current() reads, for the whole process.
  static void use_folder(const std::string& data_dir);

  // Returns the proxy for a server. Returns none for this machine, and for the domains, addresses,
  // networks and HOST:PORT that no_proxy lists. Errors: `config`.
  Result<std::optional<Proxy>> choose(const HostPort& server, bool tls) const;
};

// Returns this machine's name, and then the IP addresses of its interfaces that are up.
std::vector<std::string> hosts_of_this_machine();

// Returns a blocking TCP connection to `server`, which must have a port. `timeout` bounds each
// address, and each later read and write. Errors: `untrusted` if the proxy forbids the connection,
// else `not_connected`. Their text names the proxy, but not the server.
Result<FileDescriptor> dial(const HostPort& server, const std::optional<Proxy>& proxy,
                            std::chrono::seconds timeout, int* failed_addresses = nullptr);

// Paho reads http_proxy and https_proxy itself, ignores no_proxy, and has no option against that.
// So our programs put these names in upper case at their start; see hide_variable().
void hide_proxies_from_paho();
// The library leaves the environment of its host alone. Returns `config` if Paho would find a proxy
// there for a connection that must have none.
Result<void> check_paho_finds_no_proxy(bool tls);

}  // namespace dunlin
