#include "cli/image/profile.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "common/inputs/input.h"
#include "tests/support/temp_dir.h"

namespace dunlin::image {

namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::IsSupersetOf;
using ::testing::Not;
using ::testing::StartsWith;
using namespace std::chrono_literals;
namespace fs = std::filesystem;

const std::string kShipped = DUNLIN_SOURCE_DIR "/firmware-profiles";

constexpr const char* kBoard = R"(description = "A board"
architecture = "armhf"

ram = "128MiB"
flash = "512MiB"
wear_per_day = "200MiB"
console = "ttyS2"
sensors = ["host", "csv"]

[partitions]
boot = "32MiB"
root = "96MiB"
data = "100MiB"

[agent]
max_bytes = "64MiB"
min_free_bytes = "8MiB"
flush_interval = "5s"
)";

// A temporary firmware-profiles folder with a single profile, named `board`.
class Profiles {
 public:
  explicit Profiles(std::string_view toml) {
    fs::create_directory(folder_.path() / "board");
    folder_.write("board/profile.toml", toml);
  }
  std::string path() const { return folder_.path(); }
  Result<Profile> load() const { return load_profile(path(), "board"); }
  // Returns the profile's validation errors with the directory stripped: "profile.toml:4: ram:
  // ...".
  std::string errors() const {
    const Result<Profile> profile = load();
    if (profile) return "";
    std::string text = profile.error().context;
    const std::string folder = path() + "/board/";
    for (std::size_t at; (at = text.find(folder)) != std::string::npos;)
      text.erase(at, folder.size());
    return text;
  }

 private:
  test::TempDir folder_;
};

std::string with(const std::string& line, const std::string& instead) {
  std::string toml = kBoard;
  const std::size_t at = toml.find(line);
  EXPECT_NE(at, std::string::npos) << line;
  return toml.replace(at, line.size(), instead);
}

TEST(Profile, EveryShippedProfileLoads) {
  const std::vector<std::string> names = profile_names(kShipped);
  EXPECT_THAT(names, IsSupersetOf({"generic-arm64", "generic-armhf", "qemu-arm64", "qemu-armhf",
                                   "raspberrypi-arm64", "x86_64-pc"}));
  for (const std::string& name : names) {
    const Result<Profile> profile = load_profile(kShipped, name);
    ASSERT_TRUE(profile.ok()) << profile.error().message();
    EXPECT_EQ(profile->name, name);
    EXPECT_TRUE(profile->qemu.has_value() || !name.starts_with("qemu-")) << name;
  }
}

// An update cannot move partitions. The builder checks that an image fits these sizes.
TEST(Profile, SlotsKeepTheSizesOfReleasedImages) {
  const std::tuple<const char*, unsigned, unsigned> released[] = {{"generic-arm64", 128, 128},
                                                                  {"generic-armhf", 64, 128},
                                                                  {"raspberrypi-arm64", 128, 128},
                                                                  {"x86_64-pc", 64, 256}};
  for (const auto& [name, boot, root] : released) {
    const Profile::Partitions sizes = load_profile(kShipped, name).value().partitions;
    EXPECT_EQ(sizes.boot >> 20, boot) << name;
    EXPECT_EQ(sizes.root >> 20, root) << name;
  }
}

TEST(Profile, DescribesTheHardware) {
  const Profiles profiles(std::string(kBoard) + "[qemu]\nmachine = \"virt\"\ncpu = \"cortex-a7\"");
  const Result<Profile> board = profiles.load();
  ASSERT_TRUE(board.ok()) << board.error().message();
  EXPECT_EQ(board->name, "board");
  EXPECT_EQ(board->description, "A board");
  EXPECT_EQ(board->architecture, "armhf");
  EXPECT_EQ(board->ram, 128U << 20);
  EXPECT_EQ(board->flash, 512U << 20);
  EXPECT_EQ(board->wear_per_day, 200U << 20);
  EXPECT_EQ(board->console, "ttyS2");
  EXPECT_THAT(board->sensors, ElementsAre("host", "csv"));
  EXPECT_EQ(board->partitions.boot, 32U << 20);
  EXPECT_EQ(board->partitions.root, 96U << 20);
  EXPECT_EQ(board->partitions.data, 100U << 20);
  EXPECT_EQ(board->agent.max_bytes, 64U << 20);
  EXPECT_EQ(board->agent.min_free_bytes, 8U << 20);
  EXPECT_EQ(board->agent.flush_interval, 5s);
  ASSERT_TRUE(board->qemu.has_value());
  EXPECT_EQ(board->qemu->machine, "virt");
  EXPECT_EQ(board->qemu->cpu, "cortex-a7");
}

TEST(Profile, ErrorsHaveTheirLine) {
  struct Case {
    const char* line;
    const char* instead;
    const char* error;
  };
  const Case cases[] = {
      {"ram =", "rams =", "profile.toml:4: rams: unknown key; did you mean \"ram\"?"},
      {"ram =", "rams =", "profile.toml: ram: missing"},
      {"\"A board\"", "\"\"", "profile.toml:1: description: must not be empty"},
      {"\"armhf\"", "\"arm46\"",
       "profile.toml:2: architecture: unknown value \"arm46\" (one of amd64, arm64, armhf); did "
       "you "
       "mean \"arm64\"?"},
      {"architecture = \"armhf\"", "", "profile.toml: architecture: missing"},
      {"\"128MiB\"", "\"32MiB\"", "profile.toml:4: ram: should be at least 64MiB, not 32MiB"},
      {"\"128MiB\"", "\"128 pages\"", "profile.toml:4: ram: "},
      {"\"512MiB\"", "\"300MiB\"",
       "profile.toml:5: flash: the partitions need 326MiB, but the flash has 300MiB"},
      {"wear_per_day = \"200MiB\"", "", "profile.toml: wear_per_day: missing"},
      {"\"ttyS2\"", "\"ttyS2 quiet\"", "profile.toml:7: console: should be letters"},
      {"\"csv\"", "\"thermals\"",
       "profile.toml:8: sensors: no input has the type \"thermals\"; did you mean \"thermal\"?"},
      {"\"csv\"", "\"host\"", "profile.toml:8: sensors: \"host\" is listed twice"},
      {"sensors = [\"host\", \"csv\"]", "", "profile.toml: sensors: missing"},
      {"\"32MiB\"", "\"33MB\"", "profile.toml:11: [partitions] boot: should be whole MiB"},
      {"root = \"96MiB\"", "", "profile.toml:10: [partitions] root: missing"},
      {"[partitions]", "[partition]", "profile.toml:10: partition: unknown key"},
      {"\"64MiB\"", "\"90MiB\"",
       "profile.toml:16: [agent] max_bytes: together with min_free_bytes, needs 98MiB, but "
       "the data partition has room for 90MiB"},
      {"\"64MiB\"", "\"64KiB\"", "profile.toml:16: [agent] max_bytes: should be at least 1MiB"},
      {"\"5s\"", "\"1s\"",
       "profile.toml:18: [agent] flush_interval: writes up to 973209600 bytes a day, but "
       "wear_per_day allows 200MiB"},
      {"\"5s\"", "\"0\"", "profile.toml:18: [agent] flush_interval: should be more than 0"},
      {"\"5s\"", "5", "profile.toml:18: [agent] flush_interval: "},
      {"[agent]", "[qemu]\nmachine = \"virt\"\n[agent]", "profile.toml:15: [qemu] cpu: missing"},
  };
  for (const Case& each : cases) {
    EXPECT_THAT(Profiles(with(each.line, each.instead)).errors(), HasSubstr(each.error));
  }
}

TEST(Profile, AllErrorsAreToldAtOnce) {
  const std::string errors = Profiles("ram = \"1kB\"\nspeed = 3\n[agent]\nmax_byte = 1").errors();
  for (const char* each : {"ram", "speed", "max_byte", "architecture", "flash", "boot"}) {
    EXPECT_THAT(errors, HasSubstr(each));
  }
  EXPECT_THAT(Profiles("ram = ").errors(), HasSubstr("profile.toml:1:"));
}

TEST(Profile, AClassIsAFolderAndNothingElse) {
  test::TempDir folder;
  for (const std::string& name : profile_names(kShipped)) {
    fs::copy(kShipped + "/" + name, folder.path() / ("my-" + name), fs::copy_options::recursive);
  }
  folder.write("README.md", "no class");
  fs::create_directory(folder.path() / "base");
  const std::vector<std::string> names = profile_names(folder.path());
  EXPECT_EQ(names.size(), profile_names(kShipped).size());
  for (const std::string& name : names) {
    const Result<Profile> profile = load_profile(folder.path(), name);
    ASSERT_TRUE(profile.ok()) << profile.error().message();
    EXPECT_THAT(profile->name, StartsWith("my-"));
  }
}

TEST(Profile, TheErrorForAnUnknownClassListsTheKnownClasses) {
  for (const char* name : {"qemu-arm46", "", "..", "../firmware-profiles/qemu-arm64"}) {
    const Result<Profile> profile = load_profile(kShipped, name);
    ASSERT_FALSE(profile.ok()) << name;
    EXPECT_EQ(profile.error().code, Errc::not_found);
    EXPECT_THAT(profile.error().context, HasSubstr("generic-arm64 generic-armhf qemu-arm64"));
  }
  EXPECT_THAT(load_profile(kShipped, "qemu-arm46").error().context,
              HasSubstr("did you mean \"qemu-arm64\"?"));
  EXPECT_THAT(load_profile("/nowhere", "board").error().context,
              HasSubstr("the folder has no profiles"));
  EXPECT_THAT(profile_names("/nowhere"), IsEmpty());
}

TEST(Profile, EveryTypeOfInputMayBeNamed) {
  for (const std::string& type : inputs::input_types()) {
    const Profiles profiles(with("\"csv\"", "\"" + type + "\", \"nonsense\""));
    EXPECT_THAT(profiles.errors(), Not(HasSubstr("the type \"" + type + "\""))) << type;
    EXPECT_THAT(profiles.errors(), HasSubstr("the type \"nonsense\""));
  }
}

using ::testing::Contains;

struct ProfileFolder : ::testing::Test {
  void SetUp() override {
    std::filesystem::create_directories(folder_.path() / "base");
    std::filesystem::create_directories(folder_.path() / "board");
    folder_.write("base/image.toml", "packages = [\"busybox-static\"]\nmodules = [\"ext4\"]\n");
  }
  Result<Recipe> load(const std::string& of_class) {
    folder_.write("board/image.toml", of_class);
    return load_recipe(folder_.path().string(), "board");
  }
  test::TempDir folder_;
};

TEST_F(ProfileFolder, AClassExtendsTheCommonRecipe) {
  const Recipe recipe =
      load(
          "kernel = \"linux-image-arm64\"\nboot = \"uefi\"\n"
          "modules = [\"usbnet\"]\n[qemu]\nfirmware = \"/f\"\nvariables = [\"a=$${b}\"]\n")
          .value();
  EXPECT_EQ(recipe.boot, "uefi");
  EXPECT_THAT(recipe.packages, ::testing::ElementsAre("busybox-static", "linux-image-arm64"));
  EXPECT_THAT(recipe.modules, ::testing::ElementsAre("ext4", "usbnet"));
  EXPECT_THAT(recipe.variables, ::testing::ElementsAre("a=${b}"));
}

TEST_F(ProfileFolder, ErrorsHaveALine) {
  const auto recipe = load("kernel = \"k\"\nboot = \"grub\"\nmodul = []\n");
  ASSERT_FALSE(recipe.ok());
  EXPECT_EQ(recipe.error().code, Errc::config);
  EXPECT_THAT(recipe.error().context, HasSubstr("board/image.toml:2: boot"));
  EXPECT_THAT(recipe.error().context, HasSubstr("board/image.toml:3: modul"));
  EXPECT_THAT(load("").error().context, HasSubstr("kernel"));
}

// Every image recipe in firmware-profiles/ must load.
TEST(Recipes, EveryShippedRecipeLoads) {
  const std::string profiles = std::string(DUNLIN_SOURCE_DIR) + "/firmware-profiles";
  int seen = 0;
  for (const auto& each : std::filesystem::directory_iterator(profiles)) {
    if (!std::filesystem::exists(each.path() / "profile.toml")) continue;
    const auto recipe = load_recipe(profiles, each.path().filename().string());
    ASSERT_TRUE(recipe.ok()) << recipe.error().message();
    EXPECT_THAT(recipe->packages, Contains("busybox-static"));
    ++seen;
  }
  EXPECT_GE(seen, 6);
}

}  // namespace

}  // namespace dunlin::image
