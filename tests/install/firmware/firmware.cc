#include "tests/install/firmware/firmware.h"

#include <signal.h>

#include <algorithm>

#include "cli/image/profile.h"
#include "gateway/server/host/command.h"

namespace dunlin::test {

namespace {

namespace fs = std::filesystem;

// Returns the end of a text, for error messages.
std::string tail(const std::string& text) {
  constexpr std::size_t kMax = 6000;
  return text.size() <= kMax ? text : "..." + text.substr(text.size() - kMax);
}

}  // namespace

bool Firmware::dunlin(std::vector<std::string> args) {
  const std::string output = folder_.file("dunlin.log");
  const auto code = run_program(
      {.program = built_program("dunlin"), .args = std::move(args), .output_file = output},
      std::chrono::minutes(5));
  if (code != 0) ADD_FAILURE() << tail(text_of(output));
  return code == 0;
}

bool Firmware::fleet(std::vector<std::string> args) {
  args.insert(args.end(), {"--dir", folder_.file("fleet")});
  return dunlin(std::move(args));
}

Result<void> Firmware::start_broker() {
  DUNLIN_ASSIGN(broker_,
                ChildProcess::start({.program = "mosquitto",
                                     .args = {"-c", folder_.file("fleet/broker/mosquitto.conf")},
                                     .env = {},
                                     .output_file = folder_.file("broker.log")}));
  if (!eventually([&] { return accepts_connections(port_); }))
    return {Errc::timeout, "mosquitto: " + text_of(folder_.file("broker.log"))};
  return {};
}

void Firmware::begin_alone(const std::string& profile) {
  profile_ = profile;
  tree_ = DUNLIN_SOURCE_DIR "/build/tree/" +
          image::load_profile(profiles_, profile).value().architecture;
  ASSERT_TRUE(fs::exists(tree_)) << "run ./package image " << profile;
}

void Firmware::stop_server() {
  if (server_dir_.empty()) return;
  server_.kill(SIGTERM);
  server_.wait(std::chrono::seconds(30));
}

void Firmware::start_server(const std::string& name) {
  stop_server();
  auto server = test::start_server(folder_, {.fleet_name = name, .host = "10.0.2.2"});
  ASSERT_TRUE(server.ok()) << server.error().message();
  server_ = std::move(server).value();
  server_dir_ = folder_.file(name);
}

std::string Firmware::at_authority(std::vector<std::string> words) const {
  words.insert(words.begin(), {"env", built_program("dunlin")});
  words.insert(words.end(), {"--dir", server_dir_ + "/authority"});
  return host::run({words}).value();
}

void Firmware::begin(const std::string& profile) {
  begin_alone(profile);
  if (HasFatalFailure()) return;
  // The device reaches this machine at 10.0.2.2, and the gateway reaches it at 127.0.0.1.
  ASSERT_TRUE(fleet({"fleet", "init", "coast", "--broker", "10.0.2.2", "127.0.0.1", "--port",
                     std::to_string(port_)}));
  ASSERT_TRUE(fleet({"device", "add", "gate", "--gateway", "--manage", "--host", "10.0.2.2",
                     "--out", bundle("gate")}));
  ASSERT_TRUE(fleet({"device", "add", "device", "--out", bundle("device")}));
  DUNLIN_ASSERT_OK(start_broker());
  gateway_ = std::make_unique<Member>(
      folder_, Member::Options{.name = "gate",
                               .gateway = true,
                               .broker_url = "mqtts://127.0.0.1:" + std::to_string(port_),
                               .node_keys = "bundle = \"" + bundle("gate") + "\"\n"});
  DUNLIN_ASSERT_OK(gateway_->start());
}

bool Firmware::build_image(const std::vector<std::string>& options) {
  const std::string root = DUNLIN_SOURCE_DIR;
  std::vector<std::string> args = {"image",
                                   "build",
                                   profile_,
                                   "--out",
                                   image(),
                                   "--profiles",
                                   profiles_,
                                   "--programs",
                                   tree_,
                                   "--cache",
                                   root + "/build/image-cache",
                                   "--settings",
                                   folder_.write("dunlin.txt", settings_)};
  args.insert(args.end(), options.begin(), options.end());
  if (!dunlin(std::move(args))) return false;
  machine_ = std::make_unique<Machine>(folder_, image());
  return true;
}

nlohmann::json Firmware::device() const {
  for (const nlohmann::json& node :
       gateway_->get_json("/v1/nodes").value("nodes", nlohmann::json::array()))
    if (node.value("role", "") == "agent") return node;
  return nullptr;
}

std::vector<nlohmann::json> Firmware::logs() const {
  std::vector<nlohmann::json> logs;
  for (const nlohmann::json& log : device().value("logs", nlohmann::json::array()))
    if (log["track"] != 0) logs.push_back(log);
  return logs;
}

std::int64_t Firmware::epochs() const {
  // The gateway fetches the newest entries first, so wait until it has the older ones.
  EXPECT_TRUE(eventually([&] {
    const auto all = logs();
    return std::all_of(all.begin(), all.end(),
                       [](const nlohmann::json& log) { return log["missing_entries"] == 0; });
  })) << nlohmann::json(logs())
      << explain();
  for (const nlohmann::json& log : logs()) {
    EXPECT_FALSE(log["forked"]) << log;
    EXPECT_EQ(log["lost_entries"], 0) << log;
  }
  return std::ranges::count_if(logs(), [](const nlohmann::json& log) { return log["track"] == 1; });
}

std::string Firmware::explain() const {
  return "console: " + tail(machine_->console()) +
         "\ngateway: " + tail(gateway_ ? gateway_->log() : text_of(server_dir_ + ".log"));
}

}  // namespace dunlin::test
