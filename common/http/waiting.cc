#include "common/http/waiting.h"

#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>

#include "common/http/message.h"

namespace dunlin::http {

void Waiting::push(Job job) {
  const std::lock_guard lock(mutex_);
  if (!closed_) jobs_.push_back(std::move(job));
  changed_.notify_one();
}

std::optional<Waiting::Job> Waiting::pop() {
  std::unique_lock lock(mutex_);
  const auto served = [&](const Job& each) {
    const auto found = served_.find(each.client);
    return found == served_.end() ? 0 : found->second;
  };
  // Take a job of the client that was served least. Among equals, take the oldest job.
  auto next = jobs_.end();
  changed_.wait(lock, [&] {
    next = std::ranges::min_element(jobs_, {}, served);
    return closed_ || (next != jobs_.end() && served(*next) < share_);
  });
  if (closed_) return std::nullopt;
  Job job = std::move(*next);
  jobs_.erase(next);
  served_[job.client] += 1;
  return job;
}

void Waiting::done(const Job& job) {
  const std::lock_guard lock(mutex_);
  const auto found = served_.find(job.client);
  if (found != served_.end() && --found->second == 0) served_.erase(found);
}

void Waiting::close() {
  const std::lock_guard lock(mutex_);
  closed_ = true;
  jobs_.clear();
  changed_.notify_all();
}

std::string address_of_peer(int fd) {
  sockaddr_storage peer{};
  socklen_t size = sizeof peer;
  if (::getpeername(fd, reinterpret_cast<sockaddr*>(&peer), &size) != 0) return {};
  const auto bytes = [](const auto& address, std::size_t from, std::size_t count) {
    return std::string(reinterpret_cast<const char*>(&address) + from, count);
  };
  if (peer.ss_family == AF_UNIX) return {127, 0, 0, 1};  // a Unix socket counts as loopback
  if (peer.ss_family == AF_INET)
    return bytes(reinterpret_cast<const sockaddr_in&>(peer).sin_addr, 0, 4);
  if (peer.ss_family != AF_INET6) return {};
  const in6_addr& address = reinterpret_cast<const sockaddr_in6&>(peer).sin6_addr;
  if (IN6_IS_ADDR_V4MAPPED(&address)) return bytes(address, 12, 4);
  const bool looks_local = is_loopback(bytes(address, 0, 8)) && !IN6_IS_ADDR_LOOPBACK(&address);
  return bytes(address, 0, looks_local ? 16 : 8);
}

}  // namespace dunlin::http
