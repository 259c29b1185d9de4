#include "common/inputs/sources/senders.h"

#include <algorithm>
#include <fstream>
#include <iomanip>
#include <sstream>
#include <utility>

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/formats/text.h"
#include "common/inputs/sources/stable_hash.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kSendersMax = 256, kSenderFieldsMax = 16;
// For so many messages, a new address may still turn out to be that of a known sender.
constexpr std::int64_t kProbationMessages = 4;
constexpr std::int64_t kAssumedPause = 3'600'000'000;  // of a sender that has sent only once
// A device cannot hand its address to another one within this time.
constexpr std::int64_t kAddressHandoverMin = 1'000'000;

}  // namespace

std::string mac_address_of(const std::string& address) {
  // The services hide /proc/net, but not this path. See proc_net(5) for the columns.
  std::ifstream table("/proc/self/net/arp");
  for (std::string line; std::getline(table, line);) {
    std::string ip, type, flags, mac;
    std::istringstream(line) >> ip >> type >> flags >> mac;
    if (ip == address && flags != "0x0") return mac;
  }
  return "";
}

bool Senders::Sender::is_due(UtcMicros now) const {
  return now - last >= (pause > 0 ? pause / 10 * 9 : kAssumedPause);
}

bool Senders::Sender::shares_field(const Sender& other) const {
  return std::ranges::any_of(fields, [&](auto& each) { return other.fields.contains(each.first); });
}

// Returns whether all numbers of the other sender are near those that this one has sent.
bool Senders::Sender::resembles(const Sender& other) const {
  const auto is_near = [&](const auto& each) {
    const auto theirs = other.fields.find(each.first);
    return theirs == other.fields.end() || each.second.is_near(theirs->second);
  };
  return shares_field(other) && std::ranges::all_of(fields, is_near);
}

void Senders::Sender::note(const Reading& reading, UtcMicros now) {
  for (const NamedValue& value : reading.values) {
    const Cell& cell = value.cell;
    const std::uint64_t name = stable_hash(value.field.name);
    if (cell.kind == Cell::Kind::missing ||
        (fields.size() >= kSenderFieldsMax && !fields.contains(name)))
      continue;
    const ValueRange number = ValueRange::of(value);
    fields.try_emplace(name, number).first->second.extend(number);
  }
  if (messages > 0 && now == last) return;  // a further reading of the same message
  pause = std::max(now - last, pause / 2);
  last = now;
  ++messages;
  if (now - first > kUtcDay) former.clear();
}

Senders::Senders(const InputSink::Home& home, FindMac find_mac)
    : path_(home.memory.empty() ? "" : home.memory + ".senders"),
      joins_(home.joins_sources),
      find_mac_(std::move(find_mac)) {
  std::ifstream file(path_);
  std::string stream;
  std::size_t fields = 0;
  for (Sender each; file >> std::quoted(stream) >> std::quoted(each.address) >>
                    std::quoted(each.mac) >> std::quoted(each.tag) >> std::quoted(each.former) >>
                    each.path >> each.first >> each.last >> each.pause >> each.messages >> fields;
       ++count_) {
    each.fields.clear();
    std::uint64_t name = 0;
    for (ValueRange range; fields-- > 0 && file >> name >> range.low >> range.high;)
      each.fields[name] = range;
    streams_[stream].push_back(each);
  }
}

void Senders::save() {
  if (path_.empty() || streams_.empty()) return;
  std::ostringstream text;
  for (const auto& [stream, list] : streams_) {
    for (const Sender& each : list) {
      for (const std::string* part : {&stream, &each.address, &each.mac, &each.tag, &each.former})
        text << std::quoted(*part) << ' ';
      text << each.path << ' ' << each.first << ' ' << each.last << ' ' << each.pause << ' '
           << each.messages << ' ' << each.fields.size();
      for (const auto& [name, range] : each.fields)
        text << ' ' << name << ' ' << range.low << ' ' << range.high;
      text << '\n';
    }
  }
  const Result<void> saved = security::write_private_file(path_, text.str());
  if (!saved.ok()) telemetry::warn("inputs_not_stored", {{"error", saved.error().message()}});
}

std::string Senders::free_tag(const List& list, const std::string& wanted) {
  std::string tag = wanted;
  for (int n = 2; std::ranges::count(list, tag, &Sender::tag) > 0; ++n)
    tag = wanted + "-" + std::to_string(n);
  return tag;
}

// Returns the position of the sender in the list, or the list's size if there is no room for it.
std::size_t Senders::find_or_add(List& list, const std::string& address, std::uint64_t path,
                                 UtcMicros now) {
  const auto position = [&](const auto& fits) {
    const auto is_it = [&](const Sender& each) { return each.path == path && fits(each); };
    return static_cast<std::size_t>(std::ranges::find_if(list, is_it) - list.begin());
  };
  std::size_t at = position([&](const Sender& each) {
    return each.address == address && now >= each.last && now - each.last < kAddressHandoverMin;
  });
  if (at < list.size()) return at;
  const std::string mac = find_mac_(address);
  const auto may_be = [&](const Sender& each) {
    return mac.empty() || each.mac.empty() || each.mac == mac;
  };
  at = position([&](const Sender& each) { return each.address == address && may_be(each); });
  if (at < list.size()) {
    if (list[at].mac.empty()) list[at].mac = mac;
    return at;
  }
  if (count_ >= kSendersMax) return list.size();
  changed_ = true;
  ++count_;
  at = position([&](const Sender& each) { return each.former == address && may_be(each); });
  if (at == list.size()) {
    list.push_back({.address = address, .mac = mac, .path = path, .first = now, .last = now});
    return at;
  }
  // The sender has not moved after all. It takes its series back from the other address.
  Sender other = list[at];
  other.tag = free_tag(list, other.address);
  other.former.clear();
  list[at].address = address;
  list[at].former.clear();
  list.push_back(std::move(other));
  return at;
}

// Returns the sender that has fallen silent because it now has the newcomer's address, or null if
// there is none or more than one.
Senders::Sender* Senders::predecessor(List& list, const Sender& newcomer, UtcMicros now) {
  std::vector<Sender*> by_mac, by_values;
  for (Sender& each : list) {
    if (&each == &newcomer || each.path != newcomer.path || each.last >= newcomer.first) continue;
    const bool has_macs = !each.mac.empty() && !newcomer.mac.empty();
    // A Wi-Fi repeater gives its own MAC address to all its clients, so that is no proof.
    if (has_macs && each.mac == newcomer.mac) {
      if (each.is_due(now) || each.resembles(newcomer)) by_mac.push_back(&each);
    } else if (has_macs ? each.address == newcomer.address : each.is_due(now)) {
      if (each.resembles(newcomer)) by_values.push_back(&each);
    }
  }
  const std::vector<Sender*>& found = by_mac.empty() ? by_values : by_mac;
  return found.size() == 1 ? found.front() : nullptr;
}

Result<void> Senders::separate(SelfDefiningStreams& streams, const std::string& from,
                               UtcMicros arrival, const std::function<Result<void>()>& add,
                               const std::string& path) {
  if (joins_) return add();
  // A socket for IPv6 also receives from IPv4, and "localhost" may mean either.
  const std::string address =
      from == "::1" ? "127.0.0.1" : from.substr(from.starts_with("::ffff:") ? 7 : 0);
  streams.keep_if([&](Reading& reading) {
    // Tags already name the sensor.
    if (!reading.has_tags()) add_tag(reading, address, path, arrival);
    return true;
  });
  Result<void> added = add();
  streams.keep_if({});
  if (std::exchange(changed_, false)) save();
  return added;
}

void Senders::add_tag(Reading& reading, const std::string& address, const std::string& path,
                      UtcMicros arrival) {
  if (count_ >= kSendersMax && !streams_.contains(reading.stream)) return;
  List& list = streams_[reading.stream];
  const std::size_t at = find_or_add(list, address, stable_hash(path), arrival);
  std::string tag = address;
  if (at < list.size()) {
    Sender& sender = list[at];
    sender.note(reading, arrival);
    const bool is_new = sender.messages <= kProbationMessages;
    changed_ = changed_ || (is_new && sender.messages == kProbationMessages);
    const auto is_rival = [&](const Sender& each) {
      return each.tag.empty() && each.shares_field(sender);
    };
    if (Sender* const moved = is_new ? predecessor(list, sender, arrival) : nullptr) {
      moved->former = std::exchange(moved->address, address);
      moved->mac = sender.mac;
      moved->first = arrival;
      moved->messages = kProbationMessages;
      moved->last = sender.last;
      moved->note(reading, arrival);
      ++moved->messages;
      tag = moved->tag;
      list.erase(list.begin() + static_cast<std::ptrdiff_t>(at));
      --count_;
      changed_ = true;
    } else {
      if (sender.tag.empty() && std::any_of(list.data(), &sender, is_rival)) {
        const bool needs_path =
            path.size() > 1 && std::ranges::any_of(list, [&](const Sender& each) {
              return each.address == address && each.path != sender.path;
            });
        sender.tag = free_tag(list, needs_path ? stream_name_from(path.substr(1)) : address);
        changed_ = true;
      }
      tag = sender.tag;
    }
  }
  if (!tag.empty()) reading.prepend_tag("sender", tag);
}

}  // namespace dunlin::inputs
