#pragma once

#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <stop_token>
#include <string>

#include "common/base/config/table.h"
#include "gateway/remote_server.h"
#include "gateway/rules/message.h"

namespace dunlin::gateway {

// The reasons of the errors of Channel::send(). Without one, the destination is out of reach.
// The destination wants fewer messages. retry_pause_of() may tell for how long.
inline constexpr char kChannelLimits[] = "channel_limits";
// The destination refuses this message, but may take others.
inline constexpr char kChannelRefuses[] = "channel_refuses";
// Only some of the recipients have got the message. Do not send it again.
inline constexpr char kChannelReachesSome[] = "channel_reaches_some";

// Delivers messages to one destination. Thread-safe; deliveries take turns.
class Channel {
 public:
  virtual ~Channel() = default;
  // Returns once the destination has accepted the message, or after the channel's timeout. An error
  // contains neither the URL nor a password. `reply` gets the words with which the destination has
  // refused. Show them only to administrators, and never log them. `stop` may close the channel
  // for good.
  Result<void> send(const Message& message, const std::stop_token& stop,
                    std::string* reply = nullptr);

 protected:
  std::string reply_;  // deliver() may set it

 private:
  virtual Result<void> deliver(const Message& message, const std::stop_token& stop) = 0;

  std::mutex turn_;  // guards `busy_`
  std::condition_variable_any free_;
  bool busy_ = false;
};

struct ConfiguredChannel {
  std::shared_ptr<Channel> channel;
  Duration timeout{};  // the time limit of one delivery
  // These are the keys of the same names. 0 turns each of them off.
  Duration group_wait{}, repeat{}, resend{};
  MessageFormat format = {};
  Audience audience = {};
  std::string type = {};
  Duration gather{};  // the key of this name; 0 turns it off
};
using Channels = std::map<std::string, ConfiguredChannel>;  // by name

// Reads the [[channel]] sections, and records errors in the config::Document of `root`. Connects
// to nothing.
Channels read_channels(config::Table& root);
// Reads all keys of one channel but its name.
ConfiguredChannel read_channel(config::Table& table, const GivenSecrets& secrets = {});

// A gateway announces the names of its channels as one capability, such as "channels/,mail,ops,".
inline constexpr char kChannelsCapability[] = "channels/";
inline constexpr std::size_t kCapabilityBytesMax = 128;
std::string capability_of(const Channels& channels);
bool announces(const std::string& capability, const std::string& channel);
// Returns the names in such a capability, or none for any other capability.
std::set<std::string> announced_channels(const std::string& capability);

// Each of these functions reads the keys of one type of channel.
std::shared_ptr<Channel> make_webhook_channel(config::Table& table, Duration timeout,
                                              const GivenSecrets& secrets);
std::shared_ptr<Channel> make_mail_channel(config::Table& table, Duration timeout,
                                           const GivenSecrets& secrets);
std::shared_ptr<Channel> make_mqtt_channel(config::Table& table, Duration timeout,
                                           const GivenSecrets& secrets);

}  // namespace dunlin::gateway
