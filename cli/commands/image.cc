#include <unistd.h>

#include <cinttypes>
#include <cstdio>
#include <iostream>
#include <memory>

#include "cli/commands/commands.h"
#include "cli/commands/terminal.h"
#include "cli/image/build.h"
#include "cli/image/emulator.h"
#include "cli/image/inspect.h"
#include "cli/image/write.h"

namespace dunlin::cli {

namespace {

struct ImageOptions {
  image::BuildOptions build;
  std::string image;
  image::RunOptions run;
  std::string device;
  bool expand = false;  // extend the data partition to the end of the disk
  bool yes = false;     // do not ask for confirmation
};

void print(const image::Manifest& manifest) {
  std::printf("%s for %s: Dunlin %s (%s), kernel %s\n", manifest.profile.c_str(),
              manifest.architecture.c_str(), manifest.version.c_str(), manifest.revision.c_str(),
              manifest.kernel.c_str());
  if (!manifest.security_updates) std::printf("  WITHOUT Debian's security updates\n");
  for (const image::Manifest::Part& each : manifest.parts)
    std::printf("  %-8s %10llu bytes  %s\n", each.name.c_str(), (unsigned long long)each.size,
                each.sha256.c_str());
}

Result<int> inspect(const std::string& file) {
  DUNLIN_ASSIGN(const image::Inspected inspected, image::inspect(file));
  bool sound = true;
  for (const image::Inspected::Slot& slot : inspected.slots) {
    std::printf("slot %s: ", slot.name.c_str());
    print(slot.manifest);
    for (const std::string& part : slot.differs)
      std::printf("  %s DIFFERS from the manifest\n", part.c_str());
    sound = sound && slot.differs.empty();
  }
  const auto& owner = inspected.owner;
  if (owner)
    std::printf("bundle: %s of cell %s, fleet %s, node %s\n", owner->name.c_str(),
                owner->cell.c_str(), owner->fleet.c_str(), owner->node.c_str());
  std::printf("token: %s\n", inspected.token ? "present" : "none");
  for (const std::string& each : inspected.settings) std::printf("settings: %s\n", each.c_str());
  for (const auto& each : inspected.slots[0].manifest.contents) {
    std::string names;
    for (const std::string& licence : each.licences) names += (names.empty() ? "" : ", ") + licence;
    std::printf("%s %s: %s\n", each.package.c_str(), each.version.c_str(),
                names.empty() ? "see its copyright file" : names.c_str());
  }
  return sound ? kOk : kFailure;
}

Result<int> build(const image::BuildOptions& options) {
  DUNLIN_ASSIGN(const image::BuiltImage built, image::build(options));
  print(built.manifest);
  if (!built.manifest.security_updates)
    std::fprintf(
        stderr,
        "warning: Debian's archive of security updates did not answer when the packages in "
        "%s were fetched; delete them to try again\n",
        options.cache.c_str());
  std::printf("%s: %llu bytes\n", options.out.c_str(), (unsigned long long)built.size);
  return kOk;
}

Result<int> run(const ImageOptions& args) {
  image::RunOptions options = args.run;
  if (options.disk.empty()) options.disk = args.image + ".disk";
  pause_progress();
  DUNLIN_ASSIGN(const bool older, image::provide_disk(args.image, options.disk));
  if (older)
    std::fprintf(stderr,
                 "starting the disk %s, which is older than %s; delete it to use the new image\n",
                 options.disk.c_str(), args.image.c_str());
  return image::become_machine(options);
}

// Formats a size in decimal units, as disk vendors do.
std::string gigabytes(std::uint64_t bytes) {
  char text[32];
  std::snprintf(text, sizeof text, "%.1f GB", static_cast<double>(bytes) / 1e9);
  return text;
}

// Asks the user to type the device's name, because a "y" is typed too easily.
Result<void> confirm(const image::BlockDevice& device) {
  if (::isatty(STDIN_FILENO) == 0)
    return {Errc::invalid_argument, "cannot ask for confirmation without a terminal; use --yes"};
  const std::string name = device.path.substr(device.path.rfind('/') + 1);
  std::printf("All data on this disk will be lost. Type %s to continue: ", name.c_str());
  std::fflush(stdout);
  std::string answer;
  pause_progress();
  std::getline(std::cin, answer);
  report_progress();
  if (answer != name) return {Errc::closed, device.path + " was not changed"};
  return {};
}

// Shows the progress: a bar on a terminal, else a line for each finished step.
void print_bar(const std::string& step, std::uint64_t done, std::uint64_t size) {
  const int percent = static_cast<int>(done * 100 / size);
  const std::string bar(static_cast<std::size_t>(percent / 2), '#');
  if (::isatty(STDOUT_FILENO) != 0)
    std::printf("\r%-10s [%-50s] %3d %%%s", step.c_str(), bar.c_str(), percent,
                done == size ? "\n" : "");
  else if (done == size)
    std::printf("%s: %" PRIu64 " bytes\n", step.c_str(), size);
  std::fflush(stdout);
}

// Shows the device, asks for confirmation, writes the image and reads it back.
Result<int> write_image(const ImageOptions& args) {
  DUNLIN_ASSIGN(const image::Writing writing, image::Writing::prepare(args.image, args.device));
  const image::BlockDevice& device = writing.device();
  std::printf("%s: %s, %s\n", device.path.c_str(),
              device.model.empty() ? "unknown model" : device.model.c_str(),
              gigabytes(device.size).c_str());
  if (!args.yes) DUNLIN_TRY(confirm(device));
  DUNLIN_TRY(writing.write([&](std::string_view step, std::uint64_t done) {
    print_bar(std::string(step), done, writing.size());
  }));
  if (args.expand) DUNLIN_TRY(writing.expand());
  std::printf("wrote the image to %s and verified it%s\n", device.path.c_str(),
              args.expand ? "; the data partition extends to the end of the disk" : "");
  return kOk;
}

}  // namespace

void add_image_commands(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<ImageOptions>();
  CLI::App* image =
      app.add_subcommand("image", "Make and use disk images for devices")->require_subcommand(1);

  CLI::App* command = image->add_subcommand("build", "Build an image for a device class");
  image::BuildOptions& options = args->build;
  command->add_option("profile", options.profile, "Device class, a subfolder of --profiles")
      ->required();
  command->add_option("--bundle", options.bundle,
                      "Bundle of the device, for an image for one device");
  command->add_option("--token", options.token,
                      "File with a token, with which the device enrols itself");
  command->add_option("--settings", options.settings,
                      "TOML files to add to the agent's configuration");
  command
      ->add_option("--out", options.out,
                   "File for the image: NAME.img.xz, NAME.img.zst or NAME.img")
      ->required();
  options.profiles = args->run.profiles = "firmware-profiles";
  command->add_option("--profiles", options.profiles,
                      "Folder of all device classes (default: firmware-profiles)");
  command->add_option("--programs", options.programs,
                      "Folder with the programs (default: build/firmware/PROFILE/tree)");
  options.cache = "build/packages";
  command->add_option("--cache", options.cache,
                      "Folder that keeps Debian's packages (default: build/packages)");
  command->callback([&chosen, args] {
    if (args->build.programs.empty())
      args->build.programs = "build/firmware/" + args->build.profile + "/tree";
    chosen = [args] { return cli::build(args->build); };
  });

  command = image->add_subcommand(
      "inspect", "Show the content of an image. Fails if it differs from the manifest");
  command->add_option("image", args->image, "Image from `dunlin image build`")->required();
  command->callback([&chosen, args] { chosen = [args] { return cli::inspect(args->image); }; });

  command = image->add_subcommand("write", "Write an image to a card or disk and check it");
  command->add_option("image", args->image, "Image from `dunlin image build`")->required();
  command->add_option("device", args->device, "The whole card or disk, such as /dev/sdX")
      ->required();
  command->add_flag("--expand", args->expand, "Extend the data partition to the end of the disk");
  command->add_flag("--yes", args->yes, "Do not ask for confirmation");
  command->callback([&chosen, args] { chosen = [args] { return write_image(*args); }; });

  command =
      image->add_subcommand("run", "Boot an image in QEMU, which reaches this machine as 10.0.2.2");
  command->add_option("image", args->image, "Image from `dunlin image build`")->required();
  command->add_option("--disk", args->run.disk,
                      "File that keeps the machine's disk (default: IMAGE.disk)");
  command->add_option("--profiles", args->run.profiles,
                      "Folder of all device classes (default: firmware-profiles)");
  command->add_flag("--no-clock{false}", args->run.clock,
                    "Start the machine in 1970, like one without a clock battery");
  command->add_option("qemu", args->run.qemu, "More options for QEMU, after --");
  command->callback([&chosen, args] { chosen = [args] { return cli::run(*args); }; });
}

}  // namespace dunlin::cli
