#pragma once

#include <functional>
#include <future>
#include <map>
#include <string>
#include <vector>

#include "common/base/net/host_port.h"
#include "common/base/time/time.h"
#include "common/node/group/frames.h"

namespace dunlin::group {

// Knows where peers may be, and when to call each address again. Addresses come from the options,
// from announcements and from other peers. It never blocks. Not thread-safe.
class AddressBook {
 public:
  // Errors: `invalid_argument` if a name is neither HOST nor HOST:PORT.
  static Result<AddressBook> make(const std::vector<std::string>& names);

  // Notes that a peer was at this address just now. The first call is due at `call_at`.
  void heard(Instant now, const Contact& contact, Instant call_at);
  // Returns the address that is due longest, and counts it as being called. Skips the peers for
  // which `is_linked` is true.
  using IsLinked = std::function<bool(const NodeId&)>;
  std::optional<Address> take_due(Instant now, const IsLinked& is_linked);
  // Notes who has answered a call.
  void answered(const Address& address, const NodeId& node);
  // Notes that the link of a call has been accepted.
  void linked(const Address& address);
  // Notes the end of a call or of its link, and backs off.
  void ended(Instant now, const Address& address, std::string why);

  // Looks up the names of the options when that is due, and forgets old addresses.
  void update(Instant now);
  // Returns when update() or take_due() has something to do.
  Instant next_deadline(Instant now, const IsLinked& is_linked) const;
  // Returns a text such as "shed:7382: Connection refused" for each name of the options whose peer
  // has no link.
  std::vector<std::string> unreachable(const IsLinked& is_linked) const;

 private:
  struct Entry {
    std::optional<NodeId> node = {};
    Instant heard_at{}, called_at{}, call_at{};
    Duration pause{};
    bool calling = false;
    std::string error = {};
  };
  struct Name {
    std::string text;
    HostPort host;
    std::vector<Address> addresses = {};
    std::string error = {};
    Instant look_up_at{};
    Duration pause{};
    std::future<Result<std::vector<Address>>> lookup = {};
  };
  AddressBook() = default;
  bool is_named(const Address& address) const;
  std::optional<Instant> due_at(const Entry& entry, const IsLinked& is_linked) const;

  std::vector<Name> names_;
  std::map<Address, Entry> entries_;
};

}  // namespace dunlin::group
