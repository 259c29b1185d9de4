#include "cli/card/card.h"

#include <gmock/gmock.h>

#include <filesystem>

#include "agent/agent_config.h"
#include "cli/card/card_file.h"
#include "cli/card/card_status.h"
#include "common/base/config/typed_text.h"
#include "common/fleet/input_states.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/support/temp_dir.h"

namespace dunlin::card {
namespace {

using config::split_lines;
using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

const std::string kToken = "agent." + std::string(32, 'a') + "." + std::string(16, 'b') + "." +
                           std::string(32, 'c') + "@server:7443";
const std::string kFilledIn = "token = " + kToken +
                              "\nname = pond\nwifi_network = IEEE\nwifi_password = password\n"
                              "wifi_country = de\nproxy = http://me:hush@proxy:3128\n";
constexpr char kIeeeKey[] = "psk=f42c6fc52df0ebef9ebb4b90b38a5f902e83fe1b135a70e23aed762e9710a12e";

TEST(CardText, ReadsTheEncodingsOfEditors) {
  std::string little, big;
  for (const char16_t unit : std::u16string_view(u"\ufeffwifi_network=Café €😀\r\nname=pond")) {
    little += {static_cast<char>(unit), static_cast<char>(unit >> 8)};
    big += {static_cast<char>(unit >> 8), static_cast<char>(unit)};
  }
  for (const std::string& bytes : std::vector<std::string>{
           little, big, little.substr(2), big.substr(2), "\ufeffwifi_network=Café €😀\rname=pond",
           "Wifi_network = “Café €😀”\n\tName\u00a0= \"pond”  \n"}) {
    const CardFile file = parse_card(bytes);
    EXPECT_EQ(file.wifi_network.value, "Café €😀");
    EXPECT_EQ(file.name.value, "pond");
    EXPECT_EQ(file.name.line, 2U);
    EXPECT_EQ(file.redacted, bytes);
  }
  EXPECT_EQ(parse_card("wifi_network = \x93 Caf\xe9 \x80\x94").wifi_network.value, " Café €");
  EXPECT_EQ(parse_card("wifi_password = a\\b#c\"d=’").wifi_password.value, "a\\b#c\"d='");
  EXPECT_EQ(parse_card("\xef\xbb\xbfwifi_network = \x81\xe9").wifi_network.value, "?é");
  EXPECT_EQ(parse_card(little + '\0').name.value, "pond");
}

TEST(CardText, TakesACommentThatCannotBePartOfItsValue) {
  const CardFile file = parse_card(
      "name = pond # north\nwifi_network = Cafe #1\nwifi_password = “pass #word” # new\n"
      "ip_address = # none\n");
  EXPECT_THAT(file.mistakes, IsEmpty());
  EXPECT_EQ(file.name.value, "pond");
  EXPECT_EQ(file.wifi_network.value, "Cafe #1");
  EXPECT_EQ(file.wifi_password.value, "pass #word");
  EXPECT_EQ(parse_card("wifi_password = (saved) # old").wifi_password.value, kSaved);
}

TEST(CardText, FindsAPastedToken) {
  for (const char* const before : {"token = sudo dunlin join ", "token =\nsudo dunlin join ", "",
                                   "token = (saved)", "token = (saved)\n[[input]]\ntoken="}) {
    const CardFile file = parse_card(before + kToken);
    EXPECT_EQ(file.token.value, kToken) << before;
    EXPECT_THAT(file.mistakes, IsEmpty());
    EXPECT_THAT(file.redacted, Not(HasSubstr("cccc")));
    EXPECT_EQ(parse_card(file.redacted).toml, file.toml);
  }
}

TEST(CardText, NamesTheLineOfAMistakeButNotItsText) {
  for (const std::string line :
       {"hush", "wifi_pasword = hush", "wifi_password = hush", "token = hush", "name = hush hush",
        "wifi_country = hush", "proxy = ftp://a:hush@b"}) {
    EXPECT_THAT(parse_card("#\n" + line).mistakes,
                ElementsAre(AllOf(HasSubstr("line 2"), Not(HasSubstr("hush")))))
        << line;
  }
  EXPECT_THAT(parse_card("{\\rtf1\\ansi").mistakes, ElementsAre(HasSubstr("plain text")));
}

class CardAtBoot : public ::testing::Test {
 protected:
  void start() {
    std::filesystem::create_directories(run_.file("conf.d"));
    const std::string file = run_.write("agent.toml", "[node]\ndata_dir = 'data'\n");
    ASSERT_TRUE(read_card(folders_, [&]() -> std::vector<config::Mistake> {
                  config::Mistake syntax_error;
                  auto document = config::Document::load({file, {}}, &syntax_error);
                  if (!document.ok()) return {syntax_error};
                  (void)agent::read_agent_config(document->root());
                  (void)daemon::read_node_config(document->root(), Role::agent);
                  return document->mistakes();
                }).ok());
  }
  void start_with(const std::string& text) {
    boot_.write(kCardFile, text);
    start();
  }
  std::string result(const std::string& name) { return host::read_file(run_.file(name)).value(); }
  std::string on_card(const std::string& name) { return host::read_file(boot_.file(name)).value(); }
  void expect_filled_in() {
    EXPECT_EQ(result("token"), kToken);
    EXPECT_EQ(result("proxy.env"), "https_proxy=http://me:hush@proxy:3128\n");
    EXPECT_THAT(result("wpa.conf"), AllOf(HasSubstr(kIeeeKey), HasSubstr("country=DE")));
  }

  test::TempDir boot_, run_;
  const Folders folders_{std::filesystem::path(boot_.file("x")).parent_path(),
                         std::filesystem::path(run_.file("x")).parent_path(), ""};
};

TEST_F(CardAtBoot, MovesTheSecretsOnce) {
  start_with(kFilledIn);
  expect_filled_in();
  EXPECT_THAT(result("conf.d/card_name.toml"), HasSubstr("pond"));
  for (const char* const secret : {"cccc", "= password", "hush"})
    EXPECT_THAT(on_card(kCardFile), Not(HasSubstr(secret)));
  EXPECT_THAT(on_card(kSecretsFile), Not(HasSubstr("password")));
  EXPECT_TRUE(std::filesystem::remove(boot_.file("wipe.pending")));
  start();
  expect_filled_in();
  EXPECT_EQ(result("mistakes"), "");
  EXPECT_FALSE(std::filesystem::exists(boot_.file("wipe.pending")));

  std::filesystem::remove(boot_.file(kCardFile));
  start();
  expect_filled_in();
  ASSERT_TRUE(forget_token(folders_).ok());
  EXPECT_THAT(on_card(kSecretsFile), AllOf(Not(HasSubstr("cccc")), HasSubstr("f42c")));
}

TEST_F(CardAtBoot, KeepsTheStaticAddressAfterAMistake) {
  const std::string address = "ip_address = 10.1.2.3/24\n";
  start_with(address + "ip_gateway = 10.1.2.1");
  for (const std::string line :
       {"ip_address = 10.1.2.4", "ip_address = 10.1.2.4/33", "ip_address = 10.1.2.255/24",
        "ip_address = 10.1.2.010/24", "ip_address = 127.0.0.2/8", "ip_address = fd00::1/8",
        "ip_address = (saved)", "ip_gateway = 10.1.3.1", "ip_gateway = 10.1.2.3",
        "ip_dns = 10.1.2.1; reboot", "ip_ntp = 10.1.2"}) {
    start_with(address + line);
    EXPECT_THAT(split_lines(result("mistakes")), ElementsAre(HasSubstr("line 2: "))) << line;
    EXPECT_EQ(result("address"), "10.1.2.3/24/10.1.2.1/10.1.2.1/") << line;
  }
  start_with(address + "[[input]]\ntype = 'host'\nip_dns = 10.0.0.1,10.0.0.2\nip_ntp = 10.1.2.9");
  EXPECT_EQ(result("address"), "10.1.2.3/24//10.0.0.1 10.0.0.2/10.1.2.9");
  EXPECT_EQ(result("mistakes"), "");
  start_with("ip_address =\nip_gateway = 10.1.2.1");
  EXPECT_EQ(result("address"), "");
  EXPECT_THAT(result("mistakes"), HasSubstr("line 2: this has no effect"));
}

TEST_F(CardAtBoot, TakesADownloadAndResumesAfterEachStep) {
  boot_.write(kCardFile, "wifi_network = Old\nwifi_password = forgotten\n");
  boot_.write("dunlin (1).txt.txt", kFilledIn);
  boot_.write("._dunlin.txt", "of macOS");
  // A folder in the way of a file stops the work at that step.
  for (const char* const step :
       {"wipe.pending", "device.secrets.new", "dunlin.txt.old.new", "dunlin.txt.new"}) {
    std::filesystem::create_directory(boot_.file(step));
    start();
    expect_filled_in();
    EXPECT_THAT(result("mistakes"), HasSubstr(step));
    std::filesystem::remove(boot_.file(step));
  }
  start();
  EXPECT_FALSE(std::filesystem::exists(boot_.file("dunlin (1).txt.txt")));
  EXPECT_THAT(on_card("dunlin.txt.old"), AllOf(HasSubstr("Old"), Not(HasSubstr("forgotten"))));
  boot_.write("dunlin - Copy.txt", "token =");
  start();
  expect_filled_in();
  EXPECT_THAT(result("mistakes"), HasSubstr("Copy.txt is ignored, and may have secrets"));
  boot_.write("dunlin - Copy.txt", kFilledIn);
  start();
  EXPECT_THAT(result("mistakes"), HasSubstr("Copy.txt is ignored, and has secrets"));
}

TEST_F(CardAtBoot, FollowsLaterEdits) {
  start_with(kFilledIn);
  start_with("wifi_network = A\nwifi_password = (saved)");
  EXPECT_THAT(result("mistakes"), HasSubstr("line 2: no password is saved"));
  EXPECT_THAT(result("wpa.conf"), HasSubstr(kIeeeKey));
  EXPECT_EQ(result("token") + result("proxy.env"), "");
  start_with("wifi_network = A’s");
  EXPECT_THAT(result("wpa.conf"), AllOf(HasSubstr("ssid=412773\n"), HasSubstr("ssid=41e2809973\n"),
                                        HasSubstr("NONE"), Not(HasSubstr("psk"))));
  start_with(host::read_file(DUNLIN_SOURCE_DIR "/firmware-profiles/base/dunlin.txt").value());
  EXPECT_EQ(result("wpa.conf") + result("mistakes"), "");
}

TEST_F(CardAtBoot, LeavesOutOnlyTheTablesWithMistakes) {
  start_with(kFilledIn +
             "oops\n[[input]]\ntype = host\n[[input]]\ntype = 'model'\n[[input]\n"
             "type = 'host'\n[[input]]\ntype = 'host'\ncolour = 1\n");
  expect_filled_in();
  EXPECT_THAT(split_lines(result("mistakes")),
              ElementsAre(HasSubstr("line 7:"), HasSubstr("line 9:"), HasSubstr("line 12:"),
                          HasSubstr("line 16:")));
  EXPECT_THAT(result("conf.d/card.toml"), AllOf(HasSubstr("model"), Not(HasSubstr("host"))));
}

TEST_F(CardAtBoot, TakesSensorsAsEditorsAndChatsWriteThem) {
  start_with("```\n" + kFilledIn + "[[Input]]\nType = “Host\"\n```\n");
  expect_filled_in();
  EXPECT_EQ(result("mistakes"), "");
  EXPECT_THAT(result("conf.d/card.toml"), HasSubstr("Host"));
}

TEST_F(CardAtBoot, TakesPresets) {
  start_with("[[input]]\npreset = 'tasmota'\nurl = 'mqtt://a'\n[[input]]\npreset = 'shely'\n");
  EXPECT_THAT(split_lines(result("mistakes")), ElementsAre(HasSubstr("line 5:")));
  EXPECT_THAT(result("conf.d/card.toml"), AllOf(HasSubstr("tasmota"), Not(HasSubstr("shely"))));
}

TEST_F(CardAtBoot, ExplainsTheUsualMistakes) {
  start_with("[input]\ntype = 'model'\n# [[input]]\ntype = 'sht3x'\n[[input]]\ntype = bh1750\n");
  EXPECT_THAT(split_lines(result("mistakes")),
              ElementsAre(HasSubstr("line 4: each sensor needs its own line"),
                          HasSubstr("line 6: write a text in quotes")));
  EXPECT_THAT(result("conf.d/card.toml"), HasSubstr("model"));
}

TEST_F(CardAtBoot, LeavesOutTheSecondSensorOnTheSameWires) {
  const std::string i2c = "[[input]]\ntype = 'bme280'\n", other = "[[input]]\ntype = 'bmp280'\n";
  const std::string spi = other + "chip_select = 0\n",
                    wire = "[[input]]\ntype = 'ds18b20'\npin = 10\n";
  for (const std::string& text :
       {i2c + other, spi + i2c + "chip_select = 0", spi + wire, wire + spi}) {
    start_with(text);
    EXPECT_THAT(split_lines(result("mistakes")), ElementsAre(HasSubstr("another [[input]]")))
        << text;
  }
  for (const std::string& text :
       {i2c + spi, i2c + wire, i2c + other + "address = 0x77", i2c + "address = 77\n" + other}) {
    start_with(text);
    EXPECT_THAT(result("mistakes"), Not(HasSubstr("another"))) << text;
  }
}

TEST(CardWipe, ErasesDeletedFilesAndTheRestOfClusters) {
  for (const char* const format : {"-T 20000 -c 4", "-T 67000 -c 1 -F"}) {
    const test::TempDir folder;
    const auto shell = [&](const std::string& script) {
      return host::run({{"sh", "-ec", "cd " + folder.file("") + "\n" + script}}).value();
    };
    shell(std::string("mformat -C -i fat -h 1 -s 100 ") + format + R"( ::
      seq 3000 >kept; echo LAST >>kept; yes hush | head -c 9000 >gone
      mmd -i fat ::a; mcopy -i fat kept '::a/a long name'; mcopy -i fat gone kept ::
      mdel -i fat ::gone
      end=$(grep -abo -m1 LAST fat | cut -d: -f1)
      printf hush | dd of=fat bs=1 seek=$((end + 5)) conv=notrunc)");
    ASSERT_TRUE(wipe_free_space(folder.file("fat")).ok());
    EXPECT_EQ(shell(R"(mtype -i fat '::a/a long name' | cmp - kept; mtype -i fat ::kept | cmp - kept
      grep -c hush fat || true)"),
              "0\n");
    EXPECT_EQ(wipe_free_space(folder.file("kept")).error().code, Errc::malformed);
  }
}

TEST(CardStatusText, AwaitsNoSensorThatMayStayQuiet) {
  const Facts facts{
      .inputs = fleet::inputs_text(
          {{.id = "thermal", .type = "thermal", .state = "waiting"},
           {.id = "sht", .type = "sht3x", .state = "waiting", .awaited_stream = "air"},
           {.id = "p1", .type = "serial", .state = "waiting", .error = "no line"}})};
  EXPECT_THAT(card_status(facts).text,
              AllOf(Not(HasSubstr("thermal")), HasSubstr("Sensor sht: waiting for the first"),
                    HasSubstr("Sensor p1: no line")));
}

TEST(CardStatusText, NamesTheFirstObstacle) {
  Facts facts;
  const auto after = [&](std::string& fact, const std::string& value) {
    fact = value;
    return card_status(facts).text;
  };
  EXPECT_THAT(card_status(facts).text, AllOf(HasSubstr("no token"), HasSubstr("does not run")));
  facts.health = daemon::Health{.store_writable = true};
  facts.has_token = true;
  EXPECT_THAT(after(facts.routes, "Iface\tDestination\n"), HasSubstr("Check the cable"));
  EXPECT_THAT(after(facts.wifi_config, "\nssid=41c3a9\npsk=1\n"), HasSubstr("adapter"));
  EXPECT_THAT(after(facts.wifi_event, "\n"), HasSubstr("not found"));
  EXPECT_THAT(after(facts.wifi_scan, "[ESS]\tA\\xc3\\xa9\n[WPA2-PSK]\tA\\"), HasSubstr("is open"));
  EXPECT_THAT(after(facts.wifi_scan, "[WPA2-SAE-CCMP]\tA\\xc3\\xa9"), HasSubstr("only WPA3"));
  EXPECT_THAT(after(facts.wifi_event, "reason=WRONG_KEY"), HasSubstr("password is wrong"));
  EXPECT_THAT(after(facts.wifi_event, "CTRL-EVENT-CONNECTED"), HasSubstr("no network address"));
  EXPECT_THAT(after(facts.routes, facts.routes + "w\t0002000A\t00000000\t\n"),
              HasSubstr("no route"));
  EXPECT_THAT(after(facts.routes, facts.routes + "w\t00000000\t\n"), Not(HasSubstr("no route")));
  const auto after_failure = [&](const std::string& reason, const std::string& words) {
    return after(facts.join_error, join_failure_text({Errc::untrusted, words, reason}));
  };
  facts.today = "2090-01-01";
  EXPECT_THAT(after_failure("certificate_dates", "no"), HasSubstr("clock says 2090-01-01"));
  EXPECT_THAT(after_failure("token_used_up", "no"), HasSubstr("The token is used up."));
  EXPECT_THAT(after_failure("", "the token has expired\nreason=name_taken"),
              HasSubstr("Cannot join: the token has expired reason=name_taken\n"));
  facts.has_token = false;
  facts.fleet = "coast";
  facts.health->member = facts.health->hears_gateway = true;
  EXPECT_EQ(after(facts.name, "pond"),
            "Joined the fleet coast as pond.\nConnected to the gateway.\n");
  EXPECT_EQ(status_when_well(facts), card_status(facts).text);
  Facts refused = facts;
  refused.health =
      daemon::Health{.broker_reason = "no", .member = true, .certificate_refused = true};
  EXPECT_THAT(card_status(refused).text, HasSubstr("write a new token"));
  EXPECT_THAT(after(facts.wifi_event, ""), AllOf(HasSubstr("adapter"), Not(HasSubstr("cable"))));
  EXPECT_THAT(after(facts.waiting, "A copy\x1b."), HasSubstr("Not joined.\nA copy .\n"));
}

}  // namespace
}  // namespace dunlin::card
