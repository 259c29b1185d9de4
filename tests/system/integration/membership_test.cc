// A fleet made by `dunlin`. Members connect over TLS with their bundles, and nobody else does. Each
// member has only the rights that it needs at the broker.
//
// check: medium -- Membership.ADeviceRunsNo*
#include "tests/system/integration/membership.h"

#include <csignal>
#include <regex>

namespace dunlin {
namespace {

using test::ChildProcess;
using test::Member;

TEST_F(Membership, ABundleIsAllThatAMemberNeeds) {
  Member gateway = make("gate", true), a = make("a");
  for (Member* member : {&gateway, &a}) {
    const auto started = member->start();
    ASSERT_TRUE(started.ok()) << started.error().message();
  }
  ASSERT_TRUE(a.say("pond level=1i\npond level=2i\n"));
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 2; }))
      << a.log() << gateway.log();
  // The bundle file may be deleted after its installation.
  ASSERT_EQ(a.stop(), 0);
  std::filesystem::remove(bundle("a"));
  const auto again = a.start();
  ASSERT_TRUE(again.ok()) << again.error().message();
  ASSERT_TRUE(a.say("pond level=3i\n"));
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 3; })) << a.log();
  for (const char* secret : {"node.key", "fleet.crt", "node.crt"})
    EXPECT_TRUE(std::filesystem::exists(a.data_dir() + "/" + secret));
  EXPECT_EQ(a.log().find("PRIVATE KEY"), std::string::npos);
}

TEST_F(Membership, ConfigurationMustMatchTheCertificate) {
  Member a(folder_, {.name = "other",
                     .broker_url = url(),
                     .node_keys = "cell = \"south\"\nbundle = \"" + bundle("a") + "\"\n"});
  const Member::Printed check = a.command({"check"});
  EXPECT_EQ(check.code, 2);
  EXPECT_NE(check.text.find("certificate, which says \"a\""), std::string::npos) << check.text;
  EXPECT_NE(check.text.find("certificate, which says \"north\""), std::string::npos) << check.text;
  Member gateway(folder_, {.name = "a",
                           .gateway = true,
                           .broker_url = url(),
                           .node_keys = "bundle = \"" + bundle("a") + "\"\n"});
  EXPECT_NE(gateway.command({"check"}).text.find("certificate has the role agent"),
            std::string::npos);
}

// These clients trust the broker's certificate, but the broker refuses theirs.
TEST_F(Membership, ANodeWithoutACertificateStaysOutside) {
  Member gateway = make("gate", true);
  ASSERT_TRUE(gateway.start().ok());
  const auto gets_in = [&](const std::vector<std::string>& args) {
    return publish_with(args, root_ + "north/gossip", "x") == 0;
  };
  const Member a = stolen("a");
  EXPECT_TRUE(gets_in(as(a, "a")));
  std::vector<std::string> nobody = as(a, "nobody");
  nobody.resize(nobody.size() - 4);  // drop the options for the certificate and key
  EXPECT_FALSE(gets_in(nobody));
  // The broker also refuses a certificate of another fleet with the same name.
  security::Authority ours = authority();
  const security::Validity& always = ours.certificate().validity();
  security::Authority foreign =
      security::Authority::create(security::NodeKey::generate().value(), "mountain", always)
          .value();
  EXPECT_FALSE(gets_in(as(issue(foreign, "foreign", always), "foreign")));
  EXPECT_FALSE(gets_in(as(issue(ours, "unlisted", always), "unlisted")));
  // The broker refuses a member's expired certificate, too.
  const auto shown = security::Certificate::from_pem(read_file(a.data_dir() + "/node.crt")).value();
  const auto gets_in_during = [&](security::Validity validity) {
    std::ofstream(a.data_dir() + "/node.crt")
        << ours.issue(shown.public_key(), *shown.member(), validity)->to_pem();
    return gets_in(as(a, "a"));
  };
  EXPECT_TRUE(gets_in_during(always));
  EXPECT_FALSE(gets_in_during({0, 1'000'000}));
  EXPECT_FALSE(gets_in_during({always.until - 1'000'000, always.until}));
}

// A broker drops messages when the queue of a gateway is full. Here its access list does that.
TEST_F(Membership, AGatewayRequestsAHelloThatTheBrokerDropped) {
  const std::string file = fleet_ + "/broker/acl", rights = read_file(file);
  broker_ = {};
  std::ofstream(file) << std::regex_replace(rights, std::regex("(topic read .*/hello/)[+]"),
                                            "$1nobody");
  start_broker();
  Member gateway = make("gate", true), a = make("a");
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_TRUE(test::eventually([&] { return !gateway.events("broker_connected").empty(); }));
  DUNLIN_ASSERT_OK(a.start());
  ASSERT_TRUE(a.say("pond level=1i\n"));
  ASSERT_TRUE(test::eventually([&] { return !gateway.events("message_refused").empty(); }));
  std::ofstream(file) << rights;
  broker_.kill(SIGHUP);
  EXPECT_TRUE(
      test::eventually([&] { return gateway.readings(a.node()) == 1; }, std::chrono::seconds(90)));
}

// mosquitto takes 20 unacknowledged messages, and each cell needs one.
TEST_F(Membership, HellosAndRevocationsReachTheLastOfManyCells) {
  std::string cells;
  for (int n = 0; n < 60; ++n) cells += "c" + std::to_string(n) + ",";
  ASSERT_EQ(dunlin({"device", "add", "wide", "--gateway", "--cell", cells + "north", "--out",
                    bundle("wide")}),
            0);
  const std::string list = folder_.write("list", "x,c1\ny\n");
  for (const int code : {0, 1})
    ASSERT_EQ(dunlin({"device", "add", "--list", list, "--cell", "north", "--out", folder_.path()}),
              code);
  broker_ = {};
  start_broker();
  Member gateway(folder_, {.name = "wide",
                           .gateway = true,
                           .broker_url = url(),
                           .node_keys = "bundle = '" + bundle("wide") + "'\n"});
  Member y = make("y");
  for (Member* member : {&gateway, &y}) DUNLIN_ASSERT_OK(member->start());
  EXPECT_TRUE(test::eventually([&] { return !y.events("peer_up").empty(); }));
  EXPECT_EQ(dunlin({"device", "revoke", "x", "--invalidate-all"}), 0);
  EXPECT_EQ(dunlin({"device", "revoke", "rogue", "--invalidate-all"}), 0);
  EXPECT_TRUE(test::eventually([&] { return !y.events("node_revoked").empty(); }));
  EXPECT_EQ(y.events("node_revoked").size(), 1u) << "a device keeps nothing about other devices";
  EXPECT_EQ(dunlin({"fleet", "publish"}), 0);
}

TEST_F(Membership, RenewingABundleFinishesAnInterruptedAddition) {
  // The fleet's folder returns to its former state, so the bundle is all that the command leaves.
  broker_ = {};
  const std::string before = folder_.file("before"), rights = fleet_ + "/broker/acl";
  std::filesystem::copy(fleet_, before, std::filesystem::copy_options::recursive);
  ASSERT_EQ(dunlin({"device", "add", "late", "--cell", "north", "--out", bundle("late")}), 0);
  std::filesystem::remove_all(fleet_);
  std::filesystem::rename(before, fleet_);
  ASSERT_EQ(read_file(rights).find("# agent late\n"), std::string::npos);

  EXPECT_EQ(dunlin({"device", "renew", bundle("late")}), 0)
      << read_file(folder_.file("dunlin.log"));
  EXPECT_NE(read_file(rights).find("# agent late\n"), std::string::npos);
}

TEST_F(Membership, AMemberHasAShareOfTheBroker) {
  Member gateway = make("gate", true);
  DUNLIN_ASSERT_OK(gateway.start());
  const Member a = stolen("a"), b = stolen("b"), c = stolen("c"), rogue = stolen("rogue", true);
  ASSERT_TRUE(test::eventually([&] { return !gateway.events("broker_connected").empty(); }));
  const std::string north = root_ + "north/",
                    large = folder_.write("large", std::string(250'000, 'x'));
  const auto run = [&](const char* program, const Member& member, std::vector<std::string> args) {
    for (const std::string& each : as(member, "thief")) args.push_back(each);
    test::run_program({.program = program, .args = args, .output_file = heard("thief")});
  };
  const auto names = [&](const std::string& member, const std::string& thing) {
    return gateway.get("/v1/status")
               .body.find(member + " exceeds its share of the broker's " + thing) !=
           std::string::npos;
  };
  std::vector<std::string> filters{"-E"};
  for (int n = 0; n < 1100; ++n)
    filters.insert(filters.end(), {"-t", root_ + "south/gate/" + std::to_string(n)});
  run("mosquitto_sub", c, filters);
  EXPECT_TRUE(test::eventually([&] { return names("c", "subscriptions"); }));
  run("mosquitto_sub", c,
      {"-E", "-t", north + "#", "-t", root_ + "south/gate/" + std::string(999, 'x')});
  EXPECT_TRUE(hears("thief", "All subscription requests were denied"));

  for (const char* topic : {"hello/", "live/", "bulk/", "gossip/", "want/"})
    run("mosquitto_pub", a, {"-r", "-q", "1", "-f", large, "-t", north + topic + a.node()});
  EXPECT_TRUE(test::eventually([&] { return names("a", "retained messages"); }));

  ChildProcess deaf = subscribe(b, "b");
  ASSERT_TRUE(hears("b", "gate/"));
  deaf.kill(SIGSTOP);
  EXPECT_TRUE(test::eventually([&] {
    run("mosquitto_pub", rogue,
        {"--repeat", "60", "-f", large, "-t", north + "inbox/" + b.node() + "/" + rogue.node()});
    return names("b", "queues");
  }));
  deaf.kill(SIGKILL);
}

TEST_F(Membership, ADeviceIsLockedOutWithoutAGatewayOrASignal) {
  Member gateway = make("gate", true), a = make("a");
  for (Member* member : {&gateway, &a}) DUNLIN_ASSERT_OK(member->start());
  ASSERT_TRUE(a.say("pond level=1i\n"));
  ASSERT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 1; }));
  const auto revoke = [&](int port) {
    return dunlin(
        {"device", "revoke", "a", "--gateway", "http://127.0.0.1:" + std::to_string(port)});
  };
  const auto incomplete = [&] {
    return gateway.get("/v1/status").body.find("revocation_incomplete") != std::string::npos;
  };
  std::filesystem::remove(fleet_ + "/broker/mosquitto.pid");
  EXPECT_NE(revoke(1), 0);
  EXPECT_TRUE(test::eventually([&] { return incomplete() && !a.events("broker_lost").empty(); }));
  EXPECT_NE(publish_with(as(a, "a"), root_ + "north/live/" + a.node(), "x"), 0);
  EXPECT_EQ(gateway.readings(a.node()), 1);
  EXPECT_EQ(revoke(gateway.http_port()), 0);
  EXPECT_TRUE(test::eventually([&] { return !incomplete(); }));
  EXPECT_EQ(gateway.readings(a.node()), 1);
  // The operator can still take back what the revocation has left valid.
  EXPECT_EQ(dunlin({"device", "revoke", "a", "--invalidate-all"}), 0);
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 0; }));
}

TEST_F(Membership, ARevocationAtALaggingGatewayLosesNoReadings) {
  Member gateway = make("gate", true), lagging = make("watch", true), a = make("a");
  for (Member* member : {&gateway, &lagging, &a}) DUNLIN_ASSERT_OK(member->start());
  const auto has = [&](Member& member, int count) {
    return test::eventually([&] { return member.readings(a.node()) == count; });
  };
  const auto revoke = [&](const Member& at) {
    return dunlin({"device", "revoke", "a", "--gateway",
                   "http://127.0.0.1:" + std::to_string(at.http_port())});
  };
  const auto shows = [](const Member& member, const std::string& text) {
    return member.get("/v1/status").body.find(text) != std::string::npos;
  };
  ASSERT_TRUE(a.say("pond level=1i\n") && has(lagging, 1));
  lagging.stop();
  ASSERT_TRUE(a.say("pond level=2i\n") && has(gateway, 2));
  a.stop();
  gateway.stop();
  DUNLIN_ASSERT_OK(lagging.start());
  ASSERT_TRUE(test::eventually([&] { return shows(lagging, gateway.node()); }));
  EXPECT_NE(revoke(lagging), 0);
  ASSERT_TRUE(test::eventually([&] { return shows(lagging, "revocation_incomplete"); }));
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(has(gateway, 2));
  // The operator names the wrong gateway, is told so, and corrects that.
  ASSERT_TRUE(test::eventually([&] { return revoke(lagging) == 0; }));
  EXPECT_TRUE(has(gateway, 1));
  EXPECT_TRUE(test::eventually([&] { return shows(gateway, "revocation_incomplete"); }));
  gateway.stop();
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(shows(gateway, "revocation_incomplete"));
  EXPECT_EQ(revoke(gateway), 0);
  EXPECT_EQ(revoke(lagging), 0);
  EXPECT_TRUE(has(gateway, 2));
  EXPECT_TRUE(test::eventually([&] { return !shows(gateway, "revocation_incomplete"); }));
}

TEST_F(Membership, AGatewayCannotMisuseRetainedMessages) {
  const Member rogue = stolen("rogue", true), a = stolen("a");
  const std::string north = root_ + "north/",
                    large = folder_.write("large", std::string(250'000, 'x'));
  const auto retains = [&](const std::string& topic, std::vector<std::string> args,
                           const char* qos = "1") {
    for (const std::string& each : as(rogue, "thief")) args.push_back(each);
    args.insert(args.end(), {"-r", "-q", qos, "-t", north + topic});
    std::filesystem::remove(heard("thief"));
    test::run_program({.program = "mosquitto_pub", .args = args, .output_file = heard("thief")});
    return read_file(heard("thief")).empty();
  };
  const std::string log = "authority/" + authority().certificate().node().to_string();
  ASSERT_EQ(dunlin({"fleet", "publish"}), 0);
  retains(log, {"-m", "forged"});
  retains(log, {"-n"});
  ChildProcess listens = subscribe(a, "a");
  EXPECT_TRUE(hears("a", log));
  EXPECT_EQ(read_file(heard("a")).find("forged"), std::string::npos);

  // Junk must fit into a device's queue, and a refused clearing makes no room for more.
  for (int n = 0; n < 8; ++n) EXPECT_TRUE(retains("gate/junk" + std::to_string(n), {"-f", large}));
  retains("gate/junk0", {"-n"}, "2");
  retains("gate/junk1", {"-n", "-D", "publish", "user-property", "a", "b"});
  EXPECT_FALSE(retains("gate/more", {"-f", large}));
}

TEST_F(Membership, BrokerEnforcesTheRightsOfEachMember) {
  Member gateway = make("gate", true), a = make("a");
  for (Member* member : {&gateway, &a}) ASSERT_TRUE(member->start().ok());
  const Member b = stolen("b"), c = stolen("c"), watch = stolen("watch", true),
               rogue = stolen("rogue", true);
  ASSERT_EQ(
      dunlin({"device", "add", "far", "--gateway", "--cell", "south", "--out", bundle("far")}), 0);
  const Member far = stolen("far", true, "south");
  ChildProcess at_gateway = subscribe(watch, "gateway"), at_far = subscribe(far, "far");
  const std::string north = root_ + "north/", south = root_ + "south/";
  // Wait until the subscribers are connected.
  ASSERT_TRUE(test::eventually([&] {
    publish(b, north + "gossip/" + b.node(), "ready");
    publish(c, south + "gossip/" + c.node(), "ready");
    return read_file(heard("gateway")).find("ready") != std::string::npos &&
           read_file(heard("far")).find("ready") != std::string::npos;
  }));
  const std::string authoritys = "authority/" + authority().certificate().node().to_string();
  const std::vector<std::pair<const Member*, std::string>> forbidden{
      {&b, north + "hello/" + a.node()},
      {&b, north + "live/" + a.node()},
      {&b, north + "gate/" + gateway.node()},
      {&b, north + "gate/" + b.node()},
      {&b, south + "gossip/" + b.node()},
      {&b, north + "gossip/" + a.node()},
      {&b, north + "inbox/" + gateway.node() + "/" + a.node()},
      {&b, north + authoritys},
      {&b, north + "inbox/" + a.node() + "/" + b.node()},
      {&b, south + "live/" + b.node()},
      {&c, north + "gossip/" + c.node()},
      {&c, north + "live/" + c.node()},
      {&rogue, south + "gossip/" + rogue.node()},
      {&c, north + authoritys},
      {&rogue, south + authoritys},
      {&rogue, north + "live/" + a.node()},
  };
  for (const auto& [member, topic] : forbidden) publish(*member, topic, "forbidden");
  // A client cannot disconnect another client by using its client id.
  for (const std::string& id : {a.node(), "dunlin-" + a.node().substr(0, 16)})
    publish(b, north + "gossip/" + b.node(), "x", id);
  ASSERT_TRUE(a.say("pond level=1i\n"));
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 1; }));
  EXPECT_TRUE(a.events("broker_lost").empty());
  publish(b, north + "live/" + b.node(), "last");
  EXPECT_TRUE(hears("gateway", "live/" + b.node() + " last"));
  publish(c, south + "live/" + c.node(), "last");
  EXPECT_TRUE(hears("far", "live/" + c.node() + " last"));
  // Each gateway receives only permitted messages, from its cell and from other gateways.
  for (const auto& [who, cell] : {std::pair("gateway", north), std::pair("far", south)}) {
    EXPECT_EQ(read_file(heard(who)).find("forbidden"), std::string::npos) << read_file(heard(who));
    for (const std::string& topic : topics(who))
      EXPECT_TRUE(topic.starts_with(cell) || topic.starts_with(root_ + "_backbone/")) << topic;
  }
  ChildProcess at_b = subscribe(b, "b");
  ASSERT_TRUE(test::eventually([&] {
    publish(rogue, north + "gossip/" + rogue.node(), "not for b");
    publish(c, north + "inbox/" + b.node() + "/" + c.node(), "not from c");
    publish(rogue, north + "inbox/" + b.node() + "/" + rogue.node(), "last");
    return read_file(heard("b")).find("inbox/" + b.node() + "/" + rogue.node() + " last") !=
           std::string::npos;
  }));
  EXPECT_EQ(read_file(heard("b")).find(" not "), std::string::npos) << read_file(heard("b"));
  // Whatever an agent subscribes to, it receives only messages addressed to it, its own
  // announcement and those of the gateways.
  for (const std::string& topic : topics("b"))
    EXPECT_TRUE(topic.starts_with(north + "inbox/" + b.node() + "/") ||
                topic == north + "hello/" + b.node() || topic.starts_with(north + "gate/"))
        << topic;
}

// Gateways communicate over dedicated topics, the backbone. Agents have no access to it, and each
// gateway may publish only on its own topics.
TEST_F(Membership, GatewaysAloneMeetInTheBackbone) {
  Member gateway = make("gate", true);
  ASSERT_TRUE(gateway.start().ok());
  const Member b = stolen("b"), watch = stolen("watch", true), rogue = stolen("rogue", true);
  ChildProcess at_gateway = subscribe(watch, "gateway");
  const std::string core = root_ + "_backbone/";
  const auto inbox = [&](const Member& to, const Member& from) {
    return core + "inbox/" + to.node() + "/" + from.node();
  };
  ASSERT_TRUE(test::eventually([&] {
    publish(rogue, core + "gossip/" + rogue.node(), "ready");
    return read_file(heard("gateway")).find("ready") != std::string::npos;
  }));
  const std::string authoritys = "authority/" + authority().certificate().node().to_string();
  for (const std::string topic : {"gate/", "hello/", "live/", "bulk/", "gossip/"}) {
    publish(b, core + topic + b.node(), "forbidden");
    publish(b, core + topic + gateway.node(), "forbidden");
    if (topic != "hello/" && topic != "gate/")
      publish(rogue, core + topic + gateway.node(), "forbidden");
  }
  publish(b, core + authoritys, "forbidden");
  publish(b, inbox(watch, b), "forbidden");
  publish(b, inbox(watch, rogue), "forbidden");
  publish(rogue, inbox(watch, gateway), "forbidden");
  // A gateway may publish on its own topics for traffic between gateways. Agent b gets none of
  // these messages.
  ChildProcess at_b = subscribe(b, "b");
  const std::string to_b = root_ + "north/inbox/" + b.node() + "/" + rogue.node();
  ASSERT_TRUE(test::eventually([&] {
    publish(rogue, to_b, "ready");
    return read_file(heard("b")).find("ready") != std::string::npos;
  }));
  const std::vector<std::string> own{"gate/" + rogue.node(), "live/" + rogue.node(),
                                     "bulk/" + rogue.node(), "gossip/" + rogue.node()};
  for (const std::string& topic : own) publish(rogue, core + topic, "permitted");
  publish(rogue, inbox(b, rogue), "permitted");
  publish(rogue, inbox(watch, rogue), "permitted");
  publish(rogue, to_b, "last");
  for (const std::string& topic : own) EXPECT_TRUE(hears("gateway", core + topic + " permitted"));
  EXPECT_TRUE(hears("gateway", inbox(watch, rogue) + " permitted"));
  EXPECT_TRUE(hears("b", to_b + " last"));
  EXPECT_EQ(read_file(heard("gateway")).find("forbidden"), std::string::npos)
      << read_file(heard("gateway"));
  for (const std::string& topic : topics("b")) EXPECT_FALSE(topic.starts_with(core)) << topic;
}

TEST_F(Membership, ARevokedNodeIsCutOffAndWhatItWroteBeforeStays) {
  Member gateway = make("gate", true), a = make("a"), b = make("b");
  for (Member* member : {&gateway, &a, &b}) ASSERT_TRUE(member->start().ok());
  ASSERT_TRUE(a.say("pond level=1i\n"));
  ASSERT_TRUE(b.say("pond level=1i\n"));
  ASSERT_TRUE(test::eventually(
      [&] { return gateway.readings(a.node()) == 1 && gateway.readings(b.node()) == 1; }));
  // This gateway never connects, so the revocation does not wait for it.
  Member watch = make("watch", true);
  watch.configure([](Member::Options& options) { options.broker_url = "mqtts://127.0.0.1:1"; });
  DUNLIN_ASSERT_OK(watch.start());
  watch.stop();
  ChildProcess listens = subscribe(watch, "watch");
  ASSERT_TRUE(test::eventually([&] { return !read_file(heard("watch")).empty(); }));
  const std::string url = "http://127.0.0.1:" + std::to_string(gateway.http_port());
  ASSERT_EQ(dunlin({"device", "revoke", "b", "--gateway", url}), 0)
      << read_file(folder_.file("dunlin.log"));
  const auto revoked = [&](const std::string& node) {
    const auto report = gateway.get_json("/v1/nodes");
    for (const auto& each : report["nodes"]) {
      if (each["node"] == node) return each["revoked"] == true;
    }
    return false;
  };
  EXPECT_TRUE(test::eventually([&] { return revoked(b.node()); }, std::chrono::seconds(10)))
      << gateway.log();
  EXPECT_EQ(gateway.events("node_revoked").size(), 1u);
  ASSERT_TRUE(b.say("pond level=2i\n"));
  ASSERT_TRUE(a.say("pond level=2i\n"));
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 2; }));
  EXPECT_EQ(gateway.readings(b.node()), 1);
  EXPECT_FALSE(revoked(a.node()));
  // The revoked node's retained messages are cleared, so new clients do not see them.
  EXPECT_TRUE(hears("watch", root_ + "north/hello/" + b.node() + " (null)"));
  // The running broker refuses the node, too.
  ASSERT_EQ(b.stop(), 0);
  publish(b, root_ + "north/gossip/" + b.node(), "of b");
  publish(b, root_ + "north/live/" + b.node(), "of b");
  ASSERT_TRUE(a.say("pond level=3i\n"));
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 3; }));
  EXPECT_EQ(read_file(heard("watch")).find("of b"), std::string::npos);
  // A gateway that was offline receives the revocation from the broker. If the broker has lost that
  // message, a gateway republishes it.
  ASSERT_EQ(gateway.stop(), 0);
  ASSERT_EQ(
      dunlin({"device", "add", "gate2", "--gateway", "--cell", "north", "--out", bundle("gate2")}),
      0);
  Member second = make("gate2", true);
  ASSERT_TRUE(second.start().ok());
  EXPECT_TRUE(test::eventually([&] { return second.events("node_revoked").size() == 1; }));
  broker_.kill(SIGKILL);
  ASSERT_TRUE(broker_.wait(std::chrono::seconds(5)));
  start_broker();
  ASSERT_TRUE(gateway.start().ok());
  ChildProcess listens_again = subscribe(watch, "again");
  EXPECT_TRUE(hears("again", "authority/"));
  EXPECT_TRUE(revoked(b.node()));
}

// A mirror (an agent that stores other nodes' logs) announces itself with a retained message on the
// gateways' topic. Revoking the mirror must clear that message, too.
TEST_F(Membership, ADeviceRunsNoCommandOfARevokedGatewayAndGetsANewState) {
  for (const char* name : {"thief", "heir"})
    ASSERT_EQ(dunlin({"device", "add", name, "--gateway", "--manage", "--cell", "north", "--out",
                      bundle(name)}),
              0);
  Member thief = make("thief", true), heir = make("heir", true), watch = make("watch", true);
  Member a = make("a");
  const std::string mark = folder_.file("mark");
  a.configure([&](Member::Options& options) {
    options.more = "[[program]]\nname = 'mark'\ncommand = ['touch', '" + mark + "']\n";
  });
  const auto shows = [](const Member& member, const std::string& text) {
    return member.get("/v1/status").body.find(text) != std::string::npos;
  };
  ASSERT_TRUE(thief.start().ok() && a.start().ok());
  ASSERT_TRUE(
      test::eventually([&] { return thief.dunlin({"command", "run", "a", "flush"}).code == 0; }));
  a.stop();
  const std::string id =
      thief.dunlin({"command", "run", "--timeout", "0", "a", "mark"}).text.substr(8, 14);
  ChildProcess listener = subscribe(a, "a");
  ASSERT_TRUE(hears("a", id));
  listener.kill(SIGKILL);
  thief.stop();
  // The device stores the command, and waits for any gateway to answer.
  ASSERT_TRUE(a.start().ok());
  const auto stores_command = [&] {
    return read_file(a.data_dir() + "/desired").find(id) != std::string::npos;
  };
  ASSERT_TRUE(test::eventually(stores_command));
  ASSERT_EQ(dunlin({"device", "revoke", "thief", "--invalidate-all"}), 0);
  ASSERT_TRUE(test::eventually([&] { return shows(a, "not_managed"); })) << a.log();
  a.stop();
  ASSERT_TRUE(a.start().ok() && watch.start().ok());
  EXPECT_TRUE(test::eventually([&] { return shows(watch, "not_managed"); })) << watch.log();

  ASSERT_TRUE(heir.start().ok());  // its plan is empty
  EXPECT_TRUE(test::eventually([&] { return !stores_command(); })) << heir.log();
  EXPECT_TRUE(
      test::eventually([&] { return !shows(a, "not_managed") && !shows(watch, "not_managed"); }));
  EXPECT_TRUE(
      test::eventually([&] { return heir.dunlin({"command", "run", "a", "flush"}).code == 0; }));
  EXPECT_FALSE(std::filesystem::exists(mark));
}

TEST_F(Membership, ARevokedMirrorLeavesNothingAtTheBroker) {
  ASSERT_EQ(dunlin({"device", "add", "k", "--mirror", "--cell", "north", "--out", bundle("k")}), 0);
  Member gateway = make("gate", true);
  Member mirror(folder_, {.name = "k",
                          .broker_url = url(),
                          .node_keys = "bundle = \"" + bundle("k") +
                                       "\"\ncell = \"north\"\ninterest = \"cell\"\n"});
  for (Member* member : {&gateway, &mirror}) DUNLIN_ASSERT_OK(member->start());
  const Member watch = stolen("watch", true);
  const std::string hello = root_ + "north/gate/" + mirror.node();
  {
    ChildProcess listens = subscribe(watch, "watch");
    ASSERT_TRUE(hears("watch", hello));
    ASSERT_EQ(dunlin({"device", "revoke", "k", "--invalidate-all"}), 0)
        << read_file(folder_.file("dunlin.log"));
    EXPECT_TRUE(hears("watch", hello + " (null)"));
  }
  ASSERT_EQ(mirror.stop(), 0);
  ChildProcess listens = subscribe(watch, "later");
  ASSERT_TRUE(hears("later", root_ + "north/gate/" + gateway.node()));
  EXPECT_EQ(read_file(heard("later")).find(hello), std::string::npos);
}

// Broker and operator get new keys while all members stay connected. Members keep their
// certificates.
TEST_F(Membership, IsShownAndExported) {
  const auto printed = [&](std::vector<std::string> args) {
    const std::string file = folder_.file("dunlin.log");
    std::filesystem::remove(file);
    EXPECT_EQ(dunlin(std::move(args)), 0);
    return read_file(file);
  };
  ASSERT_EQ(dunlin({"device", "revoke", "b", "--invalidate-all"}), 0);
  const auto shown = nlohmann::json::parse(printed({"fleet", "show", "--json"}));
  EXPECT_EQ(shown["fleet"], "mountain");
  EXPECT_EQ(shown["authority"], authority().certificate().node().to_string());
  EXPECT_EQ(shown["broker"], url());
  ASSERT_EQ(shown["members"].size(), 6u);
  for (const auto& member : shown["members"])
    EXPECT_EQ(member["revoked"], member["name"] == "b") << member;
  EXPECT_NE(printed({"fleet", "show"}).find("revoked    b\n"), std::string::npos);
  EXPECT_EQ(printed({"fleet", "export"}), authority().certificate().to_pem());
}

TEST_F(Membership, KeyRotationLeavesMembersConnected) {
  Member gateway = make("gate", true), a = make("a");
  for (Member* member : {&gateway, &a}) DUNLIN_ASSERT_OK(member->start());
  ASSERT_TRUE(a.say("pond level=1i\n"));
  ASSERT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 1; }));
  const Member watch = stolen("watch", true);
  const std::string former = folder_.file("former");
  std::filesystem::create_directories(former);
  for (const char* file : {"operator.key", "operator.crt"})
    std::filesystem::copy(fleet_ + "/" + file, former + "/" + file);
  const std::string shown = shown_by_broker();
  ASSERT_EQ(dunlin({"fleet", "rotate"}), 0) << read_file(folder_.file("dunlin.log"));
  ASSERT_FALSE(shown.empty());
  EXPECT_TRUE(test::eventually([&] {
    const std::string now = shown_by_broker();
    return !now.empty() && now != shown;
  }));
  ASSERT_EQ(dunlin({"fleet", "publish"}), 0) << read_file(folder_.file("dunlin.log"));
  // No member lost its connection, and each can connect again.
  ASSERT_TRUE(a.say("pond level=2i\n"));
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 2; }));
  EXPECT_TRUE(a.events("broker_lost").empty());
  ASSERT_EQ(a.stop(), 0);
  DUNLIN_ASSERT_OK(a.start());
  ASSERT_TRUE(a.say("pond level=3i\n"));
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(a.node()) == 3; }));
  // The operator's previous key is refused.
  EXPECT_TRUE(test::eventually([&] { return gateway.events("node_revoked").size() == 1; }));
  ChildProcess listens = subscribe(watch, "watch");
  const std::string authority = root_ + "north/authority/";
  ASSERT_TRUE(hears("watch", authority));
  const std::string heard_so_far = read_file(heard("watch"));
  const std::string topic =
      heard_so_far.substr(heard_so_far.find(authority), authority.size() + 32);
  publish_with(as(former + "/operator", "former"), topic, "by the former one");
  publish_with(as(fleet_ + "/operator", "present"), topic, "by the present one");
  EXPECT_TRUE(hears("watch", "by the present one"));
  EXPECT_EQ(read_file(heard("watch")).find("by the former one"), std::string::npos);
}

// Over HTTPS, a gateway answers only clients that may read all of its cells.
TEST_F(Membership, GatewaysAnswerReadersOverHttps) {
  ASSERT_EQ(dunlin({"device", "add", "front", "--gateway", "--cell", "north", "--host", "localhost",
                    "--out", bundle("front")}),
            0);
  ASSERT_EQ(dunlin({"device", "add", "grafana", "--reader", "--cell", "north,south", "--out",
                    bundle("grafana")}),
            0);
  ASSERT_EQ(dunlin({"device", "add", "southern", "--reader", "--cell", "south", "--out",
                    bundle("southern")}),
            0);
  Member gateway(folder_,
                 {.name = "front",
                  .gateway = true,
                  .broker_url = url(),
                  .node_keys = "bundle = \"" + bundle("front") + "\"\ncells = [\"north\"]\n",
                  .more = "[https]\nlisten = \"127.0.0.1:0\"\n"});
  DUNLIN_ASSERT_OK(gateway.start());
  const int port = gateway.events("started").back()["https_port"];
  const std::string url = "https://localhost:" + std::to_string(port);
  const auto ask = [&](const std::string& who, const std::string& path) {
    std::vector<std::string> args{"-sS",
                                  "-o",
                                  folder_.file("answer"),
                                  "-w",
                                  "%{http_code}",
                                  "--cacert",
                                  fleet_ + "/broker/fleet.crt",
                                  "--noproxy",
                                  "*",
                                  "--connect-to",
                                  "::localhost:" + std::to_string(port),
                                  "https://gateway.dunlin.invalid" + path};
    // A bundle contains certificate and key in PEM form.
    if (!who.empty()) args.insert(args.end(), {"--cert", bundle(who), "--key", bundle(who)});
    const std::string code = folder_.file("code");
    std::filesystem::remove(code);
    EXPECT_EQ(test::run_program({.program = "curl", .args = args, .env = {}, .output_file = code}),
              0);
    return read_file(code);
  };
  EXPECT_EQ(ask("", "/healthz"), "200");
  for (const char* path : {"/v1/nodes", "/metrics", "/readyz", "/v1/gaps"}) {
    EXPECT_EQ(ask("", path), "401") << path;
    EXPECT_EQ(ask("a", path), "403") << path;
    EXPECT_EQ(ask("gate", path), "403") << path;
    EXPECT_EQ(ask("southern", path), "403") << path;
    EXPECT_EQ(ask("grafana", path), "200") << path;
  }
  // A read-only HTTPS client can be revoked just like a node.
  ASSERT_EQ(dunlin({"device", "revoke", "grafana"}), 0);
  EXPECT_TRUE(test::eventually([&] { return ask("grafana", "/v1/nodes") == "403"; }));
}

// An unencrypted connection to a remote broker requires an explicit setting and logs a warning. The
// test uses 0.0.0.0, which reaches this machine although Dunlin treats it as remote.
TEST(ExposedBroker, NeedsAnExplicitSettingAndCausesAWarning) {
  DUNLIN_START_MOSQUITTO(broker);
  const test::TempDir folder;
  Member::Options options{.name = "agent", .broker_url = broker->url("0.0.0.0")};
  const Member refused(folder, options);
  const Member::Printed check = refused.command({"check"});
  EXPECT_EQ(check.code, 2);
  EXPECT_NE(check.text.find("is not encrypted"), std::string::npos) << check.text;
  options.broker_keys = "plain = true\n";
  Member agent(folder, options);
  DUNLIN_ASSERT_OK(agent.start());
  EXPECT_TRUE(test::eventually([&] { return !agent.events("broker_connected").empty(); }));
  EXPECT_EQ(agent.events("broker_exposed").size(), 1u);
  EXPECT_EQ(agent.metric("dunlin_broker_exposed"), 1);
}

}  // namespace
}  // namespace dunlin
