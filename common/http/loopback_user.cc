#include "common/http/loopback_user.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <array>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <memory>
#include <mutex>
#include <sstream>
#include <string>

#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/text/text.h"

namespace dunlin::http {

namespace {

// One end of a connection. An IPv4 address is mapped to IPv6, because either end may use a socket
// of either family.
struct TcpEnd {
  std::array<std::uint32_t, 4> address{};  // in the byte order of the network
  std::uint16_t port = 0;
  bool operator==(const TcpEnd&) const = default;

  static TcpEnd of_ipv4(std::uint32_t address, std::uint16_t port) {
    return {{0, 0, htonl(0xffff), address}, port};
  }
  bool is_ipv4() const { return address == of_ipv4(address[3], 0).address; }
  bool is_loopback() const {
    return is_ipv4() ? ntohl(address[3]) >> 24 == 127
                     : address == decltype(address){0, 0, 0, htonl(1)};
  }
};

struct Ends {
  TcpEnd client, server;
};

std::optional<TcpEnd> end_of(int socket, decltype(::getpeername) get) {
  sockaddr_storage name{};
  socklen_t size = sizeof name;
  if (get(socket, reinterpret_cast<sockaddr*>(&name), &size) != 0) return std::nullopt;
  if (name.ss_family == AF_INET) {
    const auto& ipv4 = reinterpret_cast<const sockaddr_in&>(name);
    return TcpEnd::of_ipv4(ipv4.sin_addr.s_addr, ntohs(ipv4.sin_port));
  }
  if (name.ss_family != AF_INET6) return std::nullopt;
  const auto& ipv6 = reinterpret_cast<const sockaddr_in6&>(name);
  TcpEnd end{.port = ntohs(ipv6.sin6_port)};
  std::memcpy(end.address.data(), &ipv6.sin6_addr, sizeof end.address);
  return end;
}

// What the kernel says of the client's socket. After its close, the socket has no inode, and may
// appear to be root's.
struct SocketOwner {
  uid_t user = 0;
  bool open = false;
};

// Looks the socket up with sock_diag(7), which costs the same however many sockets there are.
std::optional<SocketOwner> owner_by_netlink(const Ends& ends) {
  const FileDescriptor kernel(::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  struct {
    nlmsghdr header;
    inet_diag_req_v2 body;
  } question{};
  question.header.nlmsg_len = sizeof question;
  question.header.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  question.header.nlmsg_flags = NLM_F_REQUEST;
  const bool ipv4 = ends.client.is_ipv4();
  question.body.sdiag_family = ipv4 ? AF_INET : AF_INET6;
  question.body.sdiag_protocol = IPPROTO_TCP;
  question.body.idiag_states = ~0U;
  inet_diag_sockid& id = question.body.id;
  id.idiag_sport = htons(ends.client.port);
  id.idiag_dport = htons(ends.server.port);
  id.idiag_cookie[0] = id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
  for (std::size_t from = ipv4 ? 3 : 0, to = 0; from < 4; ++from, ++to) {
    id.idiag_src[to] = ends.client.address[from];
    id.idiag_dst[to] = ends.server.address[from];
  }
  struct {
    nlmsghdr header;
    inet_diag_msg body;
  } answer{};
  // The kernel has answered when send() returns. It finds a listener if the connection is gone.
  if (kernel.get() < 0 || ::send(kernel.get(), &question, sizeof question, 0) < 0 ||
      ::recv(kernel.get(), &answer, sizeof answer, MSG_DONTWAIT) != ssize_t{sizeof answer} ||
      answer.header.nlmsg_type != SOCK_DIAG_BY_FAMILY ||
      answer.body.id.idiag_dport != id.idiag_dport)
    return std::nullopt;
  return SocketOwner{answer.body.idiag_uid, answer.body.idiag_inode != 0};
}

// Formats an end as a table of /proc/net does.
std::string in_proc_table(const TcpEnd& end, bool ipv6_table) {
  std::string text;
  char digits[16];
  for (std::size_t word = ipv6_table ? 0 : 3; word < 4; ++word) {
    std::snprintf(digits, sizeof digits, "%08X", unsigned{end.address[word]});
    text += digits;
  }
  std::snprintf(digits, sizeof digits, ":%04X ", unsigned{end.port});
  return text + digits;
}

// Searches the list of all sockets. The gateway's service may not use netlink, and small kernels
// lack sock_diag.
std::optional<SocketOwner> owner_by_proc(const Ends& ends) {
  for (const bool ipv6_table : {false, true}) {
    if (!ipv6_table && !ends.client.is_ipv4()) continue;
    const std::string wanted =
        ": " + in_proc_table(ends.client, ipv6_table) + in_proc_table(ends.server, ipv6_table);
    std::ifstream table(ipv6_table ? "/proc/self/net/tcp6" : "/proc/self/net/tcp");
    for (std::string line; std::getline(table, line);) {
      const std::size_t at = line.find(wanted);
      if (at == line.npos) continue;
      std::istringstream columns(line.substr(at + wanted.size()));
      std::string state, queues, timer, retransmissions, uid, timeout, inode;
      columns >> state >> queues >> timer >> retransmissions >> uid >> timeout >> inode;
      const std::optional<uid_t> user = number_from<uid_t>(uid);
      if (columns && user) return SocketOwner{*user, inode != "0"};
    }
  }
  return std::nullopt;
}

// In a user namespace, one number stands for all users of the outside.
bool may_be_unmapped(uid_t user) {
  const std::string overflow = read_small_file("/proc/sys/kernel/overflowuid").value_or("65534");
  return user == std::strtoul(overflow.c_str(), nullptr, 10) &&
         read_small_file("/proc/self/uid_map").value_or("").find(" 4294967295") ==
             std::string::npos;
}

std::optional<uid_t> ask_for_user(const Ends& ends) {
  std::optional<SocketOwner> owner = owner_by_netlink(ends);
  // A list that changes while we read it may leave a line out.
  for (int tries = 0; tries < 3 && !owner; ++tries) owner = owner_by_proc(ends);
  if (!owner || !owner->open || may_be_unmapped(owner->user)) return std::nullopt;
  return owner->user;
}

}  // namespace

std::function<std::optional<uid_t>()> loopback_user_of(int socket) {
  const std::optional<TcpEnd> client = end_of(socket, ::getpeername);
  if (!client || !client->is_loopback()) return {};
  const std::optional<TcpEnd> server = end_of(socket, ::getsockname);
  if (!server) return {};
  struct Answer {
    std::once_flag asked;
    std::optional<uid_t> user;
  };
  return [ends = Ends{*client, *server}, answer = std::make_shared<Answer>()] {
    std::call_once(answer->asked, [&] { answer->user = ask_for_user(ends); });
    return answer->user;
  };
}

}  // namespace dunlin::http
