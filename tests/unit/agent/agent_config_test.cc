#include "agent/agent_config.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/support/temp_dir.h"

namespace dunlin::agent {
namespace {

using testing::HasSubstr;

class RemoteSettingsTest : public ::testing::Test {
 protected:
  std::string error_of(const fleet::Settings& settings) const {
    const Result<AgentConfig> loaded = load_agent_config(file_, settings);
    return loaded.ok() ? "none" : loaded.error().context;
  }

  test::TempDir folder_;
  const std::string file_ = folder_.write("agent.toml", R"(
    node.data_dir = "data"
    input = [{type = "host"}, {type = "model"}, {type = "model"}, {type = "host", id = "spare"},
             {type = "exec", command = ["true"]}, {type = "csv", file = "air.csv", stream = "air"}]
  )");
};

TEST_F(RemoteSettingsTest, OverrideKeysAndAddTracksAndInputs) {
  const Result<AgentConfig> loaded =
      load_agent_config(file_, {{"input.host.interval", "3s"},
                                {"input.spare.interval", "4s"},
                                {"input.board.type", "thermal"},
                                {"storage.max_bytes", "2MiB"},
                                {"track.samples.flush_readings", "7"}});
  ASSERT_TRUE(loaded.ok()) << loaded.error().context;
  EXPECT_EQ(loaded->node.database.bytes_max, 2U << 20);
  EXPECT_EQ(loaded->node.database.tracks.at(0).flush_readings, 7U);
  EXPECT_EQ(loaded->inputs.back().id, "board");
  EXPECT_EQ(loaded->inputs.back().type, "thermal");
}

TEST_F(RemoteSettingsTest, AreCheckedLikeTheFile) {
  EXPECT_THAT(error_of({{"input.host.interval", "soon"}}), HasSubstr("should be a duration"));
  EXPECT_THAT(error_of({{"input.host.intervall", "1s"}}), HasSubstr("did you mean \"interval\""));
  EXPECT_EQ(error_of({{"input.absent.interval", "1s"}}), "none") << "gateways find such typos";
  EXPECT_THAT(error_of({{"input.model.period", "1s"}}), HasSubstr("several [[input]]"));
  EXPECT_THAT(error_of({{"track.sample.flush_interval", "1s"}}),
              HasSubstr("no [[track]] is called"));
  EXPECT_EQ(error_of({{"track.slow.flush_interval", "1h"}, {"stream.air.track", "slow"}}), "none");
  EXPECT_THAT(error_of({{"input.host", "1s"}}), HasSubstr("no such key"));
  EXPECT_THAT(error_of({{"log.level.x", "1"}}), HasSubstr("should be a text"));
}

TEST_F(RemoteSettingsTest, GiveNoShellAndReachNoFile) {
  EXPECT_THAT(error_of({{"input.exec.command", "sh"}}), HasSubstr("may name a program"));
  EXPECT_THAT(error_of({{"input.exec.command.0", "sh"}}), HasSubstr("may name a program"));
  EXPECT_THAT(error_of({{"input.x.type", "exec"}}), HasSubstr("command"));
  EXPECT_THAT(error_of({{"input.csv.file", "/etc/shadow"}}), HasSubstr("names a file"));
  EXPECT_THAT(error_of({{"broker.password_file", file_}}), HasSubstr("names a file"));
  for (const char* key : {"program.0.command", "manage.rollback_after", "node.data_dir",
                          "http.listen", "link.modem_on", "link.\"modem_off\".0"})
    EXPECT_THAT(error_of({{key, "x"}}), HasSubstr("cannot set")) << key;
  EXPECT_THAT(error_of({{"input.host.proc", "/etc"}}), HasSubstr("names a file"));
  EXPECT_THAT(error_of({{"input.x.type", "serial"}, {"input.x.port", "/dev/watchdog"}}),
              HasSubstr("should be a serial port"));
  EXPECT_THAT(error_of({{"input.host.stream", "a\nb"}}), HasSubstr("control character"));
  const auto loaded = load_agent_config(file_, {{"broker.username", "${HOME}"}});
  EXPECT_EQ(loaded->node.database.transport.username, "${HOME}");
}

}  // namespace
}  // namespace dunlin::agent
