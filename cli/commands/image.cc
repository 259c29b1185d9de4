#include <cstdio>
#include <memory>

#include "cli/commands/commands.h"
#include "cli/commands/terminal.h"
#include "cli/image/build.h"
#include "cli/image/emulator.h"
#include "cli/image/inspect.h"

namespace dunlin::cli {

namespace {

struct ImageOptions {
  image::BuildOptions build;
  std::string image;
  image::RunOptions run;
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

}  // namespace

void add_image_commands(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<ImageOptions>();
  CLI::App* image = &noun(app, "image");

  CLI::App* command = image->add_subcommand("build", "Build an image for a device class");
  image::BuildOptions& options = args->build;
  command->add_option("profile", options.profile, "Device class, a subfolder of --profiles")
      ->required();
  command->add_option("--bundle", options.bundle,
                      "Bundle of the device, for an image for one device");
  command->add_option("--settings", options.settings,
                      "File to put on the card as dunlin.txt (default: a template)");
  command
      ->add_option("--out", options.out,
                   "File for the image: NAME.img.xz, NAME.img.zst or NAME.img")
      ->required();
  options.profiles = args->run.profiles = "firmware-profiles";
  command->add_option("--profiles", options.profiles,
                      "Folder of all device classes (default: firmware-profiles)");
  command->add_option("--programs", options.programs,
                      "Folder with the programs (default: build/tree/ARCH)");
  options.cache = "build/image-cache";
  command->add_option("--cache", options.cache,
                      "Folder that keeps Debian's packages (default: build/image-cache)");
  command->callback([&chosen, args] { chosen = [args] { return cli::build(args->build); }; });

  command = image->add_subcommand(
      "inspect", "Show the content of an image. Fails if it differs from the manifest");
  command->add_option("image", args->image, "Image from `dunlin image build`")->required();
  command->callback([&chosen, args] { chosen = [args] { return cli::inspect(args->image); }; });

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
