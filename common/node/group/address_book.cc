#include "common/node/group/address_book.h"

#include <netdb.h>

#include <algorithm>
#include <cstring>
#include <thread>

#include "common/base/time/backoff.h"

namespace dunlin::group {

namespace {

using std::chrono::seconds;

constexpr Backoff kCallAgain{seconds(1), seconds(30)};
constexpr Backoff kLookUpAgain{seconds(2), seconds(60)};
constexpr Duration kLookUpPoll = std::chrono::milliseconds(20);
// News of a peer ends the back-off, but a stranger may repeat an announcement as often as it likes.
constexpr Duration kCallSpacing = seconds(2);
// A peer's second address waits this long for the call of its first one.
constexpr Duration kOtherAddressAfter = seconds(1);
constexpr Duration kForgetAfter = std::chrono::hours(24);
constexpr std::size_t kEntriesMax = 256;

Result<std::vector<Address>> look_up(const HostPort& name) {
  addrinfo hints{}, *found = nullptr;
  hints.ai_socktype = SOCK_STREAM;
  if (const int code = ::getaddrinfo(name.host.c_str(), nullptr, &hints, &found))
    return {Errc::not_found, ::gai_strerror(code)};
  std::vector<Address> addresses;
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    sockaddr_storage storage{};
    std::memcpy(&storage, each->ai_addr, std::min<std::size_t>(each->ai_addrlen, sizeof storage));
    addresses.push_back({Address::of(storage).ip, *name.port});
  }
  ::freeaddrinfo(found);
  return addresses;
}

// A name server may take many seconds, for which neither the links nor a stop may wait.
std::future<Result<std::vector<Address>>> begin_look_up(const HostPort& name) {
  std::packaged_task<Result<std::vector<Address>>()> task([name] { return look_up(name); });
  auto result = task.get_future();
  std::thread(std::move(task)).detach();
  return result;
}

}  // namespace

Result<AddressBook> AddressBook::make(const std::vector<std::string>& names) {
  AddressBook book;
  for (const std::string& text : names) {
    std::optional<HostPort> host = HostPort::parse(text);
    if (!host || host->host.empty() || host->port == 0 || text.find('/') != text.npos)
      return {Errc::invalid_argument, "the peer \"" + text + "\" is neither HOST nor HOST:PORT"};
    host->port = host->port.value_or(kPort);
    Name& name = book.names_.emplace_back(Name{text, *host});
    if (const std::optional<Address> numeric = Address::parse(host->host, *host->port)) {
      name.addresses = {*numeric};
      name.look_up_at = Instant::max();
      book.entries_[*numeric];
    }
  }
  return book;
}

bool AddressBook::is_named(const Address& address) const {
  return std::ranges::any_of(
      names_, [&](const Name& name) { return std::ranges::count(name.addresses, address) > 0; });
}

void AddressBook::heard(Instant now, const Contact& contact, Instant call_at) {
  if (contact.address.port == 0 || contact.address.is_any()) return;
  const auto [found, fresh] = entries_.try_emplace(contact.address);
  Entry& entry = found->second;
  entry.node = contact.node;
  entry.heard_at = now;
  entry.call_at =
      fresh ? call_at : std::min(entry.call_at, std::max(call_at, entry.called_at + kCallSpacing));
  if (entries_.size() <= kEntriesMax) return;
  const auto age = [&](const auto& each) {
    return each.second.calling || is_named(each.first) ? Instant::max() : each.second.heard_at;
  };
  entries_.erase(std::ranges::min_element(entries_, {}, age));
}

std::optional<Instant> AddressBook::due_at(const Entry& entry, const IsLinked& is_linked) const {
  if (entry.calling || (entry.node && is_linked(*entry.node))) return std::nullopt;
  return entry.call_at;
}

std::optional<Address> AddressBook::take_due(Instant now, const IsLinked& is_linked) {
  const auto due = [&](const auto& each) {
    return due_at(each.second, is_linked).value_or(Instant::max());
  };
  const auto first = std::ranges::min_element(entries_, {}, due);
  if (first == entries_.end() || due(*first) > now) return std::nullopt;
  first->second.calling = true;
  first->second.called_at = now;
  for (auto& [address, other] : entries_) {
    if (other.node && other.node == first->second.node)
      other.call_at = std::max(other.call_at, now + kOtherAddressAfter);
  }
  return first->first;
}

void AddressBook::answered(const Address& address, const NodeId& node) {
  if (const auto found = entries_.find(address); found != entries_.end()) found->second.node = node;
}

void AddressBook::linked(const Address& address) {
  const auto found = entries_.find(address);
  if (found == entries_.end()) return;
  found->second.pause = {};
  found->second.error.clear();
}

void AddressBook::ended(Instant now, const Address& address, std::string why) {
  const auto found = entries_.find(address);
  if (found == entries_.end()) return;
  Entry& entry = found->second;
  if (entry.pause == Duration{}) entry.heard_at = now;
  entry.calling = false;
  entry.pause = kCallAgain.after(entry.pause);
  entry.call_at = now + entry.pause;
  entry.error = std::move(why);
}

void AddressBook::update(Instant now) {
  for (Name& name : names_) {
    if (!name.lookup.valid() && now >= name.look_up_at) name.lookup = begin_look_up(name.host);
    if (!name.lookup.valid() || name.lookup.wait_for(seconds(0)) != std::future_status::ready)
      continue;
    const Result<std::vector<Address>> found = name.lookup.get();
    name.error = found.ok() ? "" : found.error().context;
    if (found.ok()) name.addresses = *found;
    for (const Address& address : name.addresses) entries_[address].heard_at = now;
    name.pause = found.ok() ? kLookUpAgain.max : kLookUpAgain.after(name.pause);
    name.look_up_at = now + name.pause;
  }
  std::erase_if(entries_, [&](const auto& each) {
    const auto& [address, entry] = each;
    return !entry.calling && now > entry.heard_at + kForgetAfter && !is_named(address);
  });
}

Instant AddressBook::next_deadline(Instant now, const IsLinked& is_linked) const {
  Instant next = Instant::max();
  for (const Name& name : names_)
    next = std::min(next, name.lookup.valid() ? now + kLookUpPoll : name.look_up_at);
  for (const auto& [address, entry] : entries_)
    next = std::min(next, due_at(entry, is_linked).value_or(Instant::max()));
  return next;
}

std::vector<std::string> AddressBook::unreachable(const IsLinked& is_linked) const {
  std::vector<std::string> texts;
  for (const Name& name : names_) {
    std::string error = name.error;
    bool reached = false;
    for (const Address& address : name.addresses) {
      const auto found = entries_.find(address);
      if (found == entries_.end()) continue;
      reached = reached || (found->second.node && is_linked(*found->second.node));
      if (!found->second.error.empty()) error = found->second.error;
    }
    if (!reached && !error.empty()) texts.push_back(name.text + ": " + error);
  }
  return texts;
}

}  // namespace dunlin::group
