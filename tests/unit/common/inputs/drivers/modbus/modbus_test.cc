
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/inputs/input.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/modbus_slave.h"

namespace dunlin::inputs {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

std::string reg(const std::string& field, int address, const std::string& more = "") {
  return "[[input.register]]\nfield = \"" + field + "\"\naddress = " + std::to_string(address) +
         "\n" + more;
}

class ModbusInputTest : public ::testing::Test {
 protected:
  static std::unique_ptr<Input> input(const std::string& bus, const std::string& registers,
                                      const std::string& interval = "10ms") {
    auto made = test::make_input("type = \"modbus\"\n" + bus + "interval = \"" + interval +
                                 "\"\ntimeout = \"200ms\"\n" + registers);
    EXPECT_THAT(made.errors, IsEmpty());
    return std::move(made.input);
  }
  static std::unique_ptr<Input> tcp(const test::ModbusSlaves& slaves,
                                    const std::string& registers) {
    return input("url = \"" + slaves.url() + "\"\n", registers);
  }
  bool reads(const std::string& line) {
    return test::eventually([&] {
      const auto lines = sink_.lines();
      return !lines.empty() && lines.back() == "modbus 1700000000000000 " + line;
    });
  }
  std::string said() const {
    std::string out = sink_.rows() > 0 ? sink_.lines().back() + "\n" : "no rows\n";
    for (const auto& report : sink_.reports()) out += report.error.message() + "\n";
    return out;
  }
  test::FakeSink sink_;
};

const std::string kAllTables =
    reg("u:decimal(1):V", 4) + reg("p:int64:W", 5, "type = \"u32\"\nword_order = \"little\"\n") +
    reg("t:double:Cel", 30, "table = \"input\"\n") + reg("on", 7, "table = \"coil\"\n") +
    reg("off", 8, "table = \"coil\"\n") + reg("open", 9, "table = \"discrete\"\n");

TEST_F(ModbusInputTest, ReadsEveryTableOverTcp) {
  test::ModbusSlaves slaves({1});
  test::InputRun run(sink_, tcp(slaves, kAllTables));
  ASSERT_TRUE(reads("u=1004 p=65930221 t=2030 on=true off=false open=true"));
  EXPECT_EQ(sink_.batches().front().schema.fields[0], (Field{"u", FieldType::decimal, "V", 1}));
  slaves.set_holding(1, 4, 2305);
  EXPECT_TRUE(reads("u=2305 p=65930221 t=2030 on=true off=false open=true"));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.reports(), IsEmpty());
  // Each reading takes four requests, because adjacent registers share a request.
  EXPECT_LE(slaves.requests(1), 4 * (sink_.rows() + 1));
}

TEST_F(ModbusInputTest, ReadsBitsAndSwappedBytes) {
  test::ModbusSlaves slaves({1});
  slaves.set_holding(1, 4, 0x8002);
  const std::string swapped = "byte_order = \"little\"\n";
  test::InputRun run(
      sink_, tcp(slaves, reg("run", 4, "bit = 0\n") + reg("fault", 4, "bit = 1\n") +
                             reg("top", 4, "bit = 15\ntype = \"s16\"\n") + reg("n", 4, swapped) +
                             reg("nine", 4, swapped + "bit = 9\n")));
  EXPECT_TRUE(reads("run=false fault=true top=true n=640 nine=true")) << said();
  EXPECT_TRUE(run.stop().ok());
}

TEST_F(ModbusInputTest, ReadsEveryTableOnASerialLine) {
  const auto slaves = test::ModbusSlaves::on_a_line({1, 2});
  test::InputRun run(sink_, input("port = \"" + slaves->path() + "\"\nslave = 2\n",
                                  kAllTables + reg("one", 4, "slave = 1\n")));
  ASSERT_TRUE(reads("u=1004 p=65930221 t=2030 on=true off=false open=true one=1004")) << said();
  EXPECT_TRUE(run.stop().ok());
}

TEST_F(ModbusInputTest, TwoInputsOnOnePortTakeTurns) {
  const auto slaves = test::ModbusSlaves::on_a_line({1});
  const std::string port = "port = \"" + slaves->path() + "\"\n";
  test::FakeSink other;
  test::InputRun first(sink_, input(port, reg("a", 4))), second(other, input(port, reg("b", 9)));
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= 20 && other.rows() >= 20; })) << said();
  test::InputRun third(other, test::make_input("type = 'serial'\n" + port).input);
  EXPECT_THAT(third.wait().error().message(), HasSubstr("another input or program"));
  EXPECT_TRUE(first.stop().ok() && second.stop().ok());
  EXPECT_THAT(sink_.lines(), testing::Each(testing::EndsWith(" a=1004")));
  EXPECT_THAT(other.lines(), testing::Each(testing::EndsWith(" b=1009")));
}

TEST_F(ModbusInputTest, ASlaveThatDoesNotAnswerStopsNobodyElse) {
  test::ModbusSlaves slaves({1, 2});
  slaves.silence(1, true);
  test::InputRun run(sink_, tcp(slaves, reg("a", 0) + reg("b", 1, "slave = 2\n")));
  ASSERT_TRUE(reads("b=1001"));
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= 10; }));
  // The driver backs off from a slave that does not respond.
  EXPECT_LT(slaves.requests(1), slaves.requests(2));
  ASSERT_FALSE(sink_.reports().empty());
  EXPECT_THAT(sink_.reports()[0].where, HasSubstr(" slave 1"));
  EXPECT_EQ(sink_.reports()[0].error.code, Errc::timeout);
  slaves.silence(1, false);  // When the slave answers again, its values return.
  EXPECT_TRUE(reads("a=1000 b=1001"));
  EXPECT_TRUE(run.stop().ok());
}

TEST_F(ModbusInputTest, ASlaveThatDoesNotAnswerStopsNobodyElseOnALine) {
  const auto slaves = test::ModbusSlaves::on_a_line({2});
  test::InputRun run(sink_, input("port = \"" + slaves->path() + "\"\n",
                                  reg("a", 0) + reg("b", 1, "slave = 2\n")));
  EXPECT_TRUE(reads("b=1001"));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.reports()[0].where, HasSubstr(" slave 1"));
}

TEST_F(ModbusInputTest, ALateAnswerIsNotMatchedToAnotherRequest) {
  const auto slaves = test::ModbusSlaves::on_a_line({1, 2});
  slaves->silence(1, true);
  test::InputRun run(sink_, input("port = \"" + slaves->path() + "\"\n",
                                  reg("a", 0) + reg("b", 50) + reg("c", 0, "slave = 2\n"), "1s"));
  // Slave 1 does not answer the first poll, so the driver skips it in the second. Its late answer
  // must not disturb the third poll.
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() == 2; })) << said();
  slaves->answer_late(1);
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() == 3; })) << said();
  EXPECT_EQ(sink_.lines()[2], "modbus 1700000000000000 a=1000 b=1050 c=1000");
  EXPECT_TRUE(run.stop().ok());
}

TEST_F(ModbusInputTest, AnAnswerThatComesDuringTheNextRequestGivesNoWrongValue) {
  const auto slaves = test::ModbusSlaves::on_a_line({1});
  slaves->answer_next_very_late();
  test::InputRun run(sink_, input("port = '" + slaves->path() + "'\n", reg("a", 0) + reg("b", 50)));
  ASSERT_TRUE(reads("a=1000 b=1050")) << said();
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.lines(), testing::Each(testing::EndsWith(" b=1050")));
}

TEST_F(ModbusInputTest, AnIgnoredRequestIsRepeatedOnTheSameConnection) {
  test::ModbusSlaves slaves({0});
  slaves.ignore_next_request();
  test::InputRun run(sink_, input("url = '" + slaves.url() + "'\nslave = 0\n", reg("a", 0)));
  ASSERT_TRUE(reads("a=1000")) << said();
  slaves.ignore_next_request();
  const std::size_t rows = sink_.rows();
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= rows + 3; })) << said();
  EXPECT_THAT(sink_.reports(), IsEmpty());
  EXPECT_EQ(slaves.connections(), 1);
}

TEST_F(ModbusInputTest, TheDelayComesBeforeTheFirstRequest) {
  test::ModbusSlaves slaves({1});
  test::InputRun run(sink_, input("url = '" + slaves.url() + "'\ndelay = '10s'\n", reg("a", 0)));
  ASSERT_TRUE(test::eventually([&] { return slaves.connections() == 1; }));
  test::ModbusSlaves others({1});
  test::InputRun undelayed(sink_, tcp(others, reg("a", 0)));
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= 5; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_EQ(slaves.requests(1), 0u);
}

TEST_F(ModbusInputTest, AnIgnoredRegisterHidesNoOther) {
  test::ModbusSlaves slaves({1});
  slaves.ignore_register(11);
  test::InputRun run(sink_, tcp(slaves, reg("a", 0) + reg("b", 10) + reg("x", 11) + reg("c", 20)));
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() > 0; })) << said();
  EXPECT_THAT(sink_.lines().front(), testing::EndsWith(" a=1000 b=1010 c=1020"));
  EXPECT_THAT(sink_.reports().at(0).where, testing::EndsWith("holding 11, field x"));
  EXPECT_EQ(slaves.connections(), 1);
}

TEST_F(ModbusInputTest, ShowsTheRawRegistersOfEachRequest) {
  struct : test::FakeSink {
    void received(std::string_view source, std::string_view raw) override {
      if (rows() == 0) shown.push_back(std::string(source) + ": " + std::string(raw));
    }
    std::vector<std::string> shown;
  } sink;
  test::ModbusSlaves slaves({1});
  test::InputRun run(sink, tcp(slaves, reg("a", 0, "type = 'u32'\n") + reg("b", 200)));
  ASSERT_TRUE(test::eventually([&] { return sink.rows() > 0; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink.shown,
              ElementsAre("slave 1, holding 0-1: 0x03e8 0x03e9 (1000 1001)",
                          "slave 1, holding 200: Modbus exception 2 (illegal data address)"));
}

TEST_F(ModbusInputTest, RefusedRegistersAreMissing) {
  test::ModbusSlaves slaves({1});
  test::InputRun run(sink_, tcp(slaves, reg("a", 200) + reg("b", 1)));
  ASSERT_TRUE(reads("b=1001"));
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= 5; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.reports()[0].error.context, HasSubstr("exception 2 (illegal data address)"));
}

TEST_F(ModbusInputTest, ARefusedRegisterCostsItsNeighboursNothing) {
  test::ModbusSlaves slaves({1});
  test::InputRun run(sink_, tcp(slaves, reg("a", 98) + reg("b", 99) + reg("none", 100)));
  ASSERT_TRUE(reads("a=1098 b=1099")) << said();
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= 10; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.reports()[0].where, HasSubstr(" slave 1, holding 100, field none"));
  // The first reading takes four Modbus requests, because the driver must find the refused
  // register. Each later reading takes two.
  EXPECT_LE(slaves.requests(1), 2 * (sink_.rows() + 2));
}

TEST_F(ModbusInputTest, AConnectionThatIsClosedIsOpenedAgainAtOnce) {
  test::ModbusSlaves slaves({1});
  test::InputRun run(sink_, tcp(slaves, reg("a", 0)));
  ASSERT_TRUE(reads("a=1000"));
  slaves.set_holding(1, 0, 7);
  slaves.hang_up();
  EXPECT_TRUE(reads("a=7"));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(ModbusInputTest, ASlaveThatHangsUpStopsNobodyElse) {
  test::ModbusSlaves slaves({1, 2, 3});
  slaves.hang_up_on(2);
  test::InputRun run(
      sink_, tcp(slaves, reg("a", 0) + reg("b", 1, "slave = 2\n") + reg("c", 2, "slave = 3\n")));
  ASSERT_TRUE(reads("a=1000 c=1002")) << said();
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= 10; })) << said();
  EXPECT_LT(slaves.requests(2), slaves.requests(3));
  ASSERT_FALSE(sink_.reports().empty());
  EXPECT_THAT(sink_.reports()[0].where, HasSubstr(" slave 2"));
  slaves.hang_up_on(-1);
  EXPECT_TRUE(reads("a=1000 b=1001 c=1002")) << said();
  EXPECT_TRUE(run.stop().ok());
}

TEST_F(ModbusInputTest, FailsWhenNoSlaveAnswers) {
  std::string url;
  {
    test::ModbusSlaves slaves({1});
    url = slaves.url();
    slaves.silence(1, true);
    test::InputRun run(sink_, tcp(slaves, reg("a", 0)));
    EXPECT_THAT(run.wait().error().message(), HasSubstr("no slave answers"));
  }
  test::InputRun nobody(sink_, input("url = \"" + url + "\"\n", reg("a", 0)));
  EXPECT_THAT(nobody.wait().error().message(), HasSubstr("Connection refused"));
  test::InputRun no_line(sink_, input("port = \"/nowhere/ttyS0\"\n", reg("a", 0)));
  EXPECT_THAT(no_line.wait().error().message(), HasSubstr("/nowhere/ttyS0"));
  EXPECT_EQ(sink_.rows(), 0u);
}

TEST(ModbusInput, KeysAreChecked) {
  const auto errors = [](const std::string& keys) {
    return test::make_input("type = \"modbus\"\n" + keys + reg("a", 0)).errors;
  };
  EXPECT_THAT(errors("url = \"tcp://[::1]:1502\"\n"), IsEmpty());
  EXPECT_THAT(errors("url = \"tcp://meter.example.org\"\n"), IsEmpty());
  for (const char* url : {"meter", "tcp://", "tcp://x:0", "tcp://x:port", "tcp://[::1"}) {
    EXPECT_THAT(errors("url = \"" + std::string(url) + "\"\n"),
                ElementsAre(HasSubstr("should be such as")))
        << url;
  }
  EXPECT_THAT(errors("url = \"tcp://x\"\nport = \"/dev/ttyS0\"\n"),
              ElementsAre(HasSubstr("not both")));
  EXPECT_THAT(errors("port = \"/dev/ttyS0\"\nslave = 255\n"), ElementsAre(HasSubstr("1 to 247")));
  EXPECT_THAT(errors("url = 'rtuovertcp://x'\nslave = 0\n"), ElementsAre(HasSubstr("1 to 247")));
  EXPECT_THAT(errors("url = \"tcp://x\"\n" + reg("a", 1)),
              ElementsAre(HasSubstr("another register already has this field")));
  EXPECT_THAT(test::make_input("type = \"modbus\"\nurl = \"tcp://x\"\n").errors,
              ElementsAre(HasSubstr("needs 1 to 256 tables [[input.register]]")));
}

TEST_F(ModbusInputTest, EachNamedSlaveGivesAReadingWithItsTag) {
  test::ModbusSlaves slaves({1, 2});
  slaves.set_holding(2, 4, 7);
  const std::string named = "[input.slaves]\n1 = 'oven'\n2 = 'pump'\n";
  test::InputRun run(sink_, tcp(slaves, named + reg("a", 4) + reg("b", 5)));
  ASSERT_TRUE(reads("a=7 b=1005 slave='pump'")) << said();
  EXPECT_EQ(sink_.lines().front(), "modbus 1700000000000000 a=1004 b=1005 slave='oven'");
  EXPECT_EQ(sink_.batches().front().schema.fields.back(), (Field{"slave", FieldType::tag}));
  EXPECT_THAT(
      test::make_input("type = 'modbus'\nport = 'x'\nslave = 3\n" + named + reg("a", 4)).errors,
      testing::ElementsAre(HasSubstr("has no effect")));
}

}  // namespace
}  // namespace dunlin::inputs
