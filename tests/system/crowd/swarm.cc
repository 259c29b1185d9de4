// usage: dunlin-swarm FOLDER PORT SECONDS
//
// Runs a device for each bundle in FOLDER. Each has a real replica, key and TLS connection, keeps
// its log in memory, and takes a reading every SECONDS. It confirms settings and rules as an agent
// does, but does not carry them out. A line on standard input sets another period; 0 stops the
// sensors. The answer is a line with the connected devices, the readings, and the sum of their `n`.
#include <sys/epoll.h>

#include <csignal>
#include <filesystem>
#include <iostream>

#include "common/base/check.h"
#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "common/base/version.h"
#include "common/fleet/alert_report.h"
#include "common/fleet/desired_state.h"
#include "common/node/node.h"
#include "common/node/replica_start.h"
#include "common/node/topics.h"
#include "common/node/transport/mqtt/liveness.h"
#include "common/node/transport/mqtt/reconnect_delay.h"
#include "tests/simulation/store/sim_store.h"
#include "tests/system/crowd/connection.h"

namespace dunlin::crowd {
namespace {

using namespace replication;
using node::Node;

class Device;

struct Swarm {
  std::uint16_t port = 0;
  Duration period{};
  FileDescriptor poller{::epoll_create1(0)};
  std::unique_ptr<Verifier> verifier = security::make_openssl_verifier();
  Random random{1};
  std::set<std::pair<Instant, Device*>> timers = {};
  std::int64_t connected = 0, readings = 0, sum = 0;
};

ReplicaOptions options_of(const security::Membership& membership, Swarm& swarm) {
  const security::Member& member = *membership.certificate.member();
  ReplicaOptions options{.cells = {member.cell}, .origin = {.name = member.name}};
  options.origin.tracks.push_back(
      {.name = fleet::kReports, .track = track_of(fleet::kReports), .urgent = true});
  options.origin.stream_tracks[fleet::kReports] = fleet::kReports;
  options.uplink.pushes = true;
  options.receiver.archives = false;
  options.admission = security::make_admission(membership.authority, swarm.verifier.get());
  options.certificate = membership.certificate.der();
  options.seed = swarm.random.next();
  options.version = kVersion;
  options.capabilities = {fleet::kManagedCapability};
  return options;
}

class Device final : public TransportEvents {
 public:
  Device(const security::Bundle& bundle, Swarm& swarm)
      : swarm_(swarm),
        member_(*bundle.membership.certificate.member()),
        key_(security::make_openssl_signer(**security::NodeKey::from_pem(bundle.key_pem)).value()),
        medium_(simulation::make_memory_medium(1, bundle.membership.authority.node())),
        store_(medium_->open(key_->node(), Epoch{swarm.random.next()}, *swarm.verifier).value()),
        replica_(options_of(bundle.membership, swarm), Nonce{swarm.random.next()}, *key_,
                 *swarm.verifier),
        connection_(bundle, *this),
        delay_(swarm.random.next()) {
    DUNLIN_CHECK(replica_.start(Node::now(), node::replica_start(store_->load().value())).ok());
  }

  // Gives the sensor a random phase within the swarm's period.
  void restart_sensor() {
    const auto period = static_cast<std::uint64_t>(swarm_.period.count());
    sample_at_ =
        period == 0 ? Instant::max() : steady_now() + Duration(swarm_.random.below(period));
    schedule();
  }

  void work(bool socket_is_ready) {
    const Moment now = Node::now();
    if (socket_is_ready || now.mono >= link_at_) connection_.work();
    if (!up_ && connection_.has_progressed()) link_at_ = now.mono + kBusyBrokerTime;
    if (now.mono >= link_at_) tend_link(now.mono);
    if (now.mono >= sample_at_) sample(now.utc);
    if (replica_.next_deadline().value_or(Instant::max()) <= now.mono) step(DeadlinePassed{});
    connection_.work();
    schedule();
  }

 private:
  void schedule() {
    swarm_.timers.erase({due_, this});
    due_ = std::min({link_at_, sample_at_, replica_.next_deadline().value_or(Instant::max())});
    swarm_.timers.emplace(due_, this);
  }

  void tend_link(Instant now) {
    link_at_ = now + (up_ ? Connection::kKeepAlive : kSilentBrokerTime);
    if (connection_.is_open()) return up_ ? connection_.ping() : connection_.close();
    const auto& [fleet, cell, role, name, manages, device_class] = member_;
    auto filters = node::subscriptions(fleet, {cell}, Role::agent, key_->node());
    filters.push_back(
        {node::topic_root(fleet, cell) + fleet::kDesiredTopic + key_->node().to_string(), 1});
    const Will will{node::will_topic(fleet, {cell}, TopicClass::hello, key_->node()),
                    replica_.will()};
    epoll_event event{EPOLLIN | EPOLLOUT | EPOLLET, {this}};
    ::epoll_ctl(swarm_.poller.get(), EPOLL_CTL_ADD, connection_.open(swarm_.port, will, filters),
                &event);
  }

  void on_connected() override {
    up_ = steady_now();
    link_at_ = *up_ + Connection::kKeepAlive;
    swarm_.connected += 1;
    step(LinkUp{});
  }

  void on_disconnected(const Error&) override {
    const Instant now = steady_now();
    link_at_ = now + delay_.next(now - up_.value_or(now));
    if (std::exchange(up_, {})) swarm_.connected -= 1;
    step(LinkDown{});
  }

  void on_message(std::string_view topic, ByteView payload, bool retained) override {
    if (const auto parsed = node::parse_topic(member_.fleet, topic))
      return step(
          Received{parsed->topic, parsed->node, {payload.begin(), payload.end()}, retained});
    const auto message = fleet::open_message(payload, {key_->node(), member_.cell, {}}).value();
    if (message.revision <= desired_.revision) return;
    const fleet::DesiredState was = std::exchange(desired_, message).state, &is = message.state;
    if (is == was) return;
    report({"received", "", "ok", "", message.revision, fleet::digest_of(is)});
    for (const char* state : {"trying", "applied"}) {
      if (is.settings != was.settings)
        report({"settings", "", state, "", is.settings_time, fleet::settings_text(is.settings)});
    }
    for (const fleet::Rule& rule : is.rules)
      report(fleet::report_of(rule.name, {rules::State::ok, rule.condition}));
  }

  void report(const fleet::Report& report) {
    step(Append{fleet::report_schema(), fleet::report_row(report, utc_now()), false, ++ticket_});
    step(Flush{});
  }

  void sample(UtcMicros now) {
    static const StreamSchema air{"air",
                                  {{"room", FieldType::tag},
                                   {"n", FieldType::int64},
                                   {"temperature", FieldType::decimal, "Cel", 2},
                                   {"humidity", FieldType::decimal, "%", 1},
                                   {"battery", FieldType::decimal, "V", 3}}};
    Rows rows(air.fields.size());
    rows.begin_row(now);
    rows.add_text("hall");
    rows.add_integer(++taken_);
    for (std::int64_t& value : values_)
      rows.add_integer(value += static_cast<std::int64_t>(swarm_.random.below(7)) - 3);
    step(Append{air, std::move(rows), false, ++ticket_});
    step(Flush{});
    sample_at_ += swarm_.period;
    swarm_.readings += 1;
    swarm_.sum += taken_;
  }

  void step(Input input) {
    const auto give = [&](Input each) {
      DUNLIN_CHECK(replica_.step(Node::now(), std::move(each)).ok());
    };
    give(std::move(input));
    while (const std::optional<Output> output = replica_.poll()) {
      if (const auto* write = std::get_if<Write>(&*output)) {
        give(WriteFinished{write->token, store_->commit(*write)});
      } else if (const auto* read = std::get_if<Read>(&*output)) {
        give(ReadFinished{read->token, store_->read(read->log, read->interval, read->bytes_max)});
      } else if (const auto* send = std::get_if<Send>(&*output); send != nullptr && up_) {
        connection_.publish(
            node::topic_names(member_.fleet, {member_.cell}, *send, key_->node())[0], send->payload,
            is_retained(send->topic));
        link_at_ = steady_now() + Connection::kKeepAlive;
      }
    }
  }

  Swarm& swarm_;
  const security::Member member_;
  const std::unique_ptr<Signer> key_;
  const std::unique_ptr<simulation::Medium> medium_;
  const std::unique_ptr<simulation::SimStore> store_;
  Replica replica_;
  Connection connection_;
  ReconnectDelay delay_;
  std::optional<Instant> up_;  // when the present connection began
  Instant link_at_{};          // when to connect, to give up connecting, or to ping
  Instant sample_at_{}, due_{};
  fleet::DesiredMessage desired_;
  Ticket ticket_ = 0;
  std::int64_t taken_ = 0, values_[3] = {2150, 480, 3300};
};

// Skips the checks of read_bundle(), which take most of a minute for 10,000 bundles.
security::Bundle bundle_in(const std::string& path) {
  const std::string text = read_small_file(path).value();
  const std::size_t key = text.rfind("-----BEGIN"), authority = text.rfind("-----BEGIN", key - 1);
  return {{security::Certificate::from_pem(text.substr(0, authority)).value(),
           security::Certificate::from_pem(text.substr(authority)).value()},
          text.substr(key)};
}

void run(const std::string& folder, Swarm swarm) {
  std::deque<Device> devices;
  for (const auto& file : std::filesystem::directory_iterator(folder))
    devices.emplace_back(bundle_in(file.path()), swarm);
  for (Device& device : devices) device.restart_sensor();
  epoll_event events[64] = {{EPOLLIN, {nullptr}}};
  ::epoll_ctl(swarm.poller.get(), EPOLL_CTL_ADD, STDIN_FILENO, events);
  while (true) {
    const auto pause = [&] {
      using std::chrono::milliseconds;
      return std::chrono::ceil<milliseconds>(swarm.timers.begin()->first - steady_now()).count();
    };
    for (int n = 0; n < 64 && pause() <= 0; ++n) swarm.timers.begin()->second->work(false);
    const int ready = ::epoll_wait(swarm.poller.get(), events, std::size(events),
                                   static_cast<int>(std::clamp<std::int64_t>(pause(), 0, 1000)));
    for (int i = 0; i < ready; ++i) {
      if (auto* const device = static_cast<Device*>(events[i].data.ptr)) {
        device->work(true);
        continue;
      }
      std::string line;
      if (!std::getline(std::cin, line)) return;
      if (!line.empty()) {
        swarm.period = std::chrono::seconds(std::stoi(line));
        for (Device& device : devices) device.restart_sensor();
      }
      std::cout << swarm.connected << ' ' << swarm.readings << ' ' << swarm.sum << std::endl;
    }
  }
}

}  // namespace
}  // namespace dunlin::crowd

int main(int argc, char** argv) {
  if (argc != 4) {
    std::cerr << "usage: dunlin-swarm FOLDER PORT SECONDS\n";
    return 2;
  }
  std::signal(SIGPIPE, SIG_IGN);
  dunlin::crowd::run(argv[1], {static_cast<std::uint16_t>(std::stoi(argv[2])),
                               std::chrono::seconds(std::stoi(argv[3]))});
}
