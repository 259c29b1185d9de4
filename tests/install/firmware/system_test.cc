// Tests what the system of an image offers: modules, time zones, authorities, address and screen.
#include <gmock/gmock.h>
#include <sys/stat.h>

#include <fstream>
#include <thread>

#include "gateway/server/host/command.h"
#include "tests/install/firmware/firmware.h"

namespace dunlin::test {
namespace {

// Adds an authority to the public ones, and configures a broker with its certificate.
constexpr const char* kAddAuthority = R"sh(cd "$0"; cp -r "$1" profiles
folder=profiles/base/root/usr/share/ca-certificates; mkdir -p $folder
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=other -addext subjectAltName=IP:10.0.2.2 \
  -keyout other.key -out $folder/other.crt
printf '%s\n' "user $(id -un)" "listener $2 127.0.0.1" "allow_anonymous true" \
  "certfile $PWD/$folder/other.crt" "keyfile $PWD/other.key" >other.conf
)sh";

constexpr const char* kUsesTheSystem = R"toml(ip_address = 10.0.2.77/24
ip_gateway = 10.0.2.2
[tables]
[http]
listen = "0.0.0.0:7380"
[[input]]
type = "exec"
command = ["/bin/sh", "-c", '''
dunlin sql --data-dir /data/agent "UPDATE notes SET seen = 1" >&2
printf '{"time": "2026-07-01 05:30:00", "authorities": %s, "routes": %s}\n' \
  "$(grep -c BEGIN /usr/lib/ssl/cert.pem)" "$(ip route | grep -c via)"
''']
interval = "10s"
stream = "probe"
format = "json"
time = "time"
timezone = "Asia/Calcutta"
[[input]]
type = "mqtt"
topics = ["$SYS/broker/bytes/sent"]
stream = "other"
format = "number"
)toml";

class System : public Firmware {
 protected:
  void switch_on(const std::vector<std::string>& options) {
    for (const char* end : {".in", ".out"}) ASSERT_EQ(::mkfifo((monitor_ + end).c_str(), 0600), 0);
    ASSERT_TRUE(build_image(options));
    DUNLIN_ASSERT_OK(
        machine_->start({"--", "-chardev", "pipe,id=monitor,path=" + monitor_, "-mon", "monitor"}));
  }
  void tell_qemu(const std::string& command) { std::fstream(monitor_ + ".in") << command << "\n"; }
  bool gets(const std::string& rows) {
    return eventually([&] { return gateway_->sql_integer("SELECT count(*) FROM " + rows) > 0; },
                      kBoot);
  }
  bool prints(const std::string& text) {
    return eventually([&] { return machine_->console().find(text) != text.npos; }, kBoot);
  }

  const std::string monitor_ = folder_.file("monitor");
};

TEST_F(System, HasModulesZonesAuthoritiesAndAStaticAddress) {
  ASSERT_NO_FATAL_FAILURE(begin("x86_64-pc"));
  const std::string mqtt = std::to_string(free_port()), http = std::to_string(free_port());
  DUNLIN_ASSERT_OK(host::run({{"sh", "-ec", kAddAuthority, folder_.path(), profiles_, mqtt}}));
  profiles_ = folder_.file("profiles");
  const auto other = ChildProcess::start({.program = "mosquitto",
                                          .args = {"-c", folder_.file("other.conf")},
                                          .output_file = folder_.file("other.log")});
  settings_ = kUsesTheSystem + ("url = 'mqtts://10.0.2.2:" + mqtt + "'\n");
  ASSERT_NO_FATAL_FAILURE(switch_on({"--bundle", bundle("device")}));
  for (const char* each : {"CREATE TABLE notes(id TEXT PRIMARY KEY, seen INTEGER)",
                           "INSERT INTO notes VALUES ('a', 0)"})
    ASSERT_EQ(gateway_->dunlin({"sql", each}).code, 0) << each;

  ASSERT_TRUE(gets("stream_probe WHERE authorities > 100 AND routes = 1")) << explain();
  EXPECT_TRUE(gets("stream_probe WHERE time = unixepoch('2026-07-01') * 1000000"));
  EXPECT_TRUE(gets("stream_other")) << explain();
  const auto written = [&] {
    return gateway_->dunlin({"sql", "SELECT 'seen' || seen AS x FROM notes"}).text.find("seen1") !=
           std::string::npos;
  };
  EXPECT_TRUE(eventually(written, kBoot)) << explain();
  tell_qemu("hostfwd_add net tcp:127.0.0.1:" + http + "-10.0.2.77:7380");
  EXPECT_TRUE(eventually([&] {
    return host::run({{"curl", "-sf", "http://127.0.0.1:" + http + "/healthz"}}).ok();
  })) << explain();
}

TEST_F(System, ThePcJoinsAndShowsThatOnItsScreen) {
  ASSERT_NO_FATAL_FAILURE(begin_alone("x86_64-pc"));
  ASSERT_NO_FATAL_FAILURE(start_server("coast"));
  settings_ = "token = " + at_authority({"fleet", "token", "pond"});
  ASSERT_NO_FATAL_FAILURE(switch_on({}));
  ASSERT_TRUE(prints("status: Connected to the gateway.")) << explain();
  const std::string picture = folder_.file("screen.ppm");
  std::string screen;
  EXPECT_TRUE(eventually([&] {
    tell_qemu("screendump " + picture);
    std::this_thread::sleep_for(std::chrono::seconds(1));  // paces the pictures
    const auto text = host::run({{"ocrad", "--invert", "--scale=2", picture}});
    screen = text.ok() ? *text : text.error().context;
    return screen.find("Connected to the") != screen.npos && screen.find("Address") != screen.npos;
  })) << screen;
  EXPECT_THAT(screen, testing::HasSubstr("coast as pond"));
}

}  // namespace
}  // namespace dunlin::test
