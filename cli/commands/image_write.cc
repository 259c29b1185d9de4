#include "cli/commands/image_write.h"

#include <unistd.h>

#include <cinttypes>
#include <cstdio>
#include <iostream>

#include "cli/commands/commands.h"
#include "cli/commands/terminal.h"
#include "cli/image/write.h"

namespace dunlin::cli {

namespace {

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
class ProgressBar {
 public:
  explicit ProgressBar(std::uint64_t size) : size_(size) {}

  void show(std::string_view step, std::uint64_t done) const {
    const int percent = static_cast<int>(done * 100 / size_);
    if (::isatty(STDOUT_FILENO) != 0)
      std::printf("\r%-10.*s [%-50.*s] %3d %%%s", static_cast<int>(step.size()), step.data(),
                  percent / 2, kFull, percent, done == size_ ? "\n" : "");
    else if (done == size_)
      std::printf("%.*s: %" PRIu64 " bytes\n", static_cast<int>(step.size()), step.data(), size_);
    std::fflush(stdout);
  }

 private:
  static constexpr const char* kFull = "##################################################";

  std::uint64_t size_;
};

}  // namespace

Result<int> write_image(const ImageWrite& args) {
  DUNLIN_ASSIGN(const image::Writing writing, image::Writing::prepare(args.image, args.device));
  const image::BlockDevice& device = writing.device();
  std::printf("%s: %s, %s\n", device.path.c_str(),
              device.model.empty() ? "unknown model" : device.model.c_str(),
              gigabytes(device.size).c_str());
  if (!args.yes) DUNLIN_TRY(confirm(device));
  const ProgressBar bar(writing.size());
  DUNLIN_TRY(
      writing.write([&](std::string_view step, std::uint64_t bytes) { bar.show(step, bytes); }));
  if (args.expand) DUNLIN_TRY(writing.expand());
  std::printf("wrote the image to %s and verified it%s\n", device.path.c_str(),
              args.expand ? "; the data partition extends to the end of the disk" : "");
  return kOk;
}

}  // namespace dunlin::cli
