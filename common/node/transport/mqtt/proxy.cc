#include "common/node/transport/mqtt/proxy.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <openssl/evp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <mutex>

#include "common/base/net/interfaces.h"
#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/base/owned.h"
#include "common/base/text/text.h"
#include "dunlin/bytes.h"

namespace dunlin {

namespace {

constexpr std::size_t kProxyAnswerBytesMax = 8192;

std::mutex proxy_file_mutex;
std::string proxy_file;

// Removes the text up to the next separator, and returns it.
std::string_view take_item(std::string_view& text, const char* separators) {
  const std::string_view item = text.substr(0, text.find_first_of(separators));
  text.remove_prefix(std::min(item.size() + 1, text.size()));
  return item;
}

// Returns the 4 or 16 bytes of an IP address, and none for a name.
Bytes address_bytes(const std::string& host) {
  const bool v6 = host.find(':') != host.npos;
  Bytes bytes(v6 ? 16 : 4);
  return ::inet_pton(v6 ? AF_INET6 : AF_INET, host.c_str(), bytes.data()) == 1 ? bytes : Bytes();
}

// Returns whether one item of no_proxy covers a server.
bool exempts(std::string item, const HostPort& server) {
  if (item == "*") return true;
  if (const std::optional<HostPort> parsed = HostPort::parse(item)) {
    if (parsed->port && parsed->port != server.port) return false;
    item = parsed->host;
  }
  const Bytes address = address_bytes(server.host);
  if (address.empty()) {
    item.erase(0, item.find_first_not_of("*."));
    return !item.empty() && lower("." + server.host).ends_with(lower("." + item));
  }
  const std::size_t slash = item.find('/');
  const Bytes network = address_bytes(item.substr(0, slash));
  std::optional<std::size_t> bits = 8 * address.size();
  if (slash != item.npos) bits = number_from<std::size_t>(item.substr(slash + 1));
  if (network.size() != address.size() || !bits || *bits > 8 * address.size()) return false;
  for (std::size_t bit = 0; bit < *bits; ++bit) {
    if (((address[bit / 8] ^ network[bit / 8]) & (0x80 >> (bit % 8))) != 0) return false;
  }
  return true;
}

Result<FileDescriptor> dial_directly(const HostPort& server, std::chrono::seconds timeout,
                                     int* failed_addresses) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const std::string port = std::to_string(server.port.value_or(0));
  if (const int code = ::getaddrinfo(server.host.c_str(), port.c_str(), &hints, &found))
    return {Errc::not_connected, ::gai_strerror(code)};
  const Owned<addrinfo, ::freeaddrinfo> addresses(found);
  const timeval limit{static_cast<time_t>(timeout.count()), 0};
  std::string cause = "no address";
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    FileDescriptor fd(::socket(each->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    for (const int option : {SO_SNDTIMEO, SO_RCVTIMEO})  // the first one also limits connect()
      ::setsockopt(fd.get(), SOL_SOCKET, option, &limit, sizeof limit);
    if (::connect(fd.get(), each->ai_addr, each->ai_addrlen) == 0) return fd;
    cause = errno == EINPROGRESS ? "no answer" : last_os_error();
    if (failed_addresses != nullptr) ++*failed_addresses;
  }
  return {Errc::not_connected, cause};
}

// Sends CONNECT, and reads the head of the answer. Returns its status, or 0 without one.
int ask_for_tunnel(int socket, const HostPort& server, const std::string& login) {
  const std::string target = Proxy{server}.address();
  std::string request = "CONNECT " + target + " HTTP/1.1\r\nHost: " + target + "\r\n";
  if (!login.empty()) {
    Bytes encoded(2 * login.size() + 4);
    const int size =
        EVP_EncodeBlock(encoded.data(), as_bytes(login).data(), static_cast<int>(login.size()));
    request += "Proxy-Authorization: Basic " +
               std::string(encoded.begin(), encoded.begin() + size) + "\r\n";
  }
  request += "\r\n";
  if (::send(socket, request.data(), request.size(), MSG_NOSIGNAL) < 0) return 0;
  std::string head;
  for (char byte = 0; !head.ends_with("\n\r\n") && !head.ends_with("\n\n"); head += byte) {
    if (head.size() > kProxyAnswerBytesMax || ::recv(socket, &byte, 1, 0) != 1) return 0;
  }
  if (!head.starts_with("HTTP/1.") || head.size() < 12) return 0;
  return number_from<int>(head.substr(9, 3)).value_or(0);
}

}  // namespace

Result<Proxy> Proxy::parse(std::string_view text) {
  const Error invalid{Errc::config, "the proxy must look like http://[USER:PASSWORD@]HOST:PORT"};
  if (text.starts_with("http://")) text.remove_prefix(7);
  if (text.ends_with('/')) text.remove_suffix(1);
  if (text.find("://") != text.npos) return invalid;
  std::string login;
  if (const std::size_t end = text.rfind('@'); end != text.npos) {
    for (std::size_t i = 0; i < end; ++i) {
      std::optional<std::uint8_t> escaped;
      if (text[i] == '%') escaped = number_from<std::uint8_t>(text.substr(i + 1, 2), 16);
      login += escaped ? static_cast<char>(*escaped) : text[i];
      if (escaped) i += 2;
    }
    text.remove_prefix(end + 1);
  }
  const std::optional<HostPort> at = HostPort::parse_url(text, "");
  if (!at || at->host.empty() || at->port == 0) return invalid;
  return Proxy{{at->host, at->port.value_or(80)}, login};
}

std::string Proxy::address() const {
  return at.bracketed() + ":" + std::to_string(at.port.value_or(0));
}

std::string Proxy::with_login() const {
  std::string text;
  for (const char c : login) {
    const std::string one(1, c);
    const bool plain = c == ':' || std::isalnum(static_cast<unsigned char>(c)) != 0;
    text += plain ? one : "%" + to_hex(as_bytes(one));
  }
  return text + (login.empty() ? "" : "@") + address();
}

void ProxySettings::use_folder(const std::string& data_dir) {
  const std::lock_guard lock(proxy_file_mutex);
  proxy_file = data_dir + "/" + kFile;
}

void hide_proxies_from_paho() {
  for (const char* const name : {"http_proxy", "https_proxy"}) hide_variable(name);
}

Result<void> check_paho_finds_no_proxy(bool tls) {
  const std::string name = tls ? "https_proxy" : "http_proxy";
  if (std::getenv(name.c_str()) == nullptr) return {};
  return {Errc::config, "this broker needs no proxy, but Paho would use " + name +
                            "; write the name of that variable in upper case, or unset it"};
}

ProxySettings ProxySettings::current() {
  const std::lock_guard lock(proxy_file_mutex);
  std::string file;
  if (::access(proxy_file.c_str(), R_OK) == 0) {
    if (const Result<std::string> text = read_small_file(proxy_file); text.ok()) file = *text;
  }
  const auto value_of = [&](const std::string& upper) {
    const std::string name = lower(upper);
    std::string value = own_variable(name);
    if (value.empty()) value = own_variable(upper);
    for (std::string_view rest = file; value.empty() && !rest.empty();) {
      const std::string_view line = take_item(rest, "\r\n");
      if (line.starts_with(name + "=")) value = line.substr(name.size() + 1);
    }
    return value;
  };
  return {value_of("HTTPS_PROXY"), value_of("HTTP_PROXY"), value_of("NO_PROXY")};
}

Result<std::optional<Proxy>> ProxySettings::choose(const HostPort& server, bool tls) const {
  const std::optional<Proxy> none;
  const std::string& url = tls ? https_proxy : http_proxy;
  // Plain MQTT is allowed on all loopback addresses, so it must never leave this machine.
  if (url.empty() || server.host == "localhost" || (!tls && server.is_loopback())) return none;
  for (std::string_view rest = no_proxy; !rest.empty();) {
    if (exempts(std::string(take_item(rest, ", ")), server)) return none;
  }
  for (const std::string& own : hosts_of_this_machine()) {
    if (lower(own) == lower(server.host)) return none;
  }
  DUNLIN_ASSIGN(Proxy proxy, Proxy::parse(url));
  return std::optional(std::move(proxy));
}

std::vector<std::string> hosts_of_this_machine() {
  char text[256] = "";
  ::gethostname(text, sizeof text - 1);
  std::vector<std::string> hosts{text};
  for (const InterfaceAddress& each : interface_addresses())
    hosts.push_back(each.address + (each.is_link_local ? "%" + each.interface : ""));
  return hosts;
}

Result<FileDescriptor> dial(const HostPort& server, const std::optional<Proxy>& proxy,
                            std::chrono::seconds timeout, int* failed_addresses) {
  Result<FileDescriptor> socket =
      dial_directly(proxy ? proxy->at : server, timeout, failed_addresses);
  if (!proxy) return socket;
  const std::string name = "the proxy " + proxy->address();
  if (!socket.ok())
    return {Errc::not_connected, "cannot reach " + name + ": " + socket.error().context};
  const int status = ask_for_tunnel(socket->get(), server, proxy->login);
  if (status == 200) return socket;
  if (status == 0) return {Errc::not_connected, name + " does not answer CONNECT"};
  if (status == 401 || status == 407)
    return {Errc::untrusted,
            name + (proxy->login.empty() ? " needs a login; write http://USER:PASSWORD@HOST:PORT"
                                         : " refuses the login")};
  const std::string code = " (HTTP " + std::to_string(status) + ")";
  if (status >= 500) return {Errc::not_connected, name + " cannot reach it" + code};
  return {Errc::untrusted, name + " forbids CONNECT to this host or port" + code};
}

}  // namespace dunlin
