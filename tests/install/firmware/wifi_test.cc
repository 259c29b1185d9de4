// Boots a device whose only link is Wi-Fi. A person edits dunlin.txt between the boots, and reads
// status.txt. The kernel simulates two radios (mac80211_hwsim). The second one is an access point,
// which has the machine's cable in a network namespace of its own.
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/install/firmware/firmware.h"

namespace dunlin::test {
namespace {

constexpr const char* kAddAccessPoint = R"sh(cp -r "$1" "$0"; cd "$0/base"
sed -i 's|^packages = \[|&"hostapd", "iw", |; s|^programs = \[|&"usr/sbin/hostapd", "sbin/iw", |
  s|^modules = \[|&"mac80211_hwsim", "bridge", |' image.toml
sed -i '1a ::sysinit:/bin/sh /etc/access-point' root/etc/inittab
cat >root/etc/hostapd.conf <<'END'
interface=wlan1
bridge=br0
channel=6
hw_mode=g
ssid=Café Pond
ignore_broadcast_ssid=1
wpa=2
rsn_pairwise=CCMP
wpa_passphrase=a\b#c"d secret
bss=guests
bssid=02:00:00:00:01:01
bridge=br0
ssid=Guests
END
cat >root/etc/access-point <<'END'
modprobe -a mac80211_hwsim bridge
mkfifo /run/made /run/moved
busybox setsid busybox unshare -n sh -c 'echo $$ >/run/made; read -r _ </run/moved
  ip link add br0 type bridge; ip link set eth0 master br0; ip link set eth0 up; ip link set br0 up
  hostapd /etc/hostapd.conf >/dev/console &
  until iw reg get | grep "country DE" >/dev/console; do sleep 5; done' &
read -r pid </run/made
iw phy phy1 set netns "$pid"
ip link set eth0 netns "$pid"
echo >/run/moved
END
)sh";

class Wifi : public Firmware {
 protected:
  void SetUp() override {
    begin_alone("x86_64-pc");
    if (HasFatalFailure()) return;
    DUNLIN_ASSERT_OK(
        host::run({{"sh", "-ec", kAddAccessPoint, folder_.file("profiles"), profiles_}}));
    profiles_ = folder_.file("profiles");
    ASSERT_TRUE(build_image({}));
    std::filesystem::rename(image(), machine_->disk());
    start_server("coast");
  }

  static bool has(const std::string& text, const std::string& part) {
    return text.find(part) != text.npos;
  }
  Result<std::string> on_card(const std::string& name) const {
    return host::run(
        {{"mtype", "-i", machine_->boot_slot(), "::" + name}, {"MTOOLS_SKIP_CHECK=1"}});
  }
  bool partition_has(const std::string& text) const {
    const image::Layout layout = image::read_layout(machine_->disk()).value();
    return has(host::read_file(machine_->disk(), layout.partitions[image::Layout::boot]).value(),
               text);
  }

  // Waits until the device has written this text into status.txt, and has erased old secrets.
  ::testing::AssertionResult says(const std::string& text) {
    const auto done = [&] {
      if (!has(machine_->console().substr(seen_), text)) return false;
      const Result<std::string> status = on_card("status.txt");
      return status.ok() && has(*status, text) && !on_card("wipe.pending").ok();
    };
    if (eventually(done, 2 * kBoot)) return ::testing::AssertionSuccess();
    return ::testing::AssertionFailure() << machine_->console().substr(seen_);
  }
  // Cuts the power, saves the file unless `text` is empty, and starts the device without a clock
  // and without a serial number.
  void boot(const std::string& text, const std::string& name = "dunlin.txt") {
    if (machine_->running()) machine_->cut_power();
    if (!text.empty()) {
      DUNLIN_ASSERT_OK(host::run({{"mcopy", "-o", "-i", machine_->boot_slot(),
                                   folder_.write("edited", text), "::" + name}}));
    }
    seen_ = machine_->console().size();
    DUNLIN_ASSERT_OK(machine_->start({"--no-clock"}));
  }

  std::size_t seen_ = 0;  // bytes of the console before this boot
};

TEST_F(Wifi, JoinsOnceThePasswordIsRightAndKeepsTheKey) {
  const std::string token = at_authority({"fleet", "token"});
  const std::string head = "wifi_country = de\r\nwifi_network = Caf\xe9 Pond\r\n";
  boot(
      head +
          "name = pond # by the shed\r\nwifi_password = mistaken one\r\ntoken = sudo dunlin join " +
          token +
          "[[input]]\ntype = 'nonsense'\n[[input]]\ntype = 'serial'\nport = '/dev/ttyUSB7'\n"
          "[[input]]\ntype = 'exec'\ncommand = ['/bin/sh', '-c', 'echo early v=42']\nformat = "
          "'line_protocol'\n",
      "dunlin (1).txt");
  ASSERT_TRUE(says("The Wi-Fi password is wrong."));
  ASSERT_TRUE(says("dunlin.txt, line 7:"));
  ASSERT_TRUE(says("Sensor serial:"));
  EXPECT_TRUE(has(on_card("dunlin.txt").value(), "token = (saved)\r\n"));
  EXPECT_FALSE(partition_has("mistaken one"));

  boot(head +
       "ip_address = 10.0.2.77/24\r\nname = pond\r\ntoken = (saved)\r\nwifi_password = a\\b#c\"d "
       "secret");
  ASSERT_TRUE(says("Connected to the gateway."));
  EXPECT_EQ(on_card("status.txt").value(),
            "Joined the fleet coast as pond.\r\nConnected to the gateway.\r\n");
  EXPECT_TRUE(eventually([&] {
    const auto rows = host::run({{"env", built_program("dunlin"), "sql", "--data-dir",
                                  server_dir_ + "/gateway", "SELECT v FROM early"}});
    return rows.ok() && has(*rows, "42");
  }));
  EXPECT_TRUE(has(machine_->console(), "country DE"));
  EXPECT_TRUE(has(machine_->console(), "wlan0 has 10.0.2.77"));
  for (const std::string& secret :
       {token.substr(token.find('@') - 32, 32), std::string("c\"d secret")})
    EXPECT_FALSE(partition_has(secret) || has(machine_->console(), secret)) << secret;

  machine_->cut_power();
  DUNLIN_ASSERT_OK(machine_->spoil_data());
  boot("");
  ASSERT_TRUE(says("was formatted"));
  ASSERT_TRUE(says("Connected to the gateway."));
}

TEST_F(Wifi, StatusNamesEachObstacleToJoining) {
  const std::string expired = at_authority({"fleet", "token", "--expires", "1s"});
  boot("wifi_network = guests\nproxy = http://me:hush-hush@10.0.2.2:9\ntoken = " + expired);
  ASSERT_TRUE(says("The Wi-Fi network was not found."));
  boot("wifi_network = Guests\ntoken = (saved)");
  ASSERT_TRUE(says("The token has expired."));
  EXPECT_TRUE(has(machine_->console().substr(seen_), "status: The device is starting."));
  EXPECT_FALSE(
      host::run({{"sh", "-c", "tr -d '\\0' <$0 | grep -qaF me:hush-hush", machine_->disk()}}).ok());
  at_authority({"device", "add", "pond", "--out", bundle("pond")});
  boot("wifi_network = Guests\nname = pond\ntoken = " + at_authority({"fleet", "token"}));
  ASSERT_TRUE(says("The name is taken."));
  boot(
      "wifi_network = Guests\nname = lake\ntoken = (saved)\n[[input]]\ntype = "
      "bh1750\n[[input]]\ntype = 'sht3x'");
  ASSERT_TRUE(says("Joined the fleet coast as lake."));
  ASSERT_TRUE(says("Sensor sht3x:"));
  EXPECT_FALSE(has(on_card("status.txt").value(), "\nsht3x:"));
  std::string status;
  EXPECT_TRUE(eventually(
      [&] {
        status = host::run({{"sh", "-c", "$0 status --data-dir $1/gateway 2>&1 || true",
                             built_program("dunlin"), server_dir_}})
                     .value();
        return has(status, "dunlin.txt, line 5:");
      },
      kBoot))
      << status;
}

TEST_F(Wifi, ANewTokenEndsARevocationOrChangesTheFleet) {
  const auto join = [&] {
    // Only a token for that name lets a device take the name of a revoked one.
    const std::string token = at_authority({"fleet", "token", "pond"});
    boot("wifi_network = Guests\nname = pond\ntoken = " + token);
    return "releases-from: " + token.substr(token.find('.') + 1, 32) + "\n";
  };
  join();
  ASSERT_TRUE(says("Connected to the gateway."));
  at_authority({"device", "revoke", "pond", "--invalidate-all"});
  ASSERT_TRUE(says("write a new token"));
  for (const std::string name : {"coast", "hills"}) {
    if (name == "hills") start_server(name);
    const std::string trust = join();
    ASSERT_TRUE(says("Joined the fleet " + name + " as pond."));
    ASSERT_TRUE(says("Connected to the gateway."));
    EXPECT_TRUE(on_card("device.bundle").value().starts_with(trust));
  }
}

}  // namespace
}  // namespace dunlin::test
